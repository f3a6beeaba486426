//! Finds a cluster's problems in its members' statuses.
//!
//! The page, `ringfence cluster health` and `ringfence cluster status` all show this one list, each
//! in its own words. It needs only the statuses, so it works with members of any version. Every
//! reason for which a member's readiness probe fails is on it.

use std::time::Duration;

use crate::v1::{Alarm, MemberStatus};

/// For this long after a member starts, the other members may not have noticed that it is back.
const JUST_STARTED_MS: u64 = 5000;
/// A member lags if it is more than this many entries behind. A busy cluster commits that many
/// entries in a second.
const LAG_ENTRIES: u64 = 10_000;
/// A disk with less free space is nearly full. This much is still enough to write a snapshot and to
/// let the log grow.
const DISK_FREE_BYTES: u64 = 1 << 30;
/// A certificate should be renewed two weeks before it expires.
const CERTIFICATE_NEAR_MS: u64 = 14 * 24 * 3600 * 1000;
/// The slowest disks and links for the default timeouts, with a margin for the measurement.
const SYNC_MAX: Duration = Duration::from_millis(120);
const ROUND_TRIP_MAX: Duration = Duration::from_millis(350);

/// A problem, and the member that has it unless it is the whole cluster's.
pub type Found = (Option<u64>, Problem);

