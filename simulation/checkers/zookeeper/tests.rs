use super::{ephemerals, freshness, lock, reads, replies, sessions, watches, writes, zxids};
use crate::{
    checkers::hand::{accepts, calls, changes, log, rejects, version},
    history::{Changed, Condition, Entry, History, Machine, SECOND, zookeeper::*},
};

/// The key and value that each revision writes, from revision 1 on.
const LOG: [(&str, Option<&str>); 8] = [
    ("zk/d", Some("v1")),
    ("zk/d/a", Some("v2")),
    ("zk/d/a", Some("v3")),
    ("zk/d/b", Some("v4")),
    ("zk/d/a", None),
    ("zk/d/c", Some("twice")),
    ("zk/d/c", Some("twice")),
    ("zk/d/c", None),
];

/// Builds a history with one connection, whose client has seen zxid 1.
fn history(messages: &[Message]) -> History {
    let mut history = calls(Vec::new());
    let entries = (1..).zip(LOG).map(|(revision, (key, value))| (revision, changes(&[version(revision, key, value)])));
    log(&mut history, entries.collect());
    let messages = (100..).zip(messages.iter().cloned()).collect();
    History { zookeeper: vec![Connection { last_zxid: 1, messages, ..Connection::default() }], ..history }
}

/// Builds a history in which one session uses two connections.
fn moved(first: &[Message], second: &[Message]) -> History {
    let mut both = history(first);
    both.zookeeper.extend(history(second).zookeeper);
    both
}

fn ask(xid: i32, request: Request) -> Message {
    Message::Request { xid, request }
}

fn set(xid: i32, path: &str, data: &[&str]) -> Message {
    ask(xid, Request::Write(data.iter().map(|data| Change::Set { path: path.into(), data: (*data).into() }).collect()))
}

fn get(xid: i32) -> Message {
    ask(xid, Request::Read { kind: ReadKind::Data, path: "/d/a".into(), watch: true })
}

fn reply(xid: i32, zxid: u64, answer: Answer) -> Message {
    Message::Reply { xid, zxid, answer }
}

fn done(xid: i32, zxid: u64) -> Message {
    reply(xid, zxid, Answer::Done)
}

fn got(xid: i32, zxid: u64, mzxid: u64) -> Message {
    let stat = Stat { czxid: 2, mzxid, pzxid: 2, version: mzxid - 2, data_length: 2, ..Stat::default() };
    reply(xid, zxid, Answer::Node { data: Some(format!("v{mzxid}")), stat })
}

fn event(kind: EventKind, path: &str) -> Message {
    Message::Event(kind, path.into())
}

#[test]
fn swapped_and_repeated_replies_are_rejected() {
    accepts(replies::check, &history(&[get(1), get(2), get(3), done(1, 2), done(2, 2)]));
    rejects(replies::check, &history(&[get(1), get(2), done(2, 2), done(1, 2)]), "#2 is out of turn");
    rejects(replies::check, &history(&[get(1), done(1, 2), done(1, 2)]), "#1 is out of turn");
}

#[test]
fn zxids_that_are_too_old_or_too_new_are_rejected() {
    accepts(zxids::check, &history(&[get(1), done(1, 1), ask(2, Request::Sync), done(2, 8)]));
    rejects(zxids::check, &history(&[get(1), get(2), done(1, 3), done(2, 2)]), "back from 3");
    rejects(zxids::check, &history(&[get(1), done(1, 0)]), "back from 1");
    rejects(zxids::check, &history(&[get(1), done(1, 9)]), "no server has applied");
    rejects(zxids::check, &history(&[ask(1, Request::Sync), done(1, 7)]), "behind revision 8");
}

#[test]
fn swapped_repeated_and_lost_writes_are_rejected() {
    let (check, set) = (writes::check, |xid, data: &[&str]| set(xid, "/d/a", data));
    accepts(check, &moved(&[set(1, &["v2"]), set(2, &["lost"])], &[set(3, &["v3"]), done(3, 4)]));
    rejects(check, &moved(&[set(1, &["v3"])], &[set(2, &["v2"])]), "an earlier write in 3");
    rejects(check, &history(&[set(1, &["twice"])]), "twice or in parts");
    rejects(check, &history(&[set(1, &["v2", "lost"])]), "twice or in parts");
    rejects(check, &history(&[set(1, &["lost"]), done(1, 3)]), "not done");
    rejects(check, &history(&[set(1, &["v3"]), done(1, 2)]), "not done");
    rejects(check, &history(&[set(1, &["v3"]), reply(1, 3, Answer::Failed(-1))]), "failed, but done");
}

