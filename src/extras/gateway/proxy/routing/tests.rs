use std::{fs, path::Path};

use super::{
    RouteRecord,
    fuzzing::{gateway_paths, gateway_routes, index_of},
    index::{Index, Miss, Stored},
};

const OPEN: &str = r#"{"path":"/","to":"a"}"#;

/// Returns a deterministic random generator. Each call returns a number below its argument.
fn draws() -> impl FnMut(usize) -> usize {
    let mut state = 1_u64;
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    }
}

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fuzz/corpus").join(name);
    let samples: Vec<_> = fs::read_dir(folder).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    assert!(!samples.is_empty());
    samples
}

#[test]
fn no_spelling_reaches_a_protected_path_by_an_open_route() {
    corpus("gateway_paths").iter().for_each(|sample| gateway_paths(sample));
    let words = ["admin", "admin", "ADMIN", "%61dmin", "adm%C4%B1n", "api", "keys", "public", "%70ublic", "x", "", ""];
    let marks = "/ / / / // ; ;x . .. %2e %252e %2f %252f %u002f \\ %5c %3b %3f %23 %00 %20 ::$DATA /(S(x))/ %";
    let (marks, mut draw): (Vec<_>, _) = (marks.split(' ').collect(), draws());
    let mut paths = String::new();
    for _ in 0..20_000 {
        paths.push('/');
        for _ in 0..=draw(4) {
            paths.extend([words[draw(words.len())], marks[draw(marks.len())]]);
        }
        paths.extend([words[draw(words.len())], "\n"]);
    }
    gateway_paths(paths.as_bytes());
}

