//! Tests of the audit events for applied entries and for requests.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    Claim, Command, Entry, Op, OpenSession, Put, PutClaim, Request, SessionId, Txn, Which,
    access::{AccessChange, User},
};
use ringfence_replica::Replica;

use super::{Claims, Event, Trail, queue::Batch};
use crate::{ServiceError, access::authorization::Principal, telemetry::trace::Trace};

const ME: u64 = 1;

fn open(id: u64, principal: &str) -> Command {
    Command::OpenSession(OpenSession {
        principal: principal.to_owned(),
        ..OpenSession::new(SessionId(id), 60_000, "a program")
    })
}

fn claim(id: u64) -> Command {
    Command::Claim(Claim { value: "a value".into(), ..Claim::new("l", SessionId(id)) })
}

fn entry(commands: Vec<Command>) -> Entry {
    Entry { requests: commands.into_iter().map(Request::from).collect(), wall_ms: 7, ..Entry::default() }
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
    let mut apply = |leader, commands| {
        index += 1;
        let outcome = replica.apply_of(leader, index, Some(&entry(commands)));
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
    apply(2, vec![claim(4), Command::CloseSession { id: SessionId(2) }]);
    assert_eq!(recorded(&trail), []);
    apply(ME, vec![Command::CloseSession { id: SessionId(4) }]);
    assert_eq!(recorded(&trail), [("lock.withdrawn", 4, "closed")]);
}

#[test]
fn waits_of_other_protocols_are_recorded_and_old_entries_are_skipped() {
    let join = |id: u64| {
        let put = Put { session: Some(SessionId(id)), claim: PutClaim::Join, ..Put::new(format!("l/{id}"), "v") };
        Command::Txn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
    };
    let entries = [
        entry(vec![Command::RaiseLevel { level: 2 }, open(1, ""), open(2, "")]),
        entry(vec![join(1)]),
        entry(vec![join(2)]),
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
fn an_installed_snapshot_restores_waiters_and_their_users() {
    let source = Replica::new();
    let commands = vec![Command::RaiseLevel { level: 2 }, open(1, "alice"), open(2, "bob"), claim(1), claim(2)];
    source.apply(1, Some(&entry(commands)));
    let (replica, trail) = (Replica::new(), Trail::default());
    Claims::follow(trail.clone(), ME, 0, &replica);
    replica.install(1, source.state().1);
    replica.apply_of(ME, 2, Some(&entry(vec![Command::CloseSession { id: SessionId(1) }])));
    let events = trail.queue().next_now().unwrap().events;
    let recorded: Vec<_> = events.iter().map(|event| (event.event, event.principal.as_deref().unwrap())).collect();
    assert_eq!(recorded, [("lock.lost", "alice"), ("lock.granted", "bob")]);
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
    let (cluster, service) = crate::access::authorization::tests::audited_service(Some(trail.clone()));
    let trace = Trace::of_header("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    let alice = service.for_principal(Principal::named("alice").in_trace(trace));
    let user = User { name: "bob".to_owned(), password: Bytes::from_static(b"a record"), roles: Vec::new() };
    alice.change_access(|_| Ok(AccessChange::PutUser(user.clone()))).await.unwrap();
    crate::access::authorization::tests::enforce(&cluster, Vec::new());
    let refused = alice.write(Command::ForceRelease { name: "l".into(), token: 1, reason: String::new() }, None).await;
    assert!(matches!(refused, Err(ServiceError::Forbidden { .. })), "{refused:?}");
    let events = trail.queue().next_now().unwrap().events;
    assert!(events.iter().all(|event| event.principal.as_deref() == Some("alice") && event.trace == trace));
    let recorded: Vec<_> = events.iter().map(|event| (event.event, event.what.as_deref().unwrap())).collect();
    let refused = "alice may not administer the cluster";
    assert_eq!(recorded, [("user.put", "with a password; roles: "), ("refused", refused)]);
}

#[cfg(not(madsim))]
mod written {
    use super::*;
    use crate::access::audit::AuditLog;

    const PATIENCE: Duration = Duration::from_secs(60);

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
}
