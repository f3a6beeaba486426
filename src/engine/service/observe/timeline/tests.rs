use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ringfence_core::{
    Claim, Command, Entry, Grant, OpenSession, Outcome, SessionId, Span, Tenure, Which, levels::LEVEL_NEWEST,
};
use ringfence_proto::{peer::Report, v1::MemberStatus};
use ringfence_replica::{Observer, Replica};

use super::{
    Ending, History, MemberChange, MemberState, Roster,
    holds::{CHUNKS_MAX, HOLDS_PER_LOCK, Holds},
    load::{FINE_STEP, Latencies, Samples, Work},
    waiters::Waiters,
};
use crate::{
    fake::{close, entry},
    observe::keyset::KeySet,
};

fn apply(replica: &Replica, ms: u64, commands: impl IntoIterator<Item = Command>) -> Outcome {
    let outcome = replica.apply(replica.applied() + 1, Some(&Entry { clock_ms: ms, ..entry(ms, commands) }));
    assert!(outcome.replies.iter().all(Result::is_ok), "{outcome:?}");
    outcome
}

fn open_and_claim(id: u64) -> [Command; 2] {
    let claim = Claim::new("l", SessionId(id));
    [Command::OpenSession(OpenSession::new(claim.session, 1000, format!("job {id}"))), Command::Claim(claim)]
}

#[test]
fn holds_from_before_a_snapshot_end_with_their_times_and_causes() {
    let (before, replica) = (Replica::new(), Replica::new());
    apply(&before, 1, [Command::RaiseLevel { level: LEVEL_NEWEST }]);
    apply(&before, 10, (1..=5).flat_map(open_and_claim));
    let history = History::follow(&replica);
    replica.install(2, before.state().1);

    let release = Command::Release { name: "l".into(), session: SessionId(1), which: Which::Suffix(Bytes::new()) };
    let token = apply(&replica, 20, [release, close(1), close(5)]).granted[0].token;
    apply(&replica, 50, [Command::ForceRelease { name: "l".into(), token, reason: "hung".to_owned() }]);
    apply(&replica, 90, [close(3)]);
    apply(&replica, 2000, []);

    let snapshot = history.holds.snapshot();
    let past = snapshot.of(b"l");
    let holds: Vec<_> =
        past.holds.iter().map(|it| (it.granted_wall_ms.unwrap(), it.ended_wall_ms, it.ending)).collect();
    let expected =
        [(90, 2000, Ending::Expired), (50, 90, Ending::Closed), (20, 50, Ending::Forced), (10, 20, Ending::Released)];
    assert_eq!(holds, expected);
    assert_eq!((past.holds[2].owner, past.holds[2].reason), (&b"job 2"[..], &b"hung"[..]));
    assert_eq!((past.gave_up.len(), past.usual_hold_ms(), past.since_wall_ms), (1, Some(30), 20));
    assert_eq!(history.settled().archive.take_all().holds.len(), 2);
}

/// Records an ended hold with a long session description, so that chunks fill quickly.
fn end(holds: &Holds, name: String, token: u64) {
    let ended = vec![Grant { name: name.into(), key: Bytes::new(), session: SessionId(1), token }];
    let tenure = Tenure { session_owner: Arc::from("x".repeat(4000)), granted_wall_ms: Some(1), ..Tenure::default() };
    let outcome = Outcome { ended, tenures: vec![tenure], ..Outcome::default() };
    holds.decided(1, token, &Entry { wall_ms: token, ..Entry::default() }, &outcome);
    if holds.needs_thinning() {
        holds.thin();
    }
}

#[test]
fn a_busy_lock_evicts_only_its_own_holds_and_many_locks_evict_the_oldest() {
    let holds = Holds::default();
    end(&holds, "quiet".to_owned(), 1);
    (2..=4000).for_each(|token| end(&holds, "busy".to_owned(), token));
    let snapshot = holds.snapshot();
    assert!(snapshot.of(b"busy").holds.iter().map(|hold| hold.token).eq((1..=4000).rev().take(HOLDS_PER_LOCK)));
    assert_eq!(snapshot.of(b"quiet").holds.len(), 1);

    (4001..=8000).for_each(|token| end(&holds, token.to_string(), token));
    let snapshot = holds.snapshot();
    assert_eq!((snapshot.chunks.len(), snapshot.of(b"quiet").holds.len()), (CHUNKS_MAX + 1, 0));
    let dropped = snapshot.of(b"quiet").since_wall_ms;
    assert_eq!([dropped, dropped + 1].map(|token| snapshot.of(token.to_string().as_bytes()).holds.len()), [0, 1]);
}

