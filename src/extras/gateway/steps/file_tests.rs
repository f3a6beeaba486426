use super::*;

fn file(text: &str) -> Result<Definition, Error> {
    Definition::parse(text, |name| (name == "KEY").then(|| "secret\r".to_owned()))
}

fn parse(format: u32, step: &str) -> Result<Definition, Error> {
    file(&format!("name = 'shop/order'\nversion = 1\nstep = [{{ name = 'pay', {step} }}]\nformat = {format}"))
}

#[test]
fn spellings_of_one_step_give_one_definition() {
    for format in [1, 2] {
        let clean = "run = 'https://bank/pay', within = '30s', headers = { x-key = 'secret' }, refused = [402]";
        let typed =
            "run = ' HTTPS://bank/pay ', within = 30, headers = { X-Key = '${KEY}' }, refused = '402', method = 'post'";
        assert_eq!(parse(format, typed).unwrap(), parse(format, clean).unwrap());
        assert_eq!(parse(format, "run = 'http://bank?a'").unwrap(), parse(format, "run = 'http://bank/?a'").unwrap());
    }
}

#[test]
fn targets_are_shown_without_their_query() {
    for (format, target) in [(1, "http://[::1]:81/pay"), (1, "shop/bank:/pay"), (2, "shop/bank:/pay/{input.id}")] {
        let definition = parse(format, &format!("run = '{target}?key=${{KEY}}'")).unwrap();
        assert_eq!(definition.calls().next().unwrap().target.to_string(), target);
    }
}

#[test]
fn a_file_must_name_its_format() {
    let refusal = file("name = 'order'\nversion = 1\nstep = [{ name = 'pay', run = 'a:/' }]").unwrap_err().to_string();
    assert!(refusal.contains("`format = 2`") && refusal.contains("`format = 1`"), "{refusal}");
}

#[test]
fn braces_are_literal_in_format_1() {
    let definition = parse(1, "run = 'http://bank/{input.id}'").unwrap();
    assert_eq!(definition.calls().next().unwrap().target.path.0, [Piece::Literal("/{input.id}".to_owned())]);
    assert!(matches!(definition.warnings(), [only] if only.starts_with("line 3") && only.contains("`format = 2`")));
    for (format, step) in [(2, "run = 'a:/{input.id}'"), (1, "run = 'a:/{x}/${KEY}'")] {
        assert!(parse(format, step).unwrap().warnings().is_empty(), "{step}");
    }
}

#[test]
fn refusals_name_the_line_and_the_cause() {
    let both = [
        ("run = 'a:/b', udno = 'a:/c'", "unknown field `udno`"),
        ("undo = 'a:/b'", "missing field `run`"),
        ("run = “a:/b”", "quotes"),
        ("run = 'localhost:80/pay'", "step `pay`, `run`: write a URL"),
        ("run = 'http:/bank/pay'", "write a URL"),
        ("run = 'ftp://bank/pay'", "write a URL"),
        ("run = ''", "write a URL"),
        ("run = 'http://bank:99999/pay'", "port"),
        ("run = 'http://me:secret@bank/pay'", "Authorization"),
        ("run = 'a~b:/pay'", "~"),
        ("run = '${KEY}~:/pay'", "~"),
        ("run = 'a:/b', undo = 'a: /b'", "`undo`"),
        ("run = 'http://${BANK}/pay'", "BANK, which is not set"),
        ("run = 'a:/b', within = '0s'", "`within`"),
        ("run = 'a:/b', within = '2days'", "one day"),
        ("run = 'a:/b', headers = { Idempotency-Key = 'x' }", "the worker sets it"),
        ("run = 'a:/b' }, { name = 'pay', run = 'a:/c'", "two steps"),
        ("run = 'a:/b', method = 'SEND'", "write GET"),
        ("run = 'a:/b', refused = ['4xx']", "not a status"),
        ("run = 'a:/b', refused = [409], done = [409]", "also in `done`"),
        ("run = 'a:/b', undo_done = 404", "no `undo`"),
        ("run = 'a:/b', timeout = '1s'", "`within` and `deadline`"),
    ];
    let only_2 = [
        ("run = 'http://{input.host}/pay'", "only in the path"),
        ("run = 'http://bank{input.path}'", "only in the path"),
        ("run = '{input.url}'", "only in the path"),
        ("run = 'a:/{inptu.id}'", "fields are"),
        ("run = 'a:/{input.id'", "unmatched brace"),
        ("run = 'a:/{{ input.id }}'", "single braces"),
        ("run = 'a:/${input.id}'", "without a $"),
        ("run = 'a:/{input.items[0]}'", "items.0"),
        ("run = 'a:/{results.pay.id}'", "no earlier step"),
        ("run = 'a:/{result.id}'", "only an undo"),
        ("run = 'a:/b', method = 'GET', body = {}", "GET has no body"),
        ("run = 'a:/b', body = '{\"a\": 1}'", "write a table"),
        ("run = 'a:/b', headers = { X-Id = '{input.id}' }", "only in the URL"),
        ("run = 'a:/b', wait = 'signal'", "calls nothing"),
        ("wait = 'approval'", "\"signal\" or a time"),
        ("wait = '1h', timeout = '1h'", "is for `wait = \"signal\"`"),
        ("wait = 'signal', on_timeout = 'undo'", "no `timeout`"),
    ];
    let cases = both.iter().flat_map(|case| [(1, case), (2, case)]).chain(only_2.iter().map(|case| (2, case)));
    for (format, (step, cause)) in cases.chain([(1, &("wait = '1h'", "`format = 2`"))]) {
        let message = parse(format, step).expect_err(step).to_string();
        assert!(message.starts_with("line 3: "), "{step}: {message}");
        assert!(message.contains(cause) && !message.contains("secret"), "{step}: {message}");
    }
}

