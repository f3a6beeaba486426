//! Raises an alarm when this member has a leader, but applies none of the leader's waiting entries.
//!
//! The member can then answer neither writes nor fresh reads, although heartbeats pass. An
//! overloaded member still applies entries, so it raises no alarm.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use ringfence_consensus::AlarmKind;
use ringfence_replica::Stopping;

use super::eligibility::Eligibility;
use crate::{
    alarms::{Alarms, alarm},
    handle::leading_term,
    network::leader_contact::LeaderContact,
    runtime::Runtime,
    storage::stall::{LogPosition, StallObserver as _},
};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The checks without an applied entry that raise the alarm: 5 s, after which requests time out.
const CHECKS_MAX: u32 = 20;

/// Runs until the member stops.
pub async fn watch(eligibility: Eligibility, heard: LeaderContact, alarms: Alarms, stopping: Stopping) {
    let (own, mut before, mut checks) = (*eligibility.raft().node_id(), 0, 0_u32);
    while Runtime::timeout(CHECK_EVERY, stopping.wait()).await.is_err() {
        let LogPosition { last, applied } = eligibility.log_position();
        let leads = leading_term(eligibility.raft()).is_some();
        let last = if leads { Some(last).filter(|_| !eligibility.is_cut_off()) } else { heard.leaders_last_index() };
        // A full disk has its own report.
        let last = last.filter(|_| !eligibility.is_disk_full());
        if std::mem::replace(&mut before, applied) != applied || last.is_some_and(|last| last <= applied) {
            checks = 0;
        } else if last.is_some() {
            // The count outlasts elections, because no leader may be able to commit.
            checks = checks.saturating_add(1);
        }
        if checks < CHECKS_MAX {
            alarms.clear(AlarmKind::NothingCommits, own);
        } else if let Some(last) = last {
            alarms.raise(own, alarm(AlarmKind::NothingCommits, message(applied, last)));
        }
    }
}

fn message(applied: u64, last: u64) -> String {
    format!(
        "this member stands still at entry {applied} of the leader's {last}. Unless it is receiving a snapshot, check \
         the members' disks, and that large packets pass between the members (MTU)"
    )
}
