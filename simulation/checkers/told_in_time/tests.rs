use super::{super::hand::*, SECOND, check};
use crate::history::*;

/// Builds a history in which session 2 waits for a lock from 1 s to `until` seconds. Its claim is
/// granted at 12 s. The cluster applies an entry each second.
fn granted(server: Option<Server>, until: u64) -> History {
    let entry = |second| match second {
        1 => claims("l", 1, 1, Mode::Exclusive, true),
        2 => claims("l", 2, 2, Mode::Exclusive, false),
        12 => leaves("l", 1, 1, 3, &[("l", 2, 2)]),
        _ => Entry::default(),
    };
    let awaited = Awaited::Grant { lock: "l".into(), session: 2 };
    let wait = Wait { client: 1, server, from: SECOND, until: until * SECOND, awaited };
    let mut history = History { waits: vec![wait], end: 40 * SECOND, ..calls(Vec::new()) };
    log(&mut history, (1..40).map(|second| (second * SECOND, entry(second))).collect());
    history
}

fn with(conditions: &[(u64, Condition)], history: History) -> History {
    let conditions = conditions.iter().map(|(second, now)| Changed { at: second * SECOND, now: *now }).collect();
    History { conditions, ..history }
}

#[test]
fn a_late_notification_of_a_grant_is_rejected() {
    accepts(check, &granted(Some(1), 12));
    rejects(check, &granted(Some(1), 13), "wasn't told");
    accepts(check, &granted(None, 22));
    rejects(check, &granted(None, 23), "wasn't told");
    rejects(check, &History { calm_until: 20 * SECOND, ..granted(None, 13) }, "wasn't told");
    // The caller's only server never applies the grant, so no notification is due.
    accepts(check, &granted(Some(2), 30));
}

#[test]
fn a_quiet_log_is_no_excuse() {
    rejects(check, &silent(granted(None, 30), 12 * SECOND, 30 * SECOND), "wasn't told");
}

#[test]
fn a_second_claim_of_the_session_is_not_taken_for_the_callers() {
    // A delayed request from an earlier call creates claim 3. The client withdraws that claim at 4
    // s.
    let with_second_claim = |until, is_withdrawn| {
        let mut history = granted(None, until);
        history.entries.insert(3, claims("l", 2, 3, Mode::Exclusive, false));
        history.entries.insert(12, leaves("l", 1, 1, 5, &[("l", 2, 2)]));
        if is_withdrawn {
            history.entries.insert(4, leaves("l", 2, 3, 4, &[]));
        }
        history
    };
    accepts(check, &with_second_claim(22, true));
    rejects(check, &with_second_claim(23, true), "token 2 was granted");
    // If claim 3 stays in the queue, only the caller's answer shows that the caller waited for
    // claim 2.
    accepts(check, &with_second_claim(23, false));
    let calls = vec![call(1, SECOND, 23 * SECOND, acquire("l", Mode::Exclusive, 2), token(2))];
    rejects(check, &History { calls, ..with_second_claim(23, false) }, "token 2 was granted");
}

#[test]
fn only_faults_between_the_caller_and_its_server_are_excuses() {
    let (client, own, other) = (Machine::Client(1), Machine::Server(1), Machine::Server(2));
    let late = |conditions: &[(u64, Condition)]| with(conditions, granted(Some(1), 30));
    accepts(check, &late(&[(5, Condition::Paused(own)), (6, Condition::Up(own))]));
    accepts(check, &late(&[(0, Condition::Cut(own, client))]));
    rejects(check, &late(&[(0, Condition::Cut(own, client)), (0, Condition::Mended(own, client))]), "wasn't told");
    rejects(check, &late(&[(5, Condition::Down(other)), (5, Condition::Cut(own, other))]), "wasn't told");
    rejects(check, &late(&[(20, Condition::Paused(client))]), "wasn't told");
}

#[test]
fn a_client_that_moves_is_not_excused_by_a_dead_server() {
    rejects(check, &with(&[(5, Condition::Down(Machine::Server(1)))], granted(None, 30)), "wasn't told");
    accepts(check, &History { client_trouble: vec![(5 * SECOND, true), (6 * SECOND, false)], ..granted(None, 30) });
}

#[test]
fn a_late_notification_of_a_new_value_is_rejected() {
    let told_at = |at| {
        let view = |at, value: &str, revision| {
            let (election, value) = ("e".into(), value.into());
            Observed { client: 1, observer: 9, at, election, leader: Some(1), value, revision }
        };
        let awaited = Awaited::Leader { election: "e".into(), observer: 9 };
        let waits = vec![Wait { client: 1, server: Some(1), from: 0, until: 9 * SECOND, awaited }];
        let observed = vec![view(SECOND, "", 1), view(at, "new", 2)];
        let mut history = History { waits, observed, ..calls(Vec::new()) };
        let proclaimed = changes(&[version(2, &key("e", 1), Some("new"))]);
        log(&mut history, vec![(1, claims("e", 1, 1, Mode::Exclusive, true)), (3 * SECOND, proclaimed)]);
        history
    };
    accepts(check, &told_at(3 * SECOND + SECOND / 4));
    rejects(check, &told_at(4 * SECOND), "wasn't told of \"new\"");
}

#[test]
fn a_watcher_that_hears_nothing_of_an_event_is_rejected() {
    // Revision 3 is applied at 12 s.
    let told_at = |second: u64, is_prompt| {
        let mut history = granted(Some(1), 30);
        history.waits[0].awaited = Awaited::Events { watch: 0, is_prompt };
        let told = vec![(second * SECOND, Told::Progress { revision: 3 })];
        let (prefix, wants) = (String::new(), Wants::All);
        history.watches =
            vec![Watch { client: 1, start: 0, prefix, from: 3, snapshot: false, wants, told, to_the_end: false }];
        history
    };
    accepts(check, &told_at(12, true));
    rejects(check, &told_at(13, true), "wasn't told of revision 3");
    accepts(check, &told_at(13, false));
}