/// A condition that an operator should know of.
#[derive(Clone, Debug, PartialEq)]
pub enum Problem {
    /// The cluster has removed the member.
    Removed,
    /// Most voters have lost their data. The field is the [`rescue`] advice.
    MajorityLost(String),
    /// No member has a leader.
    NoLeader { answering: usize, voters: usize },
    /// The member reaches no other member, and can't tell whether the others serve.
    Alone,
    /// The member has no leader, although others have this one.
    CutOff { leader: u64 },
    /// The member raises an alarm.
    Alarm(Alarm),
    /// The member can't call another that runs.
    Unreached { to: u64, address: String },
    /// Only the member's small messages reach another.
    DropsLarge { to: u64 },
    /// The round trip to another member is too long for the default timeouts.
    SlowLink { to: u64 },
    /// The member doesn't answer. The field says why.
    Down(String),
    /// The member's disk is empty, and no leader can send it the data.
    DiskEmpty,
    /// The member takes no part yet. The field says why.
    Recovering(String),
    /// The member takes no writes.
    DiskFull { free_bytes: u64 },
    /// The member's disk will soon be full.
    DiskNearlyFull { free_bytes: u64 },
    /// A certificate has expired if no time is left, or soon will.
    Certificate { port: &'static str, ends_wall_ms: u64, left_ms: u64 },
    /// A write to the member's disk hangs, or did a moment ago.
    DiskStalls,
    /// The member's syncs are too slow for the default timeouts.
    SlowSyncs,
    /// The member has yet to catch up since its start, or lags far.
    Behind { entries: u64 },
    /// The state takes this much of its memory limit. `largest` is the message of [`STATE_FULL`].
    StateNearlyFull { percent: u64, largest: Option<String> },
    /// The members run different versions.
    UpgradeHalfDone,
}

/// Lists the problems in these statuses, at this time.
pub fn find(statuses: &[MemberStatus], wall_ms: u64) -> Vec<Found> {
    let (mut found, needs_rescue) = (of_leadership(statuses), rescue(statuses).is_some());
    for status in statuses {
        let alarms = status.alarms.iter().filter(|alarm| alarm.kind != STATE_FULL);
        let mut own: Vec<_> = alarms.cloned().map(Problem::Alarm).collect();
        own.extend(of_links(status, statuses));
        match status {
            _ if status.removed || has_alarm(status, "quarantined") => {}
            MemberStatus { reachable: false, error, .. } => own.push(Problem::Down(error.clone())),
            MemberStatus { waits_for, .. } if waits_for.is_empty() => own.extend(of_running(status, wall_ms)),
            _ if needs_rescue && !has_alarm(status, "damaged") => own.push(Problem::DiskEmpty),
            _ => own.push(Problem::Recovering(status.waits_for.clone())),
        }
        found.extend(own.into_iter().map(|problem| (Some(id_of(status)), problem)));
    }
    let level = statuses.iter().map(|status| status.cluster_level).max().unwrap_or(0);
    let builds: Vec<_> = statuses.iter().filter(|it| it.reachable).map(|it| (&it.version, &it.commit)).collect();
    if builds.windows(2).any(|pair| pair[0] != pair[1]) || statuses.iter().all(|it| it.reachable && it.level > level) {
        found.push((None, Problem::UpgradeHalfDone));
    }
    found
}

/// Returns advice if so many voters have lost their data that the others don't form a majority.
/// Only a leader can readmit the voters that lost their data, and no leader can be elected, so the
/// cluster would wait forever.
pub fn rescue(statuses: &[MemberStatus]) -> Option<String> {
    // A member that mends its log while it runs has all its data in memory.
    let mends = |status: &MemberStatus| status.last_log_index > 0 && has_alarm(status, "damaged");
    let (lost, left): (Vec<_>, Vec<_>) = voters(statuses).partition(|it| !it.waits_for.is_empty() && !mends(it));
    if left.len() > lost.len() || statuses.iter().any(|status| status.leader != 0) {
        return None;
    }
    // Members also wait while a new cluster is being founded, which needs no rescue. In that case
    // no member has more than the first entry, so `survivor` finds none.
    let survivor = left.iter().filter(|status| status.last_log_index > 0).max_by_key(|status| status.last_log_index)?;
    let (id, address) = (id_of(survivor), survivor.member.as_ref().map_or("", |member| &member.client_address));
    Some(format!(
        "{} of {} voters have lost their data, so the cluster can't elect a leader and won't recover by itself. Node \
         {id} has data, but may lack the last writes. Save it with `ringfence --endpoints {address} backup --stale \
         FILE`, and make a new cluster from that file with `ringfenced restore`. That command also takes the data \
         directory of node {id}, once the node is stopped.",
        lost.len(),
        lost.len() + left.len(),
    ))
}

/// Counts the voters that may still fail before writes stop. `None` if too few work already.
pub fn spare_voters(statuses: &[MemberStatus]) -> Option<usize> {
    let majority = voters(statuses).count() / 2 + 1;
    voters(statuses).filter(|status| works(status)).count().checked_sub(majority)
}

/// Lists the learners that are ready to vote, if the cluster lacks a voter: an even number of
/// voters survives no more failures than the odd number below it.
pub fn learners_to_promote(statuses: &[MemberStatus]) -> Vec<u64> {
    let is_learner = |status: &&MemberStatus| status.member.as_ref().is_some_and(|member| !member.voter);
    let ready =
        statuses.iter().filter(is_learner).filter(|it| works(it) && it.leader != 0 && it.caught_up != Some(false));
    let ready: Vec<_> = ready.map(id_of).collect();
    let voters = voters(statuses).count();
    if voters.is_multiple_of(2) || (voters == 1 && ready.len() > 1) { ready } else { Vec::new() }
}

/// Whether a member can acknowledge entries. One whose state differs may refuse them all.
fn works(status: &MemberStatus) -> bool {
    let is_apart = !status.waits_for.is_empty() || status.removed || has_alarm(status, "quarantined");
    status.reachable && !is_apart && !status.disk_full && !has_alarm(status, "differs")
}

fn of_leadership(statuses: &[MemberStatus]) -> Vec<Found> {
    if let Some(removed) = statuses.iter().find(|status| status.removed) {
        return vec![(Some(id_of(removed)), Problem::Removed)];
    }
    if let Some(advice) = rescue(statuses) {
        return vec![(None, Problem::MajorityLost(advice))];
    }
    if let Some(leader) = statuses.iter().map(|status| status.leader).find(|leader| *leader != 0) {
        let cut_off = statuses.iter().filter(|it| it.reachable && it.leader == 0 && it.waits_for.is_empty());
        let cut_off = cut_off.filter(|status| status.caught_up != Some(false));
        return cut_off.map(|status| (Some(id_of(status)), Problem::CutOff { leader })).collect();
    }
    // A member that refuses connections is down. Members that are silent may serve elsewhere.
    let silent = voters(statuses).filter(|it| !it.reachable && !it.error.contains("connection refused")).count();
    let (answering, voters) = (voters(statuses).filter(|it| it.reachable).count(), voters(statuses).count());
    match statuses.iter().filter(|status| status.reachable).collect::<Vec<_>>()[..] {
        [only] if silent > voters / 2 => vec![(Some(id_of(only)), Problem::Alone)],
        _ => vec![(None, Problem::NoLeader { answering, voters })],
    }
}

fn of_links(from: &MemberStatus, statuses: &[MemberStatus]) -> Vec<Problem> {
    let running = statuses.iter().filter(|to| to.reachable && to.uptime_ms >= JUST_STARTED_MS);
    let unreached = running.filter_map(|to| to.member.as_ref()).filter(|to| from.unreached.contains(&to.node_id));
    let unreached = unreached.map(|to| Problem::Unreached { to: to.node_id, address: to.peer_address.clone() });
    let narrow = from.links.iter().filter(|link| link.drops_large).map(|link| Problem::DropsLarge { to: link.to });
    let slow = from.links.iter().filter(|link| Duration::from_micros(link.round_trip_us) > ROUND_TRIP_MAX);
    unreached.chain(narrow).chain(slow.map(|link| Problem::SlowLink { to: link.to })).collect()
}

fn of_running(status: &MemberStatus, wall_ms: u64) -> Vec<Problem> {
    let (mut found, free_bytes) = (Vec::new(), status.disk_free_bytes);
    if status.disk_full {
        found.push(Problem::DiskFull { free_bytes });
    } else if free_bytes < DISK_FREE_BYTES {
        found.push(Problem::DiskNearlyFull { free_bytes });
    }
    let ends = [("client", status.client_certificate_ends_wall_ms), ("peer", status.peer_certificate_ends_wall_ms)];
    for (port, ends_wall_ms) in ends {
        let left_ms = ends_wall_ms.saturating_sub(wall_ms);
        if ends_wall_ms > 0 && left_ms < CERTIFICATE_NEAR_MS {
            found.push(Problem::Certificate { port, ends_wall_ms, left_ms });
        }
    }
    if status.disk_stalled {
        found.push(Problem::DiskStalls);
    } else if Duration::from_micros(status.sync_us) > SYNC_MAX {
        found.push(Problem::SlowSyncs);
    }
    // A member whose state differs never catches up, and has its alarm.
    let entries = status.committed_index.saturating_sub(status.applied_index);
    if (status.caught_up == Some(false) && !has_alarm(status, "differs")) || entries > LAG_ENTRIES {
        found.push(Problem::Behind { entries });
    }
    if is_nearly_full(status) {
        let percent = status.state_memory_bytes.saturating_mul(100) / status.state_bytes_max;
        let largest = status.alarms.iter().find(|alarm| alarm.kind == STATE_FULL).map(|alarm| alarm.message.clone());
        found.push(Problem::StateNearlyFull { percent, largest });
    }
    found
}

/// The kind of the alarm that names a nearly full state's largest prefix. Only a caller that may
/// read that prefix gets it.
pub const STATE_FULL: &str = "state_full";

/// Whether a member's state takes more than 90 % of its memory limit.
pub fn is_nearly_full(status: &MemberStatus) -> bool {
    status.state_bytes_max > 0 && status.state_memory_bytes > status.state_bytes_max / 10 * 9
}

fn voters(statuses: &[MemberStatus]) -> impl Iterator<Item = &MemberStatus> {
    statuses.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter))
}

fn has_alarm(status: &MemberStatus, kind: &str) -> bool {
    status.alarms.iter().any(|alarm| alarm.kind == kind)
}

fn id_of(status: &MemberStatus) -> u64 {
    status.member.as_ref().map_or(0, |member| member.node_id)
}
