//! Tests of jobs on a state without a cluster.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};
use ringfence_core::{Command, Op, Span};
use ringfence_service::authorization::Need;

use crate::{
    batch::Batch,
    budget::{Budget, Tier},
    commands::{self, Action},
    draft::{Draft, took_effect},
    fuzzing::Alone,
    job::{Job, Kind, Step, Work},
    limits::{RUN_TIME_MAX, SCRIPT_BYTES_MAX},
    overlay::Halt,
    reply::Reply,
    request::words,
    sandbox::Script,
    subscribers::Subscribers,
};

fn step(line: &str) -> Step {
    let mut words = words(line.as_bytes()).unwrap();
    Step::Command(commands::find(&words.remove(0), &words).unwrap(), words)
}

fn script(source: &str) -> Step {
    Step::Script(Script { source: source.to_owned().into(), keys: vec!["k".into()], arguments: vec![], writes: true })
}

fn transaction(steps: impl IntoIterator<Item = Step>) -> Work {
    Work::Transaction(steps.into_iter().collect(), Default::default())
}

impl Alone {
    /// Returns the reply in RESP2, on one line and without the lengths of strings.
    fn text(&mut self, work: Work) -> String {
        let mut output = BytesMut::new();
        self.run(work, Budget::untimed()).encode(false, &mut output);
        let output = String::from_utf8_lossy(&output);
        output.lines().filter(|line| !line.starts_with('$') || *line == "$-1").collect::<Vec<_>>().join(" ")
    }

    fn ask(&mut self, line: &str) -> String {
        self.text(Work::One(step(line)))
    }

    fn eval(&mut self, source: &str) -> String {
        self.text(Work::One(script(source)))
    }

    /// Runs the commands, which `; ` separates, until one doesn't fit into the batch.
    fn batch(&self, lines: &str) -> Draft {
        self.batch_of_machines(lines.split("; ").map(|line| (1, line)))
    }

    /// Like `batch`, with the number of each command's machine.
    fn batch_of_machines<'a>(&self, lines: impl IntoIterator<Item = (u8, &'a str)>) -> Draft {
        let mut batch = Batch::new(self.state.clone());
        for (machine, line) in lines {
            let job = Job { database: 0, work: Work::One(step(line)) };
            let run = batch.run(&job, &|_| true, &Subscribers::default(), Budget::untimed());
            if !batch.add(run, Some([10, 0, 0, machine].into())) {
                break;
            }
        }
        batch.finish()
    }

    fn token(&mut self) -> u64 {
        self.ask("ringfence.token k")[1..].parse().unwrap()
    }
}

#[test]
fn commands_answer_as_redis_does() {
    let mut alone = Alone::new();
    for line in include_str!("replies.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (request, reply) = line.split_once(" => ").unwrap();
        assert_eq!(alone.ask(request), reply, "{request}");
    }
}

#[test]
fn machines_share_a_revision_only_if_one_is_the_last_to_write_each_key() {
    let shared = |lines: &[(u8, &str)]| {
        let draft = Alone::new().batch_of_machines(lines.iter().copied());
        (draft.outcomes.len(), draft.author)
    };
    assert_eq!(shared(&[(1, "rpush l 1"), (2, "rpush l 2"), (3, "llen l")]), (3, 1));
    assert_eq!(shared(&[(1, "rpush l 1"), (1, "set a 1"), (2, "rpush l 2")]), (2, 1));
    assert_eq!(shared(&[(1, "get a"), (2, "set a 1"), (1, "set b 1")]), (2, 1));
}

#[test]
fn the_command_table_is_sorted() {
    assert!(commands::ALL.is_sorted_by(|one, next| one.name < next.name));
}

