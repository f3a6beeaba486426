//! The routes that the operators' web page uses: searches, recent history, and the rights that they
//! require.

use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{poll, until},
};
use serde_json::{Value, json};

use crate::http::api::send;

/// Sends one user's requests to one member.
#[derive(Clone)]
struct Api {
    address: String,
    /// Extra header lines for each request.
    head: String,
}

impl Api {
    fn of(cluster: &TestCluster, id: u64) -> Self {
        Self { address: cluster.node(id).client_address().to_owned(), head: String::new() }
    }

    async fn code(&self, request: &str, body: &str) -> u16 {
        send(&self.address, &format!("{request}{}", self.head), body).await.code
    }

    async fn ask(&self, request: &str, body: &str) -> Value {
        let answer = send(&self.address, &format!("{request}{}", self.head), body).await;
        assert_eq!(answer.code, 200, "{request}: {answer:?}");
        serde_json::from_str(&answer.body).unwrap()
    }

    async fn get(&self, path: &str) -> Value {
        self.ask(&format!("GET /v1/{path}"), "").await
    }

    async fn get_when(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        poll(path, async || self.get(path).await, holds).await
    }

    async fn signed_in(&self, name: &str) -> Self {
        let answer = self.ask("POST /v1/login", &json!({"name": name, "password": "secret"}).to_string()).await;
        Self { head: format!("\nAuthorization: Bearer {}", answer["token"].as_str().unwrap()), ..self.clone() }
    }

    /// Claims a lock with a new session, and returns the claim once it is granted or queued.
    async fn claim(&self, name: &str, owner: &str, note: &'static str) -> Value {
        let session = self.ask(&format!("POST /v1/sessions?ttl=10m&owner={owner}"), "").await["session"].take();
        let request = format!("POST /v1/locks/{name}/acquire?session={}", session.as_str().unwrap());
        self.keep_open(request, note);
        let own = |lock: &Value| {
            rows(&lock["holders"]).chain(rows(&lock["waiters"])).find(|claim| claim["session"] == session).cloned()
        };
        own(&self.get_when(&format!("browse/lock?name={name}"), |lock| own(lock).is_some()).await).unwrap()
    }

