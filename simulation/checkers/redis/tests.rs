use std::collections::BTreeMap;

use ringfence_core::KeyVersion;

use super::{expiry, linearizable, messages, owners, scripts, tokens};
use crate::{
    checkers::hand::{accepts, calls, changes, log, of_log, rejects, silent, version},
    history::{
        Entry, History, MS, Time,
        redis::{Belief, Call, Command, KeyState, Outcome, Reply, Stored, Subscription, Tally, Value},
    },
};

const KEY: &str = "sim:k";

/// Builds a history with an entry every 100 ms for 10 s, in which the state's clock equals true
/// time. `states` lists the key's successive states, each with its time in milliseconds.
fn history(states: &[(u64, Option<Stored>)], sent: Vec<Call>) -> History {
    let mut history = History { end: 10_000 * MS, ..calls(Vec::new()) };
    let entry = |index: u64| (index * 100 * MS, Entry { clock_ms: Some(index * 100), ..Entry::default() });
    log(&mut history, (1..=100).map(entry).collect());
    let state =
        |(ms, stored): &(u64, Option<Stored>)| KeyState { index: ms / 100, key: KEY.into(), stored: stored.clone() };
    history.redis.states = states.iter().map(state).collect();
    history.redis.calls = sent;
    history
}

fn text(holder: &str, end_ms: u64, token: u64) -> Option<Stored> {
    Some(Stored { value: Value::Text(holder.into()), end_ms, token })
}

fn numbered(holder: &str, number: u64, end_ms: u64) -> Option<Stored> {
    Some(Stored { value: Value::Numbers(BTreeMap::from([(holder.into(), number)])), end_ms, token: 1 })
}

fn call(start_ms: u64, end_ms: u64, command: Command, outcome: Outcome) -> Call {
    Call { client: 1, server: 1, start: start_ms * MS, end: end_ms * MS, key: KEY.into(), command, outcome }
}

fn number(number: i64) -> Outcome {
    Outcome::Replied(Reply::Number(number))
}

fn set(holder: &str, outcome: Outcome) -> Call {
    call(90, 110, Command::Set { holder: holder.into(), ttl_ms: 5_000, only_if_absent: true }, outcome)
}

/// Builds a history in which holder `a` sets the key at 100 ms, to expire at 5100 ms. After that
/// come the key states in `states` and the calls in `later`.
fn held(states: &[(u64, Option<Stored>)], mut later: Vec<Call>) -> History {
    later.insert(0, set("a", Outcome::Replied(Reply::Text("OK".into()))));
    history(&[&[(100, text("a", 5_100, 1))], states].concat(), later)
}

#[test]
fn a_change_needs_a_call_that_was_not_refused() {
    let with = |outcome| history(&[(100, text("a", 5_100, 1))], vec![set("a", outcome)]);
    accepts(linearizable::check, &with(Outcome::Unknown));
    rejects(linearizable::check, &with(Outcome::Refused("LOADING".into())), "no call explains");
    rejects(linearizable::check, &with(Outcome::Replied(Reply::Nil)), "no call explains");
    accepts(linearizable::check, &held(&[(5_100, None)], vec![]));
    rejects(linearizable::check, &held(&[(5_000, None)], vec![]), "no call explains");
}

#[test]
fn a_stale_read_is_rejected() {
    let read = |start_ms| {
        let get = call(start_ms, 350, Command::Get, Outcome::Replied(Reply::Text("a".into())));
        held(&[(300, None)], vec![call(290, 310, Command::Delete, number(1)), get])
    };
    accepts(linearizable::check, &read(295));
    rejects(linearizable::check, &read(305), "no state explains");
}

#[test]
fn a_change_explains_only_one_write_and_a_write_only_one_change() {
    let delete = |outcome| call(250, 350, Command::Delete, outcome);
    accepts(linearizable::check, &held(&[(300, None)], vec![delete(number(1)), delete(number(0))]));
    rejects(linearizable::check, &held(&[(300, None)], vec![delete(number(1)), delete(number(1))]), "no state");
    let enter =
        |start_ms| call(start_ms, start_ms, Command::Enter { holder: "a".into(), ttl_ms: 900 }, Outcome::Unknown);
    let twice = [(100, numbered("a", 1, 1_000)), (200, numbered("a", 2, 1_100))];
    rejects(linearizable::check, &history(&twice, vec![enter(50)]), "no call explains");
    // Both calls fit the first change, but only one call fits the second change. A greedy matching
    // would fail.
    let acknowledged = Call { end: 150 * MS, outcome: Outcome::Replied(Reply::Nil), ..enter(60) };
    accepts(linearizable::check, &history(&twice, vec![enter(50), acknowledged]));
}