/// This test also checks that no command panics on any argument, and that no command writes before
/// it fails.
#[test]
fn only_write_commands_write_and_only_with_permission() {
    let mut alone = Alone::new();
    for line in ["set s 1 px 5000", "hset h 1 1", "rpush l 1", "zadd z 1 1", "sadd m 1"] {
        alone.ask(line);
    }
    let tails = ["", "1", "x", "-1", "0 -1", "1 1", "2 2", "px 1", "1 1 1", "9223372036854775807 -9223372036854775808"];
    for command in commands::ALL.iter().filter(|command| !matches!(command.action, Action::Connection(_))) {
        let mut has_written = false;
        for (key, tail) in ["s", "h", "l", "z", "m", "absent"].into_iter().flat_map(|key| tails.map(|tail| (key, tail)))
        {
            let arguments = words(format!("{key} {tail}").as_bytes()).unwrap();
            let Ok(command) = commands::find(command.name.as_bytes(), &arguments) else { continue };
            let (job, asked) =
                (Job { database: 0, work: Work::One(Step::Command(command, arguments)) }, RefCell::new(vec![]));
            let run = |is_allowed: &dyn Fn(&Need) -> bool| {
                let mut batch = Batch::new(alone.state.clone());
                batch.add(batch.run(&job, is_allowed, &Subscribers::default(), Budget::untimed()), None);
                batch.finish()
            };
            let draft = run(&|need| {
                asked.borrow_mut().push(need.clone());
                true
            });
            assert!(
                draft.ops.is_empty() || !matches!(draft.outcomes[0].reply, Ok(Reply::Error(_))),
                "{} {tail}",
                command.name
            );
            assert!(draft.seen.keys.keys().all(|key| asked.borrow().contains(&Need::Read(Span::Key(key.clone())))));
            let of_reader = run(&|need| matches!(need, Need::Read(_)));
            assert!(of_reader.ops.is_empty());
            assert!(
                draft.ops.is_empty() || matches!(of_reader.outcomes[0].reply, Err(Halt::Forbidden(Need::Write(_))))
            );
            has_written |= !draft.ops.is_empty();
        }
        assert_eq!(has_written, matches!(command.action, Action::Write(_)), "{}", command.name);
    }
}

#[test]
fn a_new_owner_gets_a_higher_token_and_a_renewal_keeps_it() {
    let mut alone = Alone::new();
    alone.ask("set k a nx px 100");
    let first = alone.token();
    for renewal in ["pexpire k 200", "set k a xx px 300"] {
        assert!(matches!(alone.draft(Work::One(step(renewal)), Budget::untimed()).ops[..], [Op::End(_)]));
        alone.ask(renewal);
    }
    alone.ask("persist k");
    assert_eq!((alone.token(), &*alone.ask("ringfence.token k b")), (first, "$-1"));
    alone.ask("set k b");
    let second = alone.token();
    alone.text(transaction([step("del k"), step("set k b px 100")]));
    assert!(first < second && second < alone.token());
    assert!(alone.text(transaction([step("set k c"), step("ringfence.token k")])).contains("has written the key"));
}

#[test]
fn a_draft_fails_if_any_of_its_keys_or_expiry_times_has_changed() {
    let mut alone = Alone::new();
    let keys = crate::limits::KEYS_MAX;
    let names: Vec<_> = (0..keys).map(|key| format!("{key:080}")).collect();
    assert_eq!(alone.ask(&format!("mset {} v", names.join(" v "))), "+OK");
    let delete = format!("del {}", names.join(" "));
    for change in &[
        format!("pexpire {} 5000", names[0]),
        format!("pexpire {} 5000", names[keys - 1]),
        format!("set {} v", names[400]),
    ] {
        let draft = alone.draft(Work::One(step(&delete)), Budget::untimed());
        alone.ask(change);
        let Ok(ringfence_core::Reply::Txn(reply)) = alone.apply(Command::Txn(draft.transaction(None))) else {
            panic!()
        };
        assert!(!took_effect(&reply) && !draft.is_valid_in(&alone.state), "{change}");
    }
    assert!(alone.ask(&format!("{delete} another")).contains(&format!("at most {keys} keys")));
    assert_eq!([alone.ask(&delete), alone.ask("dbsize")], [&format!(":{keys}"), ":0"]);
}