#[test]
fn ordinary_paths_pass_and_other_spellings_do_not() {
    let index = index_of([OPEN, r#"{"path":"/admin/","to":"a"}"#, r#"{"path":"/café","to":"a"}"#]);
    let plain =
        "/ /administrator /admin.js /admin:list /@a%2fadmin /a;x=1/admin /a//b /100%25 /.well-known /a...b /%FF";
    for path in plain.split(' ') {
        assert_eq!(index.find("a", path, "GET"), Ok(0), "{path}");
    }
    for (path, number) in [("/admin", 1), ("/%61dmin/A%2fb;c", 1), ("/caf%C3%A9/x", 2)] {
        assert_eq!(index.find("a", path, "GET"), Ok(number), "{path}");
    }
    for path in ["/;%2fx/admin", "/%EF%BD%81dmin", "/adm%C4%B0n", "/a/%c0%ae%c0%ae/admin", "/ad/(S(x))min", "/ad%09min"]
    {
        assert_eq!(index.find("a", path, "GET"), Err(Miss::Ambiguous), "{path}");
    }
}

#[test]
fn a_damaged_record_leaves_no_protected_path_open() {
    let mut draw = draws();
    for sample in corpus("gateway_routes") {
        gateway_routes(&sample);
        for place in 0..sample.len() {
            let mut changed = sample.clone();
            changed[place] = b"\"',:{}[]*/\\ %\xff"[draw(14)];
            for damaged in [&changed, &sample[..place], &[&sample[..place], &sample[place + 1..]].concat()] {
                gateway_routes(damaged);
            }
        }
    }
}

#[test]
fn an_invalid_record_closes_what_it_may_cover_and_no_more() {
    let cases = [
        (r#"{"path":"/admin","to":"a",}"#, "/admin/x", "/other"),
        (r#"{"path":"/admin","to":"a","host":["x","Shop.example"]}"#, "/admin", "/other"),
        (r#"{"path":"/admin","to":"a","host":"https://shop.example:443/"}"#, "/admin", "/other"),
        (r#"{"path":"/admin","to":"a","host":"*.example"}"#, "/admin", "/other"),
        (r#"{"path":"/admin","to":"a","host":".example"}"#, "/admin", "/other"),
        (r#"{"path":"/admin/*","to":"a"}"#, "/admin/x", "/admin/public"),
        (r#"{"path":"/admin/*/secret","to":"a"}"#, "/admin/public/secret", "/other"),
        (r#"{"path":"/users/:id","to":"a"}"#, "/users/7", "/other"),
        (r#"{"path":"^/users?/[0-9]+$","to":"a"}"#, "/user/7", "/other"),
        (r#"{"path":"/user*","to":"a"}"#, "/users", "/other"),
        (r#"{"paths":["/a", "/b"],"to":"a"}"#, "/b", "/other"),
        (r#"{"path":"/a","path":"/b","to":"a"}"#, "/a", "/other"),
        (r#"{"path":"https://shop.example/b","to":"a"}"#, "/b", "/other"),
        (r#"{"path":"b","to":"a"}"#, "/b", "/other"),
        (r#"{"to":"a","path":"/adm"#, "/admin", "/other"),
        ("{'Path': '/b'}", "/b", "/other"),
        ("{“path”: “/b”}", "/b", "/other"),
        ("{path:/b,to:a}", "/b", "/other"),
        ("path = \"/b\"\r\nto = \"a\"", "/b", "/other"),
    ];
    for (record, closed, open) in cases {
        let index = index_of([OPEN, record, r#"{"path":"/admin/public","to":"a"}"#]);
        assert_eq!(index.find("shop.example", closed, "GET"), Err(Miss::Closed(1)), "{record}");
        assert!(index.find("shop.example", open, "GET").is_ok(), "{record}");
    }
    let list = r#"{"path":"/a,/b","to":"a"}"#;
    for record in
        ["", "null", list, r#"{"pth":"/a"}"#, r#"{"path":"/a|/b"}"#, r#"{"path":"/a/../b"}"#, r#"{"path":"*.php"}"#]
    {
        let index = index_of([r#"{"path":"/b","host":"a","to":"a"}"#, record]);
        assert_eq!(index.find("a", "/b", "GET"), Err(Miss::Closed(1)), "{record}");
    }
}

#[test]
fn an_invalid_record_closes_what_its_last_version_covered() {
    let stored = |record: &str| Stored::new(record.as_bytes(), RouteRecord::parse(record.as_bytes()));
    let mut index = Index::default();
    index.add(0, &stored(OPEN), None);
    index.add(1, &stored("oops"), Some(&stored(r#"{"path":"/admin","to":"a"}"#)));
    assert_eq!([index.find("a", "/admin", "GET"), index.find("a", "/b", "GET")], [Err(Miss::Closed(1)), Ok(0)]);
}

#[test]
fn methods_choose_among_the_routes_of_one_path() {
    let route = |methods: &str, jwt: bool| format!(r#"{{"path":"/a","to":"a","methods":[{methods}],"jwt":{jwt}}}"#);
    let index = index_of([OPEN.to_owned(), route(r#""get""#, false), route(r#""PUT""#, true)]);
    let found = ["GET", "HEAD", "put", "PATCH"].map(|method| index.find("a", "/a/b", method));
    assert_eq!(found, [Ok(1), Ok(1), Ok(2), Err(Miss::Method("GET, PUT".to_owned()))]);
    let index = index_of([route("", false), route(r#""GET""#, true)]);
    assert_eq!(["HEAD", "PATCH"].map(|method| index.find("a", "/a", method)), [Ok(1), Ok(0)]);
    assert_eq!(index_of([route("", false), route("", true)]).find("a", "/a", "GET"), Err(Miss::Closed(1)));
}

#[test]
fn a_mistake_is_named_with_its_line() {
    for (field, cause) in [
        (r#""methods": ["GETT"]"#, "not a method"),
        (r#""scopes": ["read"]"#, "needs `jwt`"),
        (r#""jwt": true, "claims": {"role": null}"#, "needs a string"),
        (r#""consumer_per_minute": 0"#, "at least 1"),
        (r#""set_request_headers": {"Ringfence_Subject": "root"}"#, "manages the header"),
        (r#""set_response_headers": {"A": "b\nc"}"#, "line end"),
        (r#""remove_response_headers": ["a b"]"#, "not the name"),
        (r#""jtw": true"#, "unknown field"),
    ] {
        let record = format!("{{\r\n\"path\": \"/\", \"to\": \"a\",\r\n{field}\r\n}}");
        let why = RouteRecord::parse(record.as_bytes()).unwrap_err();
        assert!(why.contains(cause) && why.contains("line 3"), "{why}");
    }
}