#[test]
fn the_answer_to_a_deletion_must_fit_the_log() {
    let deleted = |zxid, answer| {
        let delete = ask(2, Request::Write(vec![Change::Delete { path: "/d/a".into() }]));
        history(&[set(1, "/d/a", &["v3"]), delete, done(1, 3), reply(2, zxid, answer)])
    };
    accepts(writes::check, &deleted(5, Answer::Done));
    accepts(writes::check, &deleted(5, Answer::Missing));
    rejects(writes::check, &deleted(4, Answer::Done), "not done");
    rejects(writes::check, &deleted(4, Answer::Missing), "explains the error");
    rejects(writes::check, &deleted(1 << 60, Answer::Exists), "explains the error");
}

#[test]
fn a_read_must_see_exactly_the_earlier_writes() {
    let (check, own) = (reads::check, |xid| set(xid, "/d/a", &["v3"]));
    accepts(check, &history(&[own(1), get(2), set(3, "/d/b", &["v4"]), done(1, 3), got(2, 4, 3)]));
    rejects(check, &history(&[get(1), got(1, 3, 2)]), "the state had");
    rejects(check, &moved(&[own(1)], &[get(2), got(2, 2, 2)]), "misses an earlier write");
    rejects(check, &history(&[get(1), own(2), got(1, 3, 3)]), "sees a later write");
    let list = || ask(1, Request::Read { kind: ReadKind::Children, path: "/d".into(), watch: false });
    let listed = |zxid| history(&[list(), reply(1, zxid, Answer::Children(vec!["b".into()]))]);
    accepts(check, &listed(5));
    rejects(check, &listed(4), "the state had");
}

#[test]
fn each_counter_of_a_stat_is_compared() {
    // By revision 5, the children `a` and `b` have been created, and `a` has been deleted.
    let right = Stat { czxid: 1, mzxid: 1, pzxid: 5, cversion: 3, data_length: 2, children: 1, ..Stat::default() };
    let answered = |stat| {
        let exists = Request::Read { kind: ReadKind::Exists, path: "/d".into(), watch: false };
        history(&[ask(1, exists), reply(1, 5, Answer::Node { data: None, stat })])
    };
    accepts(reads::check, &answered(right));
    for wrong in [
        Stat { pzxid: 4, ..right },
        Stat { cversion: 2, ..right },
        Stat { children: 2, ..right },
        Stat { version: 1, ..right },
        Stat { owner: 7, ..right },
        Stat { mtime: 1, ..right },
    ] {
        rejects(reads::check, &answered(wrong), "the state had");
    }
}

/// Builds a history in which session 7 has a timeout of 6 s. Its client connects at 1 s, and pings
/// at 10 s.
fn pinged(second: u64, entry: Entry) -> History {
    let (pings, pongs) = (vec![10 * SECOND], vec![10 * SECOND + 1]);
    let connection =
        Connection { session: 7, timeout_ms: 6_000, greeted: SECOND, pings, pongs, ..Connection::default() };
    let mut history = History { zookeeper: vec![connection], ..calls(Vec::new()) };
    log(&mut history, vec![(second * SECOND, entry)]);
    history
}

fn with_a_server_down(history: History) -> History {
    History { conditions: vec![Changed { at: 11 * SECOND, now: Condition::Down(Machine::Server(1)) }], ..history }
}

#[test]
fn a_session_that_expires_too_soon_after_a_ping_is_rejected() {
    let expired = |second| pinged(second, Entry { expired: vec![7], ..Entry::default() });
    accepts(sessions::check, &expired(16));
    rejects(sessions::check, &expired(15), "too soon");
    accepts(sessions::check, &with_a_server_down(expired(14)));
    rejects(sessions::check, &with_a_server_down(expired(13)), "too soon");
}

#[test]
fn a_renewal_for_a_silent_client_is_rejected() {
    let renewed = |second| pinged(second, Entry { renewed: vec![7], ..Entry::default() });
    accepts(sessions::check, &renewed(13));
    rejects(sessions::check, &renewed(14), "is silent");
    accepts(sessions::check, &with_a_server_down(renewed(14)));
}

#[test]
fn an_unanswered_message_excuses_late_renewals_only_under_faults() {
    let mut history = pinged(15, Entry { renewed: vec![7], ..Entry::default() });
    history.zookeeper[0].pongs.clear();
    accepts(sessions::check, &history);
    rejects(sessions::check, &History { calm_until: 20 * SECOND, ..history }, "is silent");
}

