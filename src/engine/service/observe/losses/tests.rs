//! Tests the way from applied entries, through the file, to an answer.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, sync::Arc};

use ringfence_core::{
    Caller, Claim, Command, Entry, JobOutcome, Remark, SessionId,
    levels::{LEVEL_OUTCOMES, LEVEL_REMARKS},
    query::Stats,
};
use ringfence_proto::{
    peer::{HoldSearch, LockRecords, NameRange, Stretch},
    v1::{LockHistoryRequest, LockHistoryResponse, Period, RecordedHold},
};
use ringfence_replica::Replica;

use super::{
    archive::{Archive, SHELF_BYTES_MAX},
    file::NAME,
    intake::{Intake, KEPT_PER_MINUTE, LOGGED_PER_MINUTE, NODES_KEPT},
};
use crate::{
    ended,
    fake::{close, entry, open},
    observe::{
        lock_history::combine,
        timeline::{History, Keeper},
    },
};

struct Member {
    replica: Arc<Replica>,
    history: Arc<History>,
    keeper: Arc<Keeper>,
}

impl Member {
    fn start(directory: Option<&Path>, instance: u64) -> Self {
        let replica = Replica::new();
        let history = History::follow(&replica);
        let keeper = Keeper::open(&history, 1, directory.map(Path::to_owned), &Default::default());
        let member = Self { replica, history, keeper };
        member.apply(1, [Command::SetInstance { instance }]);
        member
    }

    fn apply(&self, ms: u64, commands: impl IntoIterator<Item = Command>) {
        let entry = Entry { clock_ms: ms, ..entry(ms, commands) };
        assert!(self.replica.apply(self.replica.applied() + 1, Some(&entry)).replies.iter().all(Result::is_ok));
    }

    /// Takes a lock at this time, and lets it expire two seconds later.
    fn lose(&self, ms: u64) {
        self.apply(ms, take(ms, 1500));
        self.apply(ms + 2000, []);
    }
}

fn take(id: u64, ttl_ms: u64) -> [Command; 2] {
    [open(id, ttl_ms), Command::Claim(Claim::new(format!("l{id}"), SessionId(id)))]
}

fn ask(members: &[&Member], wanted: LockHistoryRequest) -> LockHistoryResponse {
    let search = HoldSearch {
        wanted: Some(wanted),
        visible: vec![NameRange::default()],
        readable: vec![NameRange::default()],
        ..HoldSearch::default()
    };
    combine(&search, members.iter().map(|member| member.history.find(&search)).collect())
}

fn losses(members: &[&Member]) -> LockHistoryResponse {
    ask(members, LockHistoryRequest { limit: 100, ..LockHistoryRequest::default() })
}

fn ends(answer: &LockHistoryResponse) -> Vec<u64> {
    answer.holds.iter().map(|hold| hold.ended_wall_ms).collect()
}

#[test]
fn a_restart_keeps_each_loss_once_and_another_cluster_discards_the_file() {
    let place = tempfile::tempdir().unwrap();
    let first = Member::start(Some(place.path()), 7);
    for ms in [1000, 5000] {
        first.lose(ms);
        first.keeper.save(false).unwrap();
    }
    assert_eq!(fs::metadata(place.path().join(NAME)).unwrap().permissions().mode() & 0o777, 0o600);
    let replaying = Member::start(Some(place.path()), 7);
    replaying.lose(1000);
    let answer = losses(&[&replaying]);
    assert_eq!((ends(&answer), answer.gaps.len()), (vec![7000, 3000], 0));
    assert_eq!(answer.holds[0].explanation, "lost: no renewal arrived for 1.5 s");
    assert_eq!(losses(&[&Member::start(Some(place.path()), 8)]).holds, []);

    let missing = place.path().join("missing");
    assert!(Member::start(Some(&missing), 7).keeper.save(true).is_err() && !missing.exists());
}

#[test]
fn a_damaged_file_gives_only_the_losses_before_the_damage() {
    let place = tempfile::tempdir().unwrap();
    let first = Member::start(Some(place.path()), 7);
    let path = place.path().join(NAME);
    for ms in [1000, 5000] {
        first.lose(ms);
        first.keeper.save(false).unwrap();
    }
    let whole = fs::read(&path).unwrap();
    // The first frame has the first loss. Its length follows the file's first line and instance id.
    let frame = whole.iter().position(|byte| *byte == b'\n').unwrap() + 1 + 8;
    let frame_end = frame + 4 + 8 + u32::from_be_bytes(*whole[frame..].first_chunk().unwrap()) as usize;
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x80;
        for damaged in [&whole[..at], &flipped] {
            fs::write(&path, damaged).unwrap();
            let expected = if at < frame_end { vec![] } else { vec![3000] };
            assert_eq!(ends(&losses(&[&Member::start(Some(place.path()), 7)])), expected, "byte {at}");
        }
    }
}

