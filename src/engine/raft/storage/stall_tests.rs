//! Tests the detection of stalls, one check at a time.

use super::*;

#[derive(Default)]
struct Disk {
    stall: Arc<Stall>,
    checks: Checks,
}

impl Disk {
    /// Runs this many checks and returns the changes.
    fn run_checks(&mut self, times: u32) -> Vec<Transition> {
        self.run_checks_at(times, LogPosition::default())
    }

    /// Runs checks like [`Disk::run_checks`], with these log indexes.
    fn run_checks_at(&mut self, times: u32, log_position: LogPosition) -> Vec<Transition> {
        (0..times).filter_map(|_| self.stall.check(&mut self.checks, log_position)).collect()
    }
}

fn at(last: u64, applied: u64) -> LogPosition {
    LogPosition { last, applied, cached_bytes: 0 }
}

#[test]
fn a_leader_leads_on_until_its_time_or_memory_is_used_up_or_raft_waits() {
    let stalled = || {
        let mut disk = Disk { checks: Checks { busy_max: 5 * CHECKS, ..Checks::default() }, ..Disk::default() };
        disk.stall.begun();
        disk.run_checks(3 * CHECKS);
        assert!(disk.stall.is_stalled() && !disk.stall.is_aside());
        disk
    };
    let mut slow = stalled();
    slow.stall.ended();
    slow.stall.begun();
    slow.run_checks(3 * CHECKS);
    assert!(slow.stall.is_aside(), "two slow batches add up");

    let mut full = stalled();
    full.run_checks_at(1, LogPosition { cached_bytes: LEADS_ON_BYTES + 1, ..at(0, 0) });
    assert!(full.stall.is_aside());

    let mut held_up = stalled();
    let stall = held_up.stall.clone();
    let _waiting = stall.wait();
    held_up.run_checks(1);
    assert!(stall.is_aside());
}

#[test]
fn an_unfinished_batch_becomes_a_stall_after_the_time_limit() {
    let mut disk = Disk::default();
    disk.stall.begun();
    assert_eq!(disk.run_checks(CHECKS), []);
    assert!(!disk.stall.is_stalled());
    assert_eq!(disk.run_checks(1), [Transition::Stalled]);
    assert!(disk.stall.is_stalled() && disk.stall.is_unsteady());
    assert_eq!(disk.run_checks(100), [], "a stall is reported only once");
}

#[test]
fn a_stalled_leader_steps_aside_if_the_others_commit_without_it() {
    let mut disk = Disk::default();
    disk.stall.begun();
    disk.run_checks_at(1, at(7, 6));
    // New entries arrive, and the earlier ones are committed.
    disk.run_checks_at(CHECKS - 1, at(9, 7));
    assert!(!disk.stall.is_aside());
    assert_eq!(disk.run_checks_at(1, at(9, 7)), [Transition::Stalled]);
    assert!(disk.stall.is_aside());
    disk.stall.ended();
    disk.run_checks_at(1, at(9, 9));
    assert!(!disk.stall.is_aside());
}

#[test]
fn a_leader_stays_while_all_disks_stall_and_steps_aside_once_the_others_recover() {
    let mut disk = Disk::default();
    disk.stall.begun();
    let all = at(7, 6);
    assert_eq!(disk.run_checks_at(CHECKS + 1, all), [Transition::Stalled]);
    assert!(disk.stall.is_stalled() && !disk.stall.is_aside());
    // The other disks were slow too, so a leader change wouldn't help.
    disk.run_checks_at(CHECKS - 1, all);
    disk.run_checks_at(CHECKS - 1, at(7, 7));
    assert!(disk.stall.is_stalled());
    disk.run_checks_at(1, at(7, 7));
    assert!(disk.stall.is_aside());
}

#[test]
fn many_batches_are_no_stall_however_busy_the_disk_is() {
    let mut disk = Disk::default();
    for _ in 0..100 {
        disk.stall.begun();
        // Each check sees a different batch.
        assert_eq!(disk.run_checks(1), []);
        disk.stall.ended();
    }
    for _ in 0..100 {
        disk.stall.begun();
        assert_eq!(disk.run_checks(CHECKS), [], "as slow as it may be");
        disk.stall.ended();
    }
}

#[test]
fn the_stall_ends_with_its_batch_and_the_disk_is_steady_later() {
    let mut disk = Disk::default();
    disk.stall.begun();
    disk.run_checks(CHECKS + 1);
    disk.stall.ended();
    assert_eq!(disk.run_checks(1), []);
    assert!(!disk.stall.is_stalled() && disk.stall.is_unsteady());
    // The disk is idle, or writes only quick batches.
    assert_eq!(disk.run_checks(STEADY_CHECKS / 2), []);
    disk.stall.begun();
    disk.stall.ended();
    assert_eq!(disk.run_checks(STEADY_CHECKS / 2 - 2), []);
    assert_eq!(disk.run_checks(1), [Transition::Steady]);
    assert!(!disk.stall.is_unsteady());
}

#[test]
fn slow_batches_delay_recovery_without_a_new_report() {
    let mut disk = Disk::default();
    disk.stall.begun();
    disk.run_checks(CHECKS + 1);
    disk.stall.ended();
    for _ in 0..10 {
        // The first checks of a batch can't tell whether it is slow.
        assert_eq!(disk.run_checks(STEADY_CHECKS - QUICK_CHECKS - 1), []);
        disk.stall.begun();
        assert_eq!(disk.run_checks(QUICK_CHECKS + 1), []);
        disk.stall.ended();
    }
    disk.stall.begun();
    assert_eq!(disk.run_checks(CHECKS + 1), [], "another stall");
    assert!(disk.stall.is_stalled());
    disk.stall.ended();
    assert_eq!(disk.run_checks(STEADY_CHECKS), [Transition::Steady]);
}

#[tokio::test]
async fn raft_is_held_up_while_it_waits_for_a_stalled_disk() {
    let mut disk = Disk::default();
    let stall = disk.stall.clone();
    let mut held_up = pin!(stall.holds_raft_up());
    assert!(futures::poll!(held_up.as_mut()).is_pending());
    disk.stall.begun();
    let waiting = stall.wait();
    assert!(futures::poll!(held_up.as_mut()).is_pending(), "it doesn't stall");
    disk.run_checks(CHECKS + 1);
    assert!(futures::poll!(held_up).is_ready());
    drop(waiting);

    let mut held_up = pin!(stall.holds_raft_up());
    assert!(futures::poll!(held_up.as_mut()).is_pending(), "raft does something else");
    let _waiting = stall.wait();
    assert!(futures::poll!(held_up).is_ready());
}

#[tokio::test]
async fn a_waiter_wakes_when_a_stall_begins_and_ends() {
    let mut disk = Disk::default();
    let stall = disk.stall.clone();
    for begins in [true, false] {
        let mut changed = pin!(stall.changed());
        assert!(futures::poll!(changed.as_mut()).is_pending());
        match begins {
            true => stall.begun(),
            false => stall.ended(),
        }
        disk.run_checks(CHECKS + 1);
        assert!(futures::poll!(changed).is_ready(), "{begins}");
    }
}