#[test]
fn a_message_without_a_renewal_is_rejected() {
    let renewal = || Entry { renewed: vec![7], ..Entry::default() };
    let renewed = |second| History { calm_until: 20 * SECOND, end: 20 * SECOND, ..pinged(second, renewal()) };
    accepts(sessions::check, &renewed(12));
    rejects(sessions::check, &renewed(2), "wasn't renewed");
}

#[test]
fn late_and_repeated_events_are_rejected() {
    let watched = |rest: &[Message]| history(&[&[get(1), got(1, 2, 2), ask(2, Request::Sync)], rest].concat());
    let (check, changed) = (watches::check, || event(EventKind::Changed, "/d/a"));
    accepts(check, &watched(&[changed(), done(2, 8)]));
    accepts(check, &watched(&[done(2, 2)]));
    rejects(check, &watched(&[done(2, 3), changed()]), "lost or late");
    rejects(check, &watched(&[changed(), changed()]), "repeated");
    rejects(check, &watched(&[changed(), event(EventKind::Deleted, "/d/a")]), "no watch");
    rejects(check, &history(&[get(1), changed(), got(1, 2, 2)]), "no watch");
}

#[test]
fn a_recursive_watch_must_get_every_event_in_order() {
    let add = || ask(1, Request::AddWatch(WatchKind::Recursive, "/d".into()));
    let (created, deleted) = (event(EventKind::Created, "/d/b"), event(EventKind::Deleted, "/d/a"));
    accepts(watches::check, &history(&[add(), done(1, 3), created, deleted.clone()]));
    rejects(watches::check, &history(&[add(), done(1, 3), deleted]), "Created /d/b of revision 4 is lost");
}

#[test]
fn set_watches_must_report_missed_changes_once() {
    let restore = |zxid, kind, path: &str| ask(-8, Request::SetWatches { zxid, watches: vec![(kind, path.into())] });
    for (kind, path, missed, now) in [
        (WatchKind::Data, "/d/a", EventKind::Changed, 3),
        (WatchKind::Data, "/d/a", EventKind::Deleted, 5),
        (WatchKind::Exists, "/d/b", EventKind::Created, 4),
        (WatchKind::Children, "/d", EventKind::Children, 4),
    ] {
        accepts(watches::check, &history(&[restore(2, kind, path), event(missed, path), done(-8, now)]));
        rejects(watches::check, &history(&[restore(2, kind, path), done(-8, now)]), "lost or late");
    }
    let current = || restore(3, WatchKind::Data, "/d/a");
    rejects(watches::check, &history(&[current(), event(EventKind::Changed, "/d/a"), done(-8, 3)]), "repeated");
    rejects(watches::check, &history(&[current(), done(-8, 3), get(1), done(1, 5)]), "lost or late");
}

#[test]
fn two_owners_and_a_smaller_czxid_are_rejected() {
    let owns = |path: &str, czxid, zxid| Message::Owns { path: path.into(), czxid, zxid };
    accepts(lock::check, &history(&[owns("/d/b", 4, 5), owns("/d/a", 2, 2)]));
    rejects(lock::check, &history(&[owns("/d/a", 2, 2), owns("/d/b", 4, 4)]), "both own");
    rejects(lock::check, &history(&[owns("/d/c", 6, 6), owns("/d/b", 4, 8)]), "goes back");
    rejects(lock::check, &history(&[owns("/d/a", 3, 3)]), "has no node");
}

#[test]
fn only_a_plain_read_on_an_older_connection_may_be_stale() {
    let mut stale = history(&[get(1), got(1, 2, 2)]);
    accepts(freshness::check, &stale);
    rejects(freshness::check, &History { zookeeper_reads_linearizably: true, ..stale.clone() }, "before the request");
    stale.zookeeper[0].greeted = 3;
    rejects(freshness::check, &stale, "before the handshake");
    let missing = |zxid| history(&[set(1, "/d/a", &["lost"]), reply(1, zxid, Answer::Missing)]);
    accepts(freshness::check, &missing(8));
    rejects(freshness::check, &missing(7), "before the request");
}

#[test]
fn an_ephemeral_node_and_a_close_wait_for_the_end_of_the_session() {
    let create = Change::Create { path: "/d/a".into(), data: "v2".into(), is_queued: true };
    let create = ask(1, Request::Write(vec![create]));
    let delete = ask(2, Request::Write(vec![Change::Delete { path: "/d/a".into() }]));
    accepts(ephemerals::check, &history(&[create.clone(), delete]));
    let mut closed = history(&[create, ask(2, Request::Close), done(2, 5)]);
    rejects(ephemerals::check, &closed, "/d/a is gone");
    rejects(ephemerals::check, &closed, "still open");
    closed.entries.get_mut(&5).unwrap().closed.push(0);
    accepts(ephemerals::check, &closed);
}