    /// Sends a request, and keeps its connection open until the test ends.
    fn keep_open(&self, request: String, body: &'static str) {
        let (address, head) = (self.address.clone(), self.head.replace('\n', "\r\n"));
        tokio::spawn(async move {
            let request =
                format!("{request} HTTP/1.1\r\nHost: a{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            tokio::io::AsyncWriteExt::write_all(&mut stream, request.as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        });
    }
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

fn column(list: &Value, field: &str) -> Value {
    rows(list).map(|row| row[field].clone()).collect()
}

fn fields(row: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| row[name].clone()).collect()
}

async fn start(nodes: usize) -> (TestCluster, Api) {
    let cluster = TestCluster::of(TestCluster::steady(nodes)).await;
    let api = Api::of(&cluster, cluster.leader().await);
    (cluster, api)
}

#[tokio::test]
async fn operators_search_locks_sessions_and_keys() {
    let (_cluster, api) = start(1).await;
    api.claim("a/migrate", "mover+(process+7)+on+web-3", "dry+run").await;
    api.claim("b/invoices", "billing+on+web-4", "October").await;
    api.claim("b/invoices", "ledger+on+web-3", "").await;
    api.keep_open("POST /v1/elections/chief/hold?ttl=10m&owner=scheduler".to_owned(), "");
    let all = api.get_when("browse/locks", |found| found["total"] == 3).await;
    assert_eq!(all["counts"], json!({"all": 3, "queued": 1, "elections": 1}));
    assert_eq!(all["hosts"], json!([{"host": "web-3", "count": 2}, {"host": "web-4", "count": 1}]));
    for (query, names) in [
        ("", json!(["b/invoices", "a/migrate", "chief"])),
        ("q=+MIGR", json!(["a/migrate"])),
        ("q=octo", json!(["b/invoices"])),
        ("q=schedul", json!(["chief"])),
        ("host=WEB-3&sort=name", json!(["a/migrate", "b/invoices"])),
        ("only=Elections", json!(["chief"])),
        ("only=queued", json!(["b/invoices"])),
        ("prefix=a", json!(["a/migrate"])),
        ("sort=held&reverse&offset=1&limit=1", json!(["b/invoices"])),
        ("sort=holder&reverse", json!(["chief", "a/migrate", "b/invoices"])),
        ("offset=9", json!([])),
    ] {
        assert_eq!(column(&api.get(&format!("browse/locks?{query}")).await["locks"], "name"), names, "{query}");
    }
    for wrong in ["browse/locks?sort=size", "browse/lock", &format!("search?q={}", "x".repeat(257))] {
        assert_eq!(api.code(&format!("GET /v1/{wrong}"), "").await, 400, "{wrong}");
    }
    let sessions = api.get("browse/sessions?host=web-3").await;
    let shown: Value =
        rows(&sessions["sessions"]).map(|it| fields(it, &["program", "process", "holds", "waits"])).collect();
    assert_eq!((shown, &sessions["total"]), (json!([["ledger", null, 0, 1], ["mover", 7, 1, 0]]), &json!(4)));

    for key in ["c/hosts/web-3", "c/hosts/x/y", "c/hosts", "c/z"] {
        api.ask(&format!("PUT /v1/kv/{key}"), &"€".repeat(30)).await;
    }
    assert_eq!(column(&api.get("browse/keys").await["folders"], "prefix"), json!(["c/"]));
    assert_eq!(column(&api.get("browse/keys?claims").await["folders"], "keys"), json!([1, 2, 4, 1]));
    let first = api.get("browse/keys?prefix=c/&limit=2").await;
    assert_eq!(fields(&first["keys"][0], &["key", "preview", "bytes"]), json!(["c/hosts", "€".repeat(26), 90]));
    assert_eq!(fields(&first["folders"][0], &["prefix", "keys", "more"]), json!(["c/hosts/", 2, false]));
    let second = api.ask(&format!("GET {}", first["next"].as_str().unwrap()), "").await;
    assert_eq!(
        (column(&second["keys"], "key"), fields(&second, &["folders", "next"])),
        (json!(["c/z"]), json!([[], null]))
    );

    let found = api.get("search?q=web-3").await;
    assert_eq!(found["hosts"], json!([{"host": "web-3", "holds": 1, "waits": 1}]));
    assert_eq!(["locks", "keys", "sessions"].map(|kind| rows(&found[kind]).count()), [1, 1, 2]);
    let counts = json!({"locks": 3, "elections": 1, "sessions": 4, "keys": 4, "waiting": 1});
    assert_eq!(api.get("overview").await["counts"], counts);
}

#[tokio::test]
async fn a_narrow_role_sees_only_its_part_even_without_a_leader() {
    let (cluster, nobody) = start(2).await;
    let home = tempfile::tempdir().unwrap();
    let (cli, file) = (Cli::of(&cluster).at_home(home.path()), home.path().join("password").display().to_string());
    std::fs::write(&file, "secret").unwrap();
    cli.text(&["role", "put", "app", "--read", "app/*", "--lock", "jobs/*"]).await;
    cli.text(&["user", "add", "bob", "--role", "app", "--password-file", &file]).await;
    cli.text(&["access", "on", "--admin", "alice", "--password-file", &file]).await;
    assert_eq!(nobody.code("POST /v1/login", r#"{"name": "bob", "password": "wrong"}"#).await, 401);
    assert_eq!(nobody.code("POST /v1/login", "bob:secret").await, 400);
    let (alice, bob) = (nobody.signed_in("alice").await, nobody.signed_in("bob").await);
    for part in ["app", "hidden"] {
        let (name, owner) = (format!("{part}/lock"), format!("job+on+{part}-1"));
        let token = alice.claim(&name, &owner, "").await["token"].take();
        alice.claim(&name, &owner, "").await;
        alice.claim(&name, &owner, "").await;
        alice.ask(&format!("PUT /v1/kv/{part}/key"), part).await;
        alice.ask(&format!("DELETE /v1/locks/{name}?token={token}&reason={part}+hung"), "").await;
    }
    for (user, waiting) in [(&alice, 2), (&bob, 1), (&nobody, 0)] {
        user.get_when("timeline", |timeline| timeline["now"]["waiting"] == waiting).await;
    }

    // Kill the member that the waiters are connected to, since a dead member can't withdraw their
    // claims. The other member keeps running.
    let [gone, stays] = if nobody.address == cluster.node(1).client_address() { [1, 2] } else { [2, 1] };
    cluster.settle().await;
    cluster.node(gone).kill().await.unwrap();
    let nobody = Api::of(&cluster, stays);
    nobody.get_when("pulse", |pulse| pulse["leader"].is_null()).await;
    let (alice, bob) = (Api { head: alice.head, ..nobody.clone() }, nobody.signed_in("bob").await);
    for path in ["overview", "events", "search", "browse/locks", "browse/sessions", "browse/keys?claims"] {
        for (user, sees) in [(&alice, [true, true]), (&bob, [true, false]), (&nobody, [false, false])] {
            let answer = user.get(path).await.to_string();
            assert_eq!(["app/", "hidden"].map(|part| answer.contains(part)), sees, "{path}: {answer}");
        }
    }
    let overview = bob.get("overview").await;
    assert_eq!(overview["counts"], json!({"locks": 1, "elections": 0, "sessions": 2, "keys": 1, "waiting": 1}));
    assert_eq!(overview["problems"][0]["kind"], "no_leader");
    let past = &bob.get("browse/lock?name=app/lock").await["history"][0];
    assert_eq!(fields(past, &["host", "ended", "by", "reason"]), json!(["app-1", "forced", "alice", "app hung"]));
    assert_eq!(bob.code("GET /v1/browse/lock?name=hidden/lock", "").await, 403);
    let may = json!({"admin": false, "read": [{"prefix": "app/"}], "write": [], "lock": [{"prefix": "jobs/"}]});
    assert_eq!(bob.get("whoami?stale").await["may"], may);
    assert_eq!(nobody.code("GET /v1/events\nAuthorization: Bearer nonsense", "").await, 401);
}

#[tokio::test]
async fn members_agree_on_the_past_and_tell_a_crash_from_a_shutdown() {
    let (cluster, api) = start(3).await;
    let token = api.claim("nightly", "job", "").await["token"].take();
    api.ask(&format!("DELETE /v1/locks/nightly?token={token}&reason={}", "x".repeat(2000)), "").await;
    api.keep_open("POST /v1/elections/chief/hold?ttl=10m".to_owned(), "");
    let history = api.get_when("browse/lock?name=nightly", |lock| lock["owning"] == 0).await["history"].take();
    assert_eq!(history[0]["reason"], "x".repeat(1024));
    for member in cluster.ids().into_iter().map(|id| Api::of(&cluster, id)) {
        member.get_when("browse/lock?name=nightly", |lock| lock["history"] == history).await;
        member.get_when("browse/lock?name=chief", |lock| lock["election"] == true).await;
        member.get_when("pulse", |pulse| pulse["up"] == 3).await;
    }
    let has_change = |reason: &'static str| {
        move |timeline: &Value| rows(&timeline["leaders"]).any(|it| it["reason"] == reason && it["pause_ms"].is_u64())
    };
    api.ask("POST /v1/cluster/leader", "").await;
    api.get_when("timeline", has_change("handover")).await;
    api.get_when("timeline", |it| it["leaders"].to_string().contains("handed over: an operator asked for it")).await;

    for (reason, state, kind) in [("lost", "down", "member_down"), ("shutdown", "stopped", "member_stopped")] {
        let leader = cluster.leader().await;
        let (node, observer) = (cluster.node(leader), Api::of(&cluster, leader % 3 + 1));
        if reason == "lost" { node.kill().await } else { node.stop().await }.unwrap();
        observer.get_when("timeline", has_change(reason)).await;
        let spans = |timeline: &Value| column(&timeline["members"][leader as usize - 1]["spans"], "state");
        observer.get_when("timeline", |timeline| rows(&spans(timeline)).last().unwrap() == state).await;
        let has = |list: &Value, kind: &str| rows(list).any(|it| it["kind"] == kind && it["node"] == leader);
        observer.get_when("overview", |overview| has(&overview["problems"], kind)).await;
        cluster.revive(leader).await;
        observer.get_when("events", |it| has(&it["events"], kind) && has(&it["events"], "member_restarted")).await;
        Api::of(&cluster, leader).get_when("pulse", |pulse| pulse["up"] == 3).await;
    }

    let (busy, idle) = (Api::of(&cluster, 1), Api::of(&cluster, 2));
    until("one member's load in another's samples", async || {
        busy.code("PUT /v1/kv/load", "1").await;
        busy.code("GET /v1/kv/load", "").await;
        let now = idle.get("timeline").await["now"].take();
        let figures = fields(&now, &["writes", "reads", "write_p99_ms", "sync_p99_ms"]);
        if rows(&figures).all(|figure| figure.as_f64() > Some(0.0)) { Ok(()) } else { Err(now) }
    })
    .await;
    pages_read_only_the_pulse_of_other_members(&busy.address, &idle.address).await;
}

async fn pages_read_only_the_pulse_of_other_members(own: &str, other: &str) {
    let page = send(own, "HEAD /", "").await;
    assert!(page.head.iter().any(|line| line.contains(&format!(" {other}/v1/pulse"))), "{page:?}");
    for (path, origin, may_read) in [("pulse", own, true), ("events", own, false), ("pulse", "127.0.0.1:1", false)] {
        let answer = send(other, &format!("GET /v1/{path}\nOrigin: http://{origin}"), "").await;
        assert_eq!(answer.head.contains(&format!("access-control-allow-origin: http://{origin}")), may_read, "{path}");
        assert_eq!(answer.head.iter().any(|line| line == "access-control-allow-credentials: true"), may_read, "{path}");
    }
}