#[test]
fn a_clock_from_before_the_call_is_rejected() {
    let left = |left_ms| held(&[], vec![call(250, 350, Command::Pttl, number(left_ms))]);
    accepts(linearizable::check, &left(4_800));
    rejects(linearizable::check, &left(4_900), "no state explains");
    let taken = |now_ms: u64, outcome| {
        let take = call(250, 450, Command::TakeByTime { holder: "a".into(), ttl_ms: 500 }, outcome);
        history(&[(400, numbered("a", now_ms + 500, 1_900))], vec![take])
    };
    accepts(linearizable::check, &taken(300, number(300)));
    accepts(linearizable::check, &taken(300, Outcome::Unknown));
    rejects(linearizable::check, &taken(200, number(200)), "no state explains");
    rejects(linearizable::check, &taken(200, Outcome::Unknown), "no call explains");
}

#[test]
fn an_extension_that_overwrites_another_is_rejected() {
    let extended = |left_ms: u64| {
        let extend = |left_ms: u64| call(150, 450, Command::Extend { extra_ms: 50 }, number(left_ms as i64));
        let states = [(300, text("a", 5_250, 1)), (400, text("a", 450 + left_ms, 1))];
        held(&states, vec![extend(4_900), extend(left_ms)])
    };
    accepts(linearizable::check, &extended(4_950));
    rejects(linearizable::check, &extended(4_900), "no call explains");
}

#[test]
fn exec_aborts_exactly_if_the_watched_key_has_changed() {
    let exec = |watched_ms: u64, outcome, states: &[_]| {
        let command =
            Command::Exec { from: watched_ms * MS, until: (watched_ms + 10) * MS, command: Command::Delete.into() };
        let renewal = call(290, 310, Command::Pexpire { ttl_ms: 5_000 }, number(1));
        held(&[&[(300, text("a", 5_300, 1))], states].concat(), vec![renewal, call(450, 550, command, outcome)])
    };
    accepts(linearizable::check, &exec(350, number(1), &[(500, None)]));
    rejects(linearizable::check, &exec(250, number(1), &[(500, None)]), "no state explains");
    accepts(linearizable::check, &exec(250, Outcome::Replied(Reply::Aborted), &[]));
    rejects(linearizable::check, &exec(350, Outcome::Replied(Reply::Aborted), &[]), "no state explains");
}

#[test]
fn an_early_or_late_expiry_is_rejected() {
    accepts(expiry::check, &held(&[(5_100, None)], vec![]));
    rejects(expiry::check, &held(&[(5_200, None)], vec![]), "outlives");
    let with_clock = |clock: fn(u64) -> u64, expired_ms| {
        let mut history = held(&[(expired_ms, None)], vec![]);
        history.entries.iter_mut().for_each(|(index, entry)| entry.clock_ms = Some(clock(*index)));
        history
    };
    rejects(expiry::check, &with_clock(|index| index * 200 - 100, 2_600), "expired early");
    rejects(expiry::check, &with_clock(|index| 50 + index * 50, 10_000), "still there");
}

#[test]
fn a_leader_that_proposes_no_expiry_has_no_excuse() {
    let expired_at = |ms| silent(held(&[(ms, None)], vec![]), 100 * MS, ms * MS);
    accepts(expiry::check, &expired_at(5_100));
    rejects(expiry::check, &expired_at(9_000), "still there");
}

#[test]
fn a_new_holder_needs_a_higher_token_and_a_renewal_the_same() {
    accepts(tokens::check, &held(&[(200, text("a", 6_000, 1)), (300, text("b", 6_000, 2))], vec![]));
    rejects(tokens::check, &held(&[(200, text("b", 6_000, 1))], vec![]), "new holder");
    rejects(tokens::check, &held(&[(200, text("a", 6_000, 2))], vec![]), "renewal");
}

#[test]
fn overlapping_beliefs_are_rejected() {
    let believed = |holders: &[&str]| {
        let mut history = history(&[], vec![]);
        let belief = |(at, holder): (Time, &&str)| Belief { at, key: KEY.into(), holder: (*holder).into() };
        history.redis.beliefs = (1..).zip(holders).map(belief).collect();
        history
    };
    accepts(owners::check, &believed(&["a", "a", "b", "b", "c"]));
    rejects(owners::check, &believed(&["a", "b", "a"]), "still believed");
    accepts(owners::check, &History { clocks_within_allowance: false, ..believed(&["a", "b", "a"]) });
}