#[test]
fn mistakes_in_tables_have_their_own_line() {
    let steps = "[[step]]\nname = 'a'\nrun = 'a:/b'\nbody.n = 1\nheaders.a = 'b'\n[[step]]\nname = 'b'\nrun = 'a:/b'\n[step.body]\n";
    let parse = |top: &str, end: &str| file(&format!("format = 2\nname = 'order'\nversion = 1\n{top}\n{steps}{end}"));
    assert_eq!(parse("keep_bytes = '2 MiB'", "id = '{results.a}'").unwrap().keep_bytes, Some(2 << 20));
    for (top, end, start) in [
        ("keep = 0", "", "line 4: `keep`"),
        ("room = 70000", "", "line 4: `room`"),
        ("keep_bytes = '1.5GB'", "", "line 4: `keep_bytes`"),
        ("keep_bytes = '1.000'", "", "line 4: `keep_bytes`"),
        ("keep_bytes = '99999999999GB'", "", "line 4: `keep_bytes`"),
        ("keep_for = '1 fortnight'", "", "line 4: `keep_for`"),
        ("", "id = '{results.c}'", "line 13: step `b`, `body`"),
    ] {
        let message = parse(top, end).expect_err(start).to_string();
        assert!(message.starts_with(start), "{message}");
    }
}

#[test]
fn a_result_that_is_not_kept_cannot_be_used() {
    let parse = |keep: bool, end: &str| {
        let step = format!("[[step]]\nname = 'pay'\nrun = 'a:/b'\nkeep_result = {keep}\n");
        file(&format!("format = 2\nname = 'order'\nversion = 1\n{step}{end}"))
    };
    for (end, place) in [
        ("undo = 'a:/{result.id}'", "line 8: step `pay`, `undo`"),
        ("undo = 'a:/c'\nundo_body = { ids = ['{result}'] }", "line 9: step `pay`, `undo_body`"),
        ("[[step]]\nname = 'ship'\nrun = 'a:/c?id={results.pay.id}'", "line 10: step `ship`, `run`"),
        ("[[step]]\nname = 'ship'\nrun = 'a:/c'\nbody = '{results.pay}'", "line 11: step `ship`, `body`"),
    ] {
        parse(true, end).expect(end);
        let cause = "it uses the result of the step `pay`, which has `keep_result = false`";
        assert_eq!(parse(false, end).expect_err(end).to_string(), format!("{place}: {cause}"));
    }
    parse(false, "undo = 'a:/{input.id}'\nundo_body = '{results}'").unwrap();
}