#[test]
fn a_write_after_a_listing_conflicts_with_a_new_key_under_its_prefix() {
    for (listing, change, takes_effect) in [
        ("keys lock:*", "set lock:other v", false),
        ("scan 0 match lock:*", "set lock:other v", false),
        ("dbsize", "set elsewhere v", false),
        ("keys lock:*", "set elsewhere v", true),
        ("keys lock:*", "pexpire lock:old 5000", true),
    ] {
        let mut alone = Alone::new();
        alone.ask("set lock:old v");
        let draft = alone.draft(transaction([step(listing), step("set lock:own v")]), Budget::untimed());
        alone.ask(change);
        let Ok(ringfence_core::Reply::Txn(reply)) = alone.apply(Command::Txn(draft.transaction(None))) else {
            panic!()
        };
        assert_eq!(took_effect(&reply), takes_effect, "{listing}, then {change}");
    }
}

#[test]
fn only_a_command_that_depends_on_the_clock_waits_for_it() {
    let mut alone = Alone::new();
    alone.ask("set k a px 5000");
    let reads_clock = |line| alone.draft(Work::One(step(line)), Budget::untimed()).seen.clock;
    assert_eq!(["time", "pttl k", "pexpireat k 9000", "pexpire k 1 gt"].map(reads_clock), [true; 4]);
    assert_eq!(["set k b nx px 1", "pttl absent", "pexpire k 1", "get k"].map(reads_clock), [false; 4]);
    assert_eq!([alone.ask("pexpire k 9000000000000000"), alone.ask("pttl k")], [":1", ":9000000000000"]);
}

#[test]
fn a_scan_returns_each_stable_key_once_while_others_change() {
    let (mut alone, mut cursor, mut found) = (Alone::new(), "0".to_owned(), Vec::new());
    for part in ["a", "b"] {
        alone.eval(&format!("for i = 1, 500 do redis.call('set', '{part}' .. i, 1) end"));
    }
    for page in 1.. {
        let reply = alone.ask(&format!("scan {cursor}"));
        let words: Vec<_> = reply.split(' ').map(str::to_owned).collect();
        found.extend(words[3..].iter().filter(|name| name.starts_with('a')).cloned());
        alone.eval(&format!("for i = 1, 100 do redis.call('del', 'b' .. ({page} * 100 + i)) end"));
        cursor.clone_from(&words[1]);
        if cursor == "0" {
            assert!(page > 1);
            break;
        }
    }
    let count = found.len();
    found.sort();
    found.dedup();
    assert_eq!((count, found.len()), (500, 500));
}