/// Builds a history in which the messages `a`, `b` and `c` are published at 100, 200 and 300 ms. A
/// client subscribes at 150 ms.
fn subscribed(received: &[&str], sent: Vec<Call>) -> History {
    let mut history = history(&[], sent);
    for (index, message) in (1..).zip(["[a]", "[b]", "[c]"]) {
        history.entries.get_mut(&index).unwrap().changes.push(version(index, "redis/channel/news", Some(message)));
    }
    let messages = received.iter().map(|message| (400 * MS, (*message).to_owned())).collect();
    history.redis.subscriptions.push(Subscription { client: 1, server: 1, from: 150 * MS, messages });
    history
}

#[test]
fn a_missed_or_repeated_message_is_rejected() {
    for received in [&["a", "b", "c"][..], &["b"], &[]] {
        accepts(messages::check, &subscribed(received, vec![]));
    }
    rejects(messages::check, &subscribed(&["c"], vec![]), "c instead of b");
    rejects(messages::check, &subscribed(&["a", "c"], vec![]), "c instead of b");
    rejects(messages::check, &subscribed(&["b", "c", "c"], vec![]), "c instead of nothing");
}

#[test]
fn a_published_message_must_match_its_reply() {
    let published = |message: &str, outcome| {
        subscribed(&[], vec![call(1, 400, Command::Publish { message: message.into() }, outcome)])
    };
    accepts(messages::check, &published("a", number(0)));
    rejects(messages::check, &published("d", number(0)), "lost");
    rejects(messages::check, &published("a", Outcome::Refused("LOADING".into())), "despite");
}

#[test]
fn a_script_over_several_keys_is_atomic_and_runs_once_in_order() {
    let got = |total, sum, previous: &str| {
        Outcome::Replied(Reply::Array(vec![Reply::Number(total), Reply::Number(sum), Reply::Text(previous.into())]))
    };
    let pipeline = |first, second| {
        let tally = |id: &str, outcome| Tally { client: 1, id: id.into(), start: MS, end: 2 * MS, outcome };
        let mut history = history(&[], Vec::new());
        history.redis.tallies = vec![tally("a", first), tally("b", second)];
        history
    };
    accepts(scripts::check, &pipeline(got(1, 1, "none"), got(2, 2, "a")));
    accepts(scripts::check, &pipeline(Outcome::Unknown, got(2, 2, "a")));
    rejects(scripts::check, &pipeline(got(1, 1, "none"), got(2, 1, "a")), "add up");
    rejects(scripts::check, &pipeline(got(1, 1, "none"), got(1, 1, "none")), "have place 1");
    rejects(scripts::check, &pipeline(got(1, 1, "none"), got(3, 3, "a")), "ran twice");
    rejects(scripts::check, &pipeline(got(2, 2, "b"), got(1, 1, "none")), "overtook");
    let mut two_workers = pipeline(got(2, 2, "b"), got(1, 1, "none"));
    two_workers.redis.tallies[1].start += 1;
    accepts(scripts::check, &two_workers);
    rejects(scripts::check, &pipeline(Outcome::Refused("LOADING".into()), got(2, 2, "a")), "despite");
}

#[test]
fn a_script_writes_only_if_the_keys_that_it_has_read_are_unchanged() {
    let summed = |sum| {
        let writes = [("a", "1"), ("b", "2"), ("sum", sum)].into_iter().zip(1..);
        let entry = |((key, value), nth)| (nth, changes(&[version(nth, &format!("redis/0/tally:{key}"), Some(value))]));
        of_log(writes.map(entry).collect())
    };
    accepts(scripts::check, &summed("3"));
    rejects(scripts::check, &summed("1"), "the counters had");
}

#[test]
fn a_scripts_message_shares_the_revision_of_its_write() {
    let deleted_in = |index| {
        let leave = call(1, 400, Command::Leave { holder: "a".into(), ttl_ms: 1 }, number(1));
        let mut history = subscribed(&[], vec![leave]);
        history.entries.get_mut(&index).unwrap().changes.push(version(index, "redis/0/sim:k", None));
        history
    };
    accepts(messages::check, &deleted_in(1));
    rejects(messages::check, &deleted_in(2), "without the write");
}

#[test]
fn a_counter_keeps_its_token() {
    let counted = |tokens: [u64; 2]| {
        let stored =
            |create_revision| KeyVersion { key: "redis/0/tally:a".into(), create_revision, ..KeyVersion::default() };
        let mut history = history(&[], vec![]);
        history.entries.get_mut(&1).unwrap().versions = tokens.map(stored).into();
        history
    };
    accepts(tokens::check, &counted([1, 1]));
    rejects(tokens::check, &counted([1, 2]), "replaced token 1");
}