#[test]
fn a_snapshot_leaves_a_gap_that_another_member_fills() {
    let [steady, absent] = [(); 2].map(|()| Member::start(None, 7));
    absent.lose(1000);
    [1000, 5000].into_iter().for_each(|ms| steady.lose(ms));
    let (index, state) = steady.replica.state();
    absent.replica.install(index, state);
    // A readmission's entry has no time.
    absent.apply(0, []);
    [&steady, &absent].into_iter().for_each(|member| member.lose(9000));

    let alone = losses(&[&absent]);
    assert_eq!((ends(&alone), alone.gaps), (vec![11_000, 3000], vec![Period { from_wall_ms: 3000, to_wall_ms: 9000 }]));
    let both = losses(&[&absent, &steady]);
    assert_eq!((ends(&both), both.gaps.len(), both.lost_since_wall_ms), (vec![11_000, 7000, 3000], 0, 1));
    let second = LockHistoryRequest { limit: 1, before: Some(both.holds[0].clone()), ..LockHistoryRequest::default() };
    let page = ask(&[&absent, &steady], second);
    assert_eq!((ends(&page), page.more), (vec![7000], true));
}

#[test]
fn a_release_counts_as_perhaps_lost_only_if_an_outage_outlasted_its_lease() {
    let member = Member::start(None, 7);
    member.apply(1000, [take(1, 20_000), take(2, 600_000)].concat());
    member.apply(16_000, take(3, 20_000));
    member.apply(16_100, [1, 2, 3].map(close));
    assert_eq!(losses(&[&member]).holds, []);
    // The leader's report arrives after the releases.
    let outage = Period { from_wall_ms: 2000, to_wall_ms: 16_000 };
    member.history.outages.lock().add(outage);
    let [hold] = &losses(&[&member]).holds[..] else { panic!("only the first lease can have run out") };
    assert_eq!((hold.session_id, hold.lost, hold.outage), (1, false, Some(outage)));
    assert_eq!(hold.explanation, "perhaps lost: released after an outage of 14 s, with a TTL of 20 s");
}

#[test]
fn a_flood_of_expiries_is_cut_short_and_hides_no_other_cause() {
    let member = Member::start(None, 7);
    member.apply(1000, take(1, 1000));
    let tick = Entry { clock_ms: 3000, wall_ms: 3000, requests: Vec::new() };
    let outcome = member.replica.apply(3, Some(&tick));
    let expired = ended::holds(&tick, &outcome).next().unwrap();
    let mut intake = Intake::default();
    (0..100_000).for_each(|_| intake.ended(&expired, 1));
    intake.ended(&ended::Hold { ending: ended::Ending::Forced, ..expired }, 1);
    let records = intake.take();
    assert_eq!((records.holds.len(), records.overflows.len()), (KEPT_PER_MINUTE + 1, 1));
    assert_eq!((intake.to_log.len(), intake.not_logged as usize), (LOGGED_PER_MINUTE + 1, 100_000 - LOGGED_PER_MINUTE));

    let mut restarted = Intake::default();
    restarted.started_wall_ms = 4000;
    restarted.ended(&expired, 1);
    assert_eq!((restarted.take().holds.len(), restarted.to_log.len()), (1, 0), "a replay logs nothing");
}

#[test]
fn a_full_archive_drops_the_oldest_expiries_and_begins_later() {
    let hold = |revision, ended: &str| RecordedHold {
        revision,
        ended_wall_ms: revision * 10,
        ended: ended.to_owned(),
        reason: "x".repeat(SHELF_BYTES_MAX / 3),
        ..RecordedHold::default()
    };
    let holds = vec![hold(1, "forced"), hold(2, "expired"), hold(3, "gave_up"), hold(4, "expired")];
    let seen = vec![Stretch { after_revision: 0, last_revision: 4, from_wall_ms: 1, to_wall_ms: 40 }];
    let mut archive = Archive::default();
    archive.add(LockRecords { holds, seen, ..LockRecords::default() });
    let kept = archive.take_all();
    assert_eq!(kept.holds.iter().map(|hold| hold.revision).collect::<Vec<_>>(), [3, 4, 1]);
    assert_eq!(kept.seen, [Stretch { after_revision: 2, last_revision: 4, from_wall_ms: 21, to_wall_ms: 40 }]);
}

