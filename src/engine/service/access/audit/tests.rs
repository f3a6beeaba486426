//! Tests of the audit events for applied entries and for requests.

use bytes::Bytes;
use ringfence_core::{
    Caller, Claim, Command, Op, OpenSession, Put, PutClaim, Request, SessionId, Which,
    access::{AccessChange, User},
};
use ringfence_replica::Replica;

use super::{Audit, AuditLog, Claims, Event, Trail, queue::Batch};
use crate::{
    ServiceError,
    access::authorization::{Origin, Principal},
    fake::{self, PATIENCE, PLENTY, close, entry, txn},
    telemetry::trace::Trace,
};

const ME: u64 = 1;

fn open(id: u64, principal: &str) -> Command {
    let session = OpenSession::new(SessionId(id), 60_000, "a program");
    Command::OpenSession(OpenSession { principal: principal.to_owned(), ..session })
}

fn claim(id: u64) -> Command {
    Command::Claim(Claim { value: "a value".into(), ..Claim::new("l", SessionId(id)) })
}

/// The recorded events, each with its session and reason.
fn recorded(trail: &Trail) -> Vec<(&'static str, u64, &'static str)> {
    let Some(batch) = trail.queue().next_now() else { return Vec::new() };
    let recorded = |event: Event| (event.event, event.session.map_or(0, |id| id.0), event.why.unwrap_or_default());
    batch.events.into_iter().map(recorded).collect()
}

#[test]
fn each_lock_event_is_recorded_once_by_the_member_that_led() {
    let (replica, trail) = (Replica::new(), Trail::default());
    Claims::follow(trail.clone(), ME, 0, &replica);
    let mut index = 0;
    let mut apply = |leader, commands: Vec<Command>| {
        index += 1;
        let outcome = replica.apply_of(leader, index, Some(&entry(7, commands)));
        assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
    };
    apply(ME, vec![Command::RaiseLevel { level: 2 }, open(1, "alice"), open(2, ""), open(3, ""), open(4, "")]);
    apply(ME, vec![claim(1), claim(2), claim(2)]);
    assert_eq!(recorded(&trail), [("lock.taken", 1, ""), ("lock.waits", 2, "")]);
    // A retry finds its existing claim, and records no event.
    apply(ME, vec![claim(2)]);
    assert_eq!(recorded(&trail), []);

    let release =
        |id| Command::Release { name: "l".into(), session: SessionId(id), which: Which::Suffix(Bytes::new()) };
    apply(ME, vec![claim(3), release(1)]);
    assert_eq!(recorded(&trail), [("lock.released", 1, "released"), ("lock.granted", 2, ""), ("lock.waits", 3, "")]);
    // Another member leads and records these events. This member still tracks the claims.
    apply(2, vec![claim(4), close(2)]);
    assert_eq!(recorded(&trail), []);
    apply(ME, vec![close(4)]);
    assert_eq!(recorded(&trail), [("lock.withdrawn", 4, "closed")]);
}

#[test]
fn waits_of_other_protocols_are_recorded_and_old_entries_are_skipped() {
    let join = |id: u64| {
        let put = Put { session: Some(SessionId(id)), claim: PutClaim::Join, ..Put::new(format!("l/{id}"), "v") };
        txn([Op::Put(put)])
    };
    let entries = [
        entry(7, vec![Command::RaiseLevel { level: 2 }, open(1, ""), open(2, "")]),
        entry(7, vec![join(1)]),
        entry(7, vec![join(2)]),
    ];
    for (before, expected) in
        [(0, &[("lock.taken", 1, ""), ("lock.waits", 2, "")][..]), (2, &[("lock.waits", 2, "")]), (3, &[])]
    {
        let (replica, trail) = (Replica::new(), Trail::default());
        Claims::follow(trail.clone(), ME, before, &replica);
        for (index, entry) in (1..).zip(&entries) {
            replica.apply_of(ME, index, Some(entry));
        }
        assert_eq!(recorded(&trail), expected, "{before}");
    }
}

#[test]
fn the_stored_index_of_another_log_hides_no_new_event() {
    let (replica, trail) = (Replica::new(), Trail::default());
    Claims::follow(trail.clone(), ME, 1000, &replica);
    replica.apply_of(ME, 1, Some(&entry(u64::MAX, [open(1, ""), claim(1)])));
    let batch = trail.queue().next_now().unwrap();
    assert_eq!((batch.events[0].event, batch.index), ("lock.taken", Some(1)));
}

#[test]
fn an_installed_snapshot_restores_waiters_and_their_users() {
    let source = Replica::new();
    let commands = vec![Command::RaiseLevel { level: 2 }, open(1, "alice"), open(2, "bob"), claim(1), claim(2)];
    source.apply(1, Some(&entry(7, commands)));
    let (replica, trail) = (Replica::new(), Trail::default());
    Claims::follow(trail.clone(), ME, 0, &replica);
    replica.install(1, source.state().1);
    replica.apply_of(ME, 2, Some(&entry(7, vec![close(1)])));
    let events = trail.queue().next_now().unwrap().events;
    let recorded: Vec<_> = events.iter().map(|event| (event.event, event.principal.as_deref().unwrap())).collect();
    assert_eq!(recorded, [("lock.released", "alice"), ("lock.granted", "bob")]);
}