#[test]
fn scripts_see_only_the_listed_globals() {
    let mut alone = Alone::new();
    for name in ["_G", "pcall", "xpcall", "load", "loadstring", "dofile", "getfenv", "setmetatable", "collectgarbage"]
        .into_iter()
        .chain(["coroutine", "os", "io", "debug", "require", "newproxy", "print", "rawset", "cjson"])
    {
        assert!(alone.eval(&format!("return {name}")).contains("nonexistent global variable"), "{name}");
    }
    for field in ["string.rep", "('').rep", "('').dump", "('').gsub", "math.random", "table.sort"] {
        assert_eq!(alone.eval(&format!("return type({field})")), "nil", "{field}");
    }
    assert!(alone.eval("\x1bLuaQ").starts_with("-ERR Error compiling script"));
    for (source, reply) in [
        ("return ('abc'):sub(2) .. string.len('ab') .. math.max(1, 2)", "bc22"),
        ("local t = {1, 2} table.insert(t, 3) table.insert(t, 1, 0) table.remove(t, 2) return table.concat(t)", "023"),
        ("return {table.remove({7}), unpack({1, 2, 3}, 2)}", "*3 :7 :2 :3"),
        ("redis.call('set', 'n', 1e15 + 0.5) return redis.call('get', 'n')", "1000000000000000.5"),
        ("return redis.pcall('hget', 'n', 'x')", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("return ('%s:%03d'):format(select(2, next({'a'})), select('#', 1, 2))", "a:002"),
        ("return {('job:17'):find(':(%d+)$')}", "*3 :4 :6 17"),
        ("return redis.sha1hex('')", "da39a3ee5e6b4b0d3255bfef95601890afd80709"),
        ("return redis.status_reply('a\\r\\n+b')", "+a  +b"),
    ] {
        assert_eq!(alone.eval(source), reply, "{source}");
    }
    assert!(alone.eval("error({err = 'MINE no'})").starts_with("-MINE no script: "));
    assert!(alone.eval("redis.call('multi')").contains("not allowed from script"));
}

#[test]
fn a_script_that_fails_or_exceeds_a_limit_changes_nothing() {
    let mut alone = Alone::new();
    let megabytes = "local s = 'x' for i = 1, 21 do s = s .. s end";
    let sparse = (0..30).rev().map(|power| format!("[{}] = 1,", 1 << power)).collect::<String>();
    for (source, why) in [
        ("error('mine')", "mine"),
        ("redis.call('incr', 'k')", "not an integer"),
        ("local s = 'x' while true do s = s .. s end", "16 MiB"),
        ("local function f() return 1 + f() end f()", "stack overflow"),
        ("local t = {} t[1] = t return t", "nested"),
        (&format!("{megabytes} return {{s, s, s, s, s, s, s, s, s}}"), "16 MiB"),
        (&format!("{megabytes} while true do redis.pcall('echo', s) end"), "16 MiB"),
        ("for i = 1, 10000 do redis.pcall('get', i) end", "10000 keys"),
        ("return unpack({}, -2^31, 2^31 - 1)", "too many results"),
        ("table.insert({}, -2^31, 1)", "too many elements"),
        (&format!("table.remove({{{sparse}}}, 1)"), "too many elements"),
        (&format!("return {}1", "(".repeat(1000)), "Error compiling"),
        (&" ".repeat(SCRIPT_BYTES_MAX), "is the limit"),
    ] {
        let reply = alone.eval(&format!("redis.call('set', 'k', 'v') {source}"));
        assert!(reply.starts_with("-ERR") && reply.contains(why), "{source:.80}: {reply}");
        assert_eq!(alone.ask("exists k"), ":0", "{source:.80}");
    }
    let backtracks = format!("string.find('{}', '{}b')", "a".repeat(60), "a*".repeat(30));
    for (tier, endless) in [Tier::Small, Tier::Wide, Tier::Slow]
        .into_iter()
        .flat_map(|tier| [(tier, "while true do end"), (tier, &backtracks)])
    {
        let draft = alone.draft(Work::One(script(&format!("redis.call('set', 'k', 'v') {endless}"))), Budget::of(tier));
        assert!(matches!(draft.outcomes[0].reply, Err(Halt::Exceeded(_))) && draft.ops.is_empty());
    }
    let steps = [step("set a 1"), script("redis.call('set', 'a', 2) error('mine')"), step("get a")];
    assert!(alone.text(transaction(steps)).ends_with("@user_script. 1"));
}

#[test]
fn a_call_with_more_arguments_than_mlua_holds_fails_without_a_panic() {
    let more = "'k', ".repeat(200);
    let source = format!(
        "local function f(n, ...) if n > 0 then return f(n - 1, {more} ...) end return redis.call('del', ...) end f(50)"
    );
    assert!(Alone::new().eval(&source).starts_with("-ERR"));
}

#[test]
fn a_string_may_look_like_another_type() {
    let (mut alone, value) = (Alone::new(), Bytes::from_static(b"\xffredis\0l\0\0\0\x01x"));
    alone.text(Work::One(Step::Command(commands::named(b"set").unwrap(), vec!["k".into(), value.clone()])));
    assert_eq!(alone.run(Work::One(step("get k")), Budget::untimed()), Reply::Bulk(value));
}

#[test]
fn a_deadline_is_a_date_or_a_time_of_the_states_clock() {
    let (mut alone, now_ms) = (Alone::new(), ringfence_service::proposer::wall_ms());
    let (date_ms, date) = (now_ms + 3_600_000, now_ms / 1000 + 3600);
    for line in [
        format!("expireat k {date}"),
        format!("pexpireat k {date_ms}"),
        format!("set k v exat {date}"),
        format!("getex k pxat {date_ms}"),
        format!("pexpireat k {}", alone.clock_ms + 3_600_000),
    ] {
        alone.ask("set k v");
        alone.ask(&line);
        assert!((3000..=3600).contains(&alone.ask("ttl k")[1..].parse::<i64>().unwrap()), "{line}");
    }
    assert_eq!([alone.ask(&format!("pexpireat k {}", now_ms - 60_000)), alone.ask("exists k")], [":1", ":0"]);
}

#[test]
fn a_pause_uses_none_of_a_scripts_time() {
    let budget = Budget::of(Tier::Slow);
    std::thread::sleep(2 * RUN_TIME_MAX);
    let reply = Alone::new().run(Work::One(script("for i = 1, 100 do end return redis.call('incr', 'k')")), budget);
    assert_eq!(reply, Reply::Integer(1));
}

#[test]
fn a_batch_does_what_its_jobs_do_one_by_one_and_hides_no_hand_over() {
    for (lines, shared) in [
        ("set a 1 nx px 500; set b 1 nx; set a 2 nx; pttl a; del k; get k", 6),
        ("incr a; get a; incr a; hincrby h x 1; pexpire h 70; hincrby h y 1; hdel h x; hkeys h", 8),
        ("hset h x 1; hdel h x", 1),
        ("del k; set k v", 1),
        ("set k a; set k b", 1),
        ("get k; set k a; ringfence.token k", 2),
        ("set a 1; keys *", 1),
        ("keys *; set a 1", 1),
        ("publish b 1; publish b 2; publish a 3", 2),
    ] {
        let [mut together, mut apart] = [Alone::new(), Alone::new()];
        assert_eq!([together.ask("set k v"), apart.ask("set k v")], ["+OK"; 2]);
        let draft = together.batch(lines);
        assert_eq!(draft.outcomes.len(), shared, "{lines}");
        together.apply(Command::Txn(draft.transaction(None))).unwrap();
        for (line, outcome) in lines.split("; ").zip(draft.outcomes) {
            assert_eq!(outcome.reply.unwrap(), apart.run(Work::One(step(line)), Budget::untimed()), "{lines}");
        }
        for read in ["mget a b k", "pttl a", "hgetall h", "pttl h"] {
            assert_eq!(together.ask(read), apart.ask(read), "{lines}");
        }
    }
}

#[test]
fn only_renewals_and_unlocks_are_upkeep() {
    let mut alone = Alone::new();
    for line in ["set k v px 900", "hset h a 2 b 1", "zadd z 5 a", "set permits 9"] {
        alone.ask(line);
    }
    let kind = |lines: &str| alone.draft(transaction(lines.split("; ").map(step)), Budget::untimed()).outcomes[0].kind;
    for lines in [
        "pexpire k 5000",
        "set k v xx px 5000",
        "del k; publish c 0; set latch 1 px 9000",
        "del k; del signal; lpush signal 1; pexpire signal 1000",
        "hincrby h a -1; pexpire h 5000; set latch 0 px 9000",
        "hdel h b",
        "zadd z 9 a; pexpire z 5000",
        "incr permits; publish c 10",
    ] {
        assert_eq!(kind(lines), Kind::Upkeep, "{lines}");
    }
    for lines in [
        "set new v nx px 5000",
        "set k w px 5000",
        "hset h c 1; pexpire h 5000",
        "incr permits",
        "publish c 0",
        "pexpire k 5000; set new v px 5000",
        "del k; set new v",
        "del k; psetex a 9 1; psetex b 9 1; psetex c 9 1; psetex d 9 1",
        &format!("del k; psetex new 9 {:0300}", 0),
    ] {
        assert_eq!(kind(lines), Kind::Write, "{lines}");
    }
}