#[test]
fn a_remark_changes_no_hash_and_an_answer_prefers_the_member_that_knows_it() {
    let [older, newer] = [None, Remark::gave_up(b"unrenewed")].map(|remark| {
        let member = Member::start(None, 7);
        member.apply(1, [Command::RaiseLevel { level: LEVEL_REMARKS }]);
        member.apply(1000, take(1, 9000));
        let mut closing = entry(2000, [close(1)]);
        closing.requests[0].remark = remark.map(Box::new);
        member.replica.apply(member.replica.applied() + 1, Some(&closing));
        member
    });
    assert_eq!(older.replica.read(&Stats).unwrap().hash, newer.replica.read(&Stats).unwrap().hash);
    for members in [[&older, &newer], [&newer, &older]] {
        let answer = ask(&members, LockHistoryRequest { name: "l1".into(), limit: 9, ..LockHistoryRequest::default() });
        let [hold] = &answer.holds[..] else { panic!("{answer:?}") };
        assert_eq!((hold.lost, &*hold.ended, &*hold.reason, &*hold.by), (true, "gave_up", "unrenewed", ""));
    }
}

#[test]
fn a_log_of_version_0_9_keeps_its_remarks() {
    for (password, ended, reason) in
        [("gave up: max-hold", "gave_up", "max-hold"), ("forced: stuck", "closed", "stuck")]
    {
        let member = Member::start(None, 7);
        member.apply(1000, take(1, 9000));
        let remark = Command::AttachSession { id: SessionId(1), password: password.into(), connection: 0 };
        member.replica.apply(3, Some(&entry(2000, [close(1), remark])));
        let answer =
            ask(&[&member], LockHistoryRequest { name: "l1".into(), limit: 9, ..LockHistoryRequest::default() });
        assert_eq!((&*answer.holds[0].ended, &*answer.holds[0].reason), (ended, reason));
    }
}

#[test]
fn a_huge_session_hides_no_other_and_counts_once() {
    let member = Member::start(None, 7);
    member.apply(1000, take(1, 1000));
    let tick = Entry { clock_ms: 3000, wall_ms: 3000, requests: Vec::new() };
    let outcome = member.replica.apply(3, Some(&tick));
    let node = ended::holds(&tick, &outcome).next().unwrap();
    let mut intake = Intake::default();
    (0..2 * KEPT_PER_MINUTE).for_each(|_| intake.node_ended(&node, 1));
    intake.node_ended(&ended::Hold { session: SessionId(2), ..node }, 1);
    let records = intake.take();
    assert_eq!((records.holds.len(), records.overflows.len()), (NODES_KEPT + 1, 1));
    assert_eq!((intake.to_log.last().unwrap().session_id, intake.not_logged), (2, 0));
}

fn attempt(member: &Member, ms: u64, id: u64, name: String, outcome: JobOutcome) {
    let mut entry = entry(ms, [open(id, 9000), Command::Claim(Claim::new(name, SessionId(id))), close(id)]);
    entry.requests[2].outcome = Some(outcome);
    member.replica.apply(member.replica.applied() + 1, Some(&entry));
}

#[test]
fn a_flood_of_successes_hides_no_other_job_and_the_record_admits_its_gap() {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::start(Some(directory.path()), 7);
    member.apply(1, [Command::RaiseLevel { level: LEVEL_OUTCOMES }]);
    let succeed = |ms, id, name| attempt(&member, ms, id, name, JobOutcome::ExitCode(0));
    // The first minute is full before the nightly job ends, and five minutes fill the shelf.
    for minute in 1..=5 {
        for number in 1..=KEPT_PER_MINUTE as u64 + 1 {
            succeed(minute * 60_000, number, format!("tick/{minute}-{number}"));
        }
        if minute == 1 {
            succeed(60_001, 1, "nightly/1".to_owned());
            succeed(60_002, 1, "tick/late".to_owned());
        }
        member.keeper.save(true).unwrap();
    }
    let restarted = Member::start(Some(directory.path()), 7);
    let wanted =
        LockHistoryRequest { name: "nightly/".into(), prefix: true, limit: 9, ..LockHistoryRequest::default() };
    let answer = ask(&[&restarted], wanted);
    assert_eq!(answer.holds.iter().map(RecordedHold::verdict).collect::<Vec<_>>(), [Some("succeeded")]);
    assert!(answer.outcomes_since_wall_ms > 120_000 && answer.lost_since_wall_ms < 60_000, "{answer:?}");
    assert_eq!(losses(&[&restarted]).holds, []);
}

#[test]
fn another_user_cannot_report_the_holders_success() {
    let member = Member::start(None, 7);
    member.apply(1, [Command::RaiseLevel { level: LEVEL_OUTCOMES }]);
    member.apply(2, take(1, 9000));
    let mut closing = entry(3, [close(1)]);
    closing.requests[0].by = Some(Caller::new("mallory", 0));
    closing.requests[0].outcome = Some(JobOutcome::ExitCode(0));
    member.replica.apply(member.replica.applied() + 1, Some(&closing));
    let [hold] = &losses(&[&member]).holds[..] else { panic!("not one loss") };
    assert_eq!((hold.lost, hold.outcome), (true, None));
}