#[test]
fn the_user_who_closes_another_users_session_is_named() {
    let (replica, trail) = (Replica::new(), Trail::default());
    Claims::follow(trail.clone(), ME, 0, &replica);
    let commands = [Command::RaiseLevel { level: 2 }, open(1, "bob"), open(2, "alice"), claim(1), claim(2)];
    replica.apply(1, Some(&entry(7, commands)));
    let by_alice = |id| Request { by: Some(Caller::new("alice", 0)), ..close(id).into() };
    replica.apply_of(ME, 2, Some(&entry(7, [by_alice(1), by_alice(2)])));
    let events = trail.queue().next_now().unwrap().events;
    let closed = events.iter().filter(|event| event.why == Some("closed"));
    let users: Vec<_> = closed.map(|event| (event.event, event.principal.as_deref(), event.by.as_deref())).collect();
    assert_eq!(users, [("lock.lost", Some("bob"), Some("alice")), ("lock.released", Some("alice"), None)]);
}

#[test]
fn a_slow_disk_drops_events_and_counts_them() {
    let trail = Trail::default();
    let long = || Event { event: "user.put", what: Some("x".repeat(1 << 20)), ..Event::default() };
    let refused = || Event { event: "refused", ..long() };
    (0..10).for_each(|_| trail.record(refused()));
    (0..10).for_each(|_| trail.record(long()));
    let Batch { events, dropped, .. } = trail.queue().next_now().unwrap();
    assert_eq!((events.len() as u64 + dropped, events.len()), (20, 7));
    // Refusals fill at most half of the queue, so other events still fit.
    assert_eq!(events.iter().filter(|event| event.event == "refused").count(), 3);
    trail.record(long());
    assert_eq!(trail.queue().next_now().unwrap().dropped, 0);
}

#[tokio::test]
async fn changes_and_refusals_are_recorded_with_caller_and_trace() {
    let trail = Trail::default();
    let cluster = fake::fake_cluster(fake::ME, PLENTY);
    let service = cluster.service(Some(trail.clone()));
    cluster.apply([Command::RaiseLevel { level: 2 }]);
    let trace = Trace::of_header("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    let alice = service.for_principal(Principal::named("alice").in_trace(trace));
    let user = User { name: "bob".to_owned(), password: Bytes::from_static(b"a record"), roles: Vec::new() };
    alice.change_access(|_| Ok(AccessChange::PutUser(user.clone()))).await.unwrap();
    cluster.enforce(Vec::new());
    let refused = alice.write(Command::ForceRelease { name: "l".into(), token: 1, reason: String::new() }, None).await;
    assert!(matches!(refused, Err(ServiceError::Forbidden { .. })), "{refused:?}");
    let events = trail.queue().next_now().unwrap().events;
    assert!(events.iter().all(|event| event.principal.as_deref() == Some("alice") && event.trace == trace));
    let recorded: Vec<_> = events.iter().map(|event| (event.event, event.what.as_deref().unwrap())).collect();
    let refused = "alice may not administer the cluster";
    assert_eq!(recorded, [("user.put", "with a password; roles: "), ("refused", refused)]);
}

#[test]
fn a_backup_is_recorded_with_its_caller_and_time() {
    let (trail, address) = (Trail::default(), Some([192, 0, 2, 1].into()));
    let operator = Principal::of_the_machine().at(Origin { address, ..Origin::default() });
    Audit(Some(trail.clone())).record_backup(&operator, "backup.began", "native", 7, true);
    let event = trail.queue().next_now().unwrap().events.remove(0);
    assert_ne!(event.wall_ms, 0);
    let expected = Event {
        wall_ms: event.wall_ms,
        event: "backup.began",
        principal: Some(String::new()),
        address,
        machine: true,
        revision: Some(7),
        what: Some("native".to_owned()),
        why: Some("stale"),
        ..Event::default()
    };
    assert_eq!(event, expected);
}

fn lines(path: &std::path::Path) -> Vec<serde_json::Value> {
    let text = std::fs::read_to_string(path).unwrap();
    assert!(text.is_ascii(), "{text:?}");
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_file_that_was_moved_away_is_followed_by_a_new_one() {
    let place = tempfile::tempdir().unwrap();
    let [log, old] = ["audit.log", "audit.log.1"].map(|name| place.path().join(name));
    let begin = || Trail::begin(&AuditLog::File(log.clone()), ME, Some(&place.path().to_owned())).unwrap();
    let (trail, before) = begin();
    assert_eq!(before, 0);
    let event = |lock: &'static [u8]| Event { event: "lock.taken", lock: Some(lock.into()), ..Event::default() };
    trail.record_entry(5, vec![event(b"\x1b[2J\xc2\x9b\""), event(b"\xff")]);
    trail.end(PATIENCE);
    std::fs::rename(&log, &old).unwrap();
    let (trail, before) = begin();
    assert_eq!(before, 5);
    std::fs::remove_file(&log).unwrap();
    trail.record(event(b"new"));
    trail.end(PATIENCE);
    let (old, new) = (lines(&old), lines(&log));
    assert_eq!((&old[0]["lock"], &old[1]["lock_base64"]), (&"\u{1b}[2J\u{9b}\"".into(), &"/w==".into()));
    assert_eq!((new.len(), &new[0]["lock"], &new[0]["member"]), (1, &"new".into(), &ME.into()));
    assert_eq!(new[0]["time"], "1970-01-01T00:00:00.000Z");
}