#[test]
fn samples_cover_an_hour_finely_and_a_day_by_minutes() {
    let (mut samples, all) = (Samples::default(), KeySet::of(&[Span::From(Bytes::new())]));
    for step in 1..=9000 {
        let work = Work { time: FINE_STEP, writes: if step % 6 == 0 { 600 } else { 0 }, ..Work::default() };
        samples.push(step * 10_000, &work, Waiters::default());
    }
    let (step, day) = samples.between(0, 90_000_000, &all);
    assert_eq!((step.as_secs(), day.len(), day[0].writes, day[0].write_p99_ms), (60, 1440, 10.0, None));
    let (step, hour) = samples.between(86_400_000, 90_000_000, &all);
    assert_eq!((step.as_secs(), hour.len(), hour[358].writes, hour[359].writes), (10, 360, 0.0, 60.0));
}

#[test]
fn the_percentile_counts_only_new_values() {
    let (mut latencies, mut now) = (Latencies::default(), [1100; 17]);
    // Of 100 new values, 98 took up to 0.1 ms, and two between 5 and 10 ms.
    now[..6].fill(1098);
    latencies.add(&now, &[1000; 17]);
    assert_eq!(latencies.p99_ms(), Some(7.5));
}

#[test]
fn clean_stops_crashes_and_partitions_are_told_apart() {
    use MemberState::{Down, Stopped, Up};
    let answer = |roster: &mut Roster, wall_ms, started_wall_ms, version: &str| {
        let status = MemberStatus { reachable: true, version: version.to_owned(), ..MemberStatus::default() };
        roster.observe(wall_ms, 2, status, Some(&Report { started_wall_ms, ..Report::default() }));
    };
    let mut roster = Roster::default();
    roster.list(0, &[2], false);
    roster.observe(1, 2, MemberStatus::default(), None);
    answer(&mut roster, 10, 5, "old");
    roster.stopped(20, 2, 5);
    answer(&mut roster, 21, 5, "old");
    roster.observe(22, 2, MemberStatus::default(), None);
    answer(&mut roster, 30, 25, "new");
    roster.observe(40, 2, MemberStatus::default(), None);
    answer(&mut roster, 50, 25, "new");
    answer(&mut roster, 60, 55, "new");
    assert_eq!(
        roster.members[&2].states,
        [(10, Up), (20, Stopped), (30, Up), (40, Down), (50, Up), (60, Down), (60, Up)]
    );
    roster.list(70, &[3], true);
    let expected = [
        MemberChange::Stopped,
        MemberChange::Restarted(Some("new".to_owned())),
        MemberChange::Down,
        MemberChange::Up,
        MemberChange::Restarted(None),
        MemberChange::Removed,
        MemberChange::Added,
    ];
    assert_eq!(roster.events.into_iter().map(|event| event.change).collect::<Vec<_>>(), expected);
}

#[tokio::test(start_paused = true)]
async fn election_marks_are_shared_and_expire_without_claims() {
    let (replica, first, second) = (Replica::new(), History::default(), History::default());
    apply(&replica, 1, open_and_claim(1));
    first.elections.mark(b"l");
    first.elections.mark(b"over");
    second.learn(1, &first.exchange(2, &second.report()));
    let marked = || ["l", "over"].map(|name| second.elections.names().contains(name.as_bytes()));
    assert_eq!((marked(), second.elections.confirmed().len()), ([true, true], 0));
    tokio::time::advance(Duration::from_secs(60)).await;
    second.elections.review(&replica.state().1);
    assert_eq!((marked(), second.elections.confirmed().len()), ([true, false], 1));
}
