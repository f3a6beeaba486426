//! Finds the cluster's problems in the members' statuses, and remembers when each began.

use std::collections::BTreeMap;

use ringfence_proto::v1::MemberStatus;
use ringfence_service::{
    account::id_of,
    alarms,
    history::{MemberState, Roster},
    proposer::wall_ms,
    rescue,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    cluster_troubles,
    trouble::{Kind, Severity, Trouble},
};
use crate::browse::lock::LockRow;

/// A member lags if it is more than this many entries behind. A busy cluster commits that many
/// entries in a second.
const LAG_ENTRIES: u64 = 10_000;
/// A disk with less free space than this is reported as nearly full. This much space is still
/// enough to write a snapshot and to let the log grow.
const DISK_FREE_BYTES: u64 = 1 << 30;
/// A certificate should be renewed two weeks before it expires.
const CERTIFICATE_NEAR_MS: u64 = 14 * DAY_MS;
const DAY_MS: u64 = 24 * 3600 * 1000;
/// A wait for a lock that lasts this long is reported with the severity "notice".
const LONG_WAIT_MS: u64 = 5 * 60 * 1000;

/// A problem, with its cause, the time when it began, and what it affects.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Finding {
    pub kind: Kind,
    pub severity: Severity,
    pub title: String,
    /// The problem's cause, and what to do next.
    pub detail: String,
    pub since_wall_ms: u64,
    pub node: Option<u64>,
    pub lock: Option<LockRow>,
}

/// Remembers when each current problem was first seen.
#[derive(Default)]
pub struct Onsets(BTreeMap<(Kind, Severity, Option<u64>), u64>);

impl Onsets {
    /// Records the start of each new trouble, and forgets the troubles that are over.
    pub fn update(&mut self, troubles: &[Trouble]) {
        self.0 = troubles.iter().map(|it| ((it.kind, it.severity, it.node), self.of(it))).collect();
    }

    fn of(&self, trouble: &Trouble) -> u64 {
        self.0.get(&(trouble.kind, trouble.severity, trouble.node)).copied().unwrap_or_else(wall_ms)
    }

    /// Turns a `Trouble` into a `Finding`, by adding its start time and its cause.
    pub fn explain(&self, trouble: &Trouble, statuses: &[MemberStatus], roster: &Roster, led_wall_ms: u64) -> Finding {
        let Trouble { severity, what: title, advice: detail, kind, node, since_wall_ms } = trouble.clone();
        let since_wall_ms = since_wall_ms.unwrap_or_else(|| self.of(trouble));
        let finding = Finding { kind, severity, title, detail, since_wall_ms, node, lock: None };
        match (kind, statuses.iter().find(|status| Some(id_of(status)) == node)) {
            (Kind::NoLeader, _) => Finding { since_wall_ms: led_wall_ms, ..finding },
            (Kind::MemberDown, Some(status)) => absence(finding, status, statuses, roster),
            _ => finding,
        }
    }
}

/// Explains why a member is absent, and distinguishes a clean stop from a failure.
fn absence(finding: Finding, status: &MemberStatus, statuses: &[MemberStatus], roster: &Roster) -> Finding {
    let (id, member) = (id_of(status), status.member.clone().unwrap_or_default());
    let since_wall_ms = match roster.members.get(&id).and_then(|member| member.states.back().copied()) {
        Some((since_wall_ms, MemberState::Stopped)) => {
            let title = format!("Node {id} is stopped");
            let detail = "It was shut down cleanly. Start it again, or remove it from the cluster.".to_owned();
            return Finding { kind: Kind::MemberStopped, title, detail, since_wall_ms, ..finding };
        }
        Some((since_wall_ms, MemberState::Down)) => since_wall_ms,
        _ => finding.since_wall_ms,
    };
    let (address, error) = (member.peer_address, &status.error);
    let detail = if error.contains("connection refused") {
        format!("{address} refuses connections. Start its process, or read its log to see why it stopped.")
    } else {
        let cause = error.split_once(&format!("{address}: ")).map_or(error.as_str(), |(_, cause)| cause);
        format!("{address}: {cause}. Check its process, its log and the network.")
    };
    let reaches_it = |other: &&MemberStatus| other.member_ids.contains(&id) && !other.unreached.contains(&id);
    let is_persistent = statuses.iter().any(|other| other.unreached.contains(&id));
    let detail = match statuses.iter().find(reaches_it).filter(|_| is_persistent).map(id_of) {
        Some(other) => format!("{detail} Node {other} has reached it lately, so one link may be down."),
        None => detail,
    };
    let severity = if member.voter { Severity::Critical } else { Severity::Warning };
    Finding { severity, title: format!("Node {id} is down"), detail, since_wall_ms, ..finding }
}

pub fn long_wait(since_ms: u64, now_ms: u64) -> Option<Trouble> {
    let minutes = now_ms.saturating_sub(since_ms) / 60_000;
    let what = format!("A client has been waiting for a lock for {minutes} minutes");
    let advice = "See who has it under Locks. If its owner hangs, stop the owner; release the lock by force only if \
                  the owner's writes are fenced by the token.";
    (minutes * 60_000 >= LONG_WAIT_MS).then(|| Trouble::new(None, Kind::Queue, Severity::Notice, what, advice))
}

/// Finds troubles in the members' statuses.
pub fn troubles(leader: Option<u64>, statuses: &[MemberStatus]) -> Vec<Trouble> {
    let mut troubles = cluster_troubles::find(leader, statuses);
    let mut add = |node, kind, severity, what: String, advice: &str| {
        troubles.push(Trouble::new(node, kind, severity, what, advice));
    };
    let needs_rescue = rescue::advice(statuses).is_some();
    for status in statuses {
        let id = id_of(status);
        if needs_rescue && !status.waits_for.is_empty() && !alarms::is_quarantined(status) {
            let advice = "No leader can send it the data, so it won't take part in this cluster again.";
            add(Some(id), Kind::Recovering, Severity::Warning, format!("The disk of node {id} is empty"), advice);
        } else if !status.removed && !alarms::is_quarantined(status) {
            member_troubles(id, status, &mut |kind, severity, what, advice| {
                add(Some(id), kind, severity, what, advice)
            });
        }
    }
    let level = statuses.iter().map(|status| status.cluster_level).max().unwrap_or(0);
    let versions: Vec<_> =
        statuses.iter().filter(|status| status.reachable).map(|status| (&status.version, &status.commit)).collect();
    let is_mixed = versions.windows(2).any(|pair| pair[0] != pair[1]);
    if is_mixed || statuses.iter().all(|status| status.reachable && status.level > level) {
        add(
            None,
            Kind::Upgrade,
            Severity::Notice,
            "An upgrade is half done: members run different versions".to_owned(),
            "Upgrade the remaining members. New features work once all members have them.",
        );
    }
    troubles
}

fn member_troubles(id: u64, status: &MemberStatus, add: &mut impl FnMut(Kind, Severity, String, &str)) {
    if !status.reachable {
        let advice = "Is its process running, and can members reach its peer port? Its log says why it stopped. If it \
                      is gone for good, remove it (ringfence cluster remove), and add another.";
        return add(Kind::MemberDown, Severity::Warning, format!("Node {id} doesn't answer: {}", status.error), advice);
    }
    if !status.waits_for.is_empty() {
        let advice = "It rejoins by itself as soon as the members that it needs are reachable.";
        return add(
            Kind::Recovering,
            Severity::Warning,
            format!("Node {id} is recovering: {}", status.waits_for),
            advice,
        );
    }
    if status.disk_full {
        let advice = "It takes no writes and doesn't lead until there is space. Free some, or give it a larger disk.";
        add(Kind::Disk, Severity::Critical, format!("The disk of node {id} is full"), advice);
    } else if status.disk_free_bytes < DISK_FREE_BYTES {
        let free = status.disk_free_bytes >> 20;
        let advice = "Free some space before the member stops taking writes.";
        add(
            Kind::Disk,
            Severity::Warning,
            format!("The disk of node {id} is nearly full: {free} MiB are free"),
            advice,
        );
    }
    for (port, ends_wall_ms) in
        [("client", status.client_certificate_ends_wall_ms), ("peer", status.peer_certificate_ends_wall_ms)]
    {
        certificate_trouble(id, port, ends_wall_ms, add);
    }
    if status.disk_stalled {
        let advice = "It doesn't lead until that is over. Check the disk's health, and what else uses it.";
        add(Kind::Disk, Severity::Warning, format!("The disk of node {id} stalls"), advice);
    }
    let behind = status.committed_index.saturating_sub(status.applied_index);
    if !status.caught_up() || behind > LAG_ENTRIES {
        let advice = "It catches up by itself. Don't stop another member before it has.";
        add(Kind::Behind, Severity::Warning, format!("Node {id} is behind by {behind} log entries"), advice);
    }
    let most = status.state_bytes_max;
    if most > 0 && status.state_memory_bytes > most / 10 * 9 {
        let share = status.state_memory_bytes.saturating_mul(100) / most;
        let advice =
            "At the limit, new keys are refused. Delete what isn't needed, or raise state_bytes_max on all members.";
        add(Kind::Memory, Severity::Warning, format!("Node {id} uses {share} % of its memory limit for keys"), advice);
    }
}

/// Reports a certificate that has expired or soon will. `ends_wall_ms` is 0 for a port without TLS.
fn certificate_trouble(id: u64, port: &str, ends_wall_ms: u64, add: &mut impl FnMut(Kind, Severity, String, &str)) {
    let left_ms = ends_wall_ms.saturating_sub(wall_ms());
    let advice = "Replace the files of the certificate and its key. The member reloads them within seconds.";
    if ends_wall_ms > 0 && left_ms == 0 {
        let what = format!("The certificate of node {id}'s {port} port has expired: new connections are refused");
        add(Kind::Certificate, Severity::Critical, what, advice);
    } else if ends_wall_ms > 0 && left_ms < CERTIFICATE_NEAR_MS {
        let what = match left_ms / DAY_MS {
            0 => format!("The certificate of node {id}'s {port} port expires within a day"),
            1 => format!("The certificate of node {id}'s {port} port expires in 1 day"),
            days => format!("The certificate of node {id}'s {port} port expires in {days} days"),
        };
        add(Kind::Certificate, Severity::Warning, what, advice);
    }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1;

    use super::*;

    fn member(id: u64) -> MemberStatus {
        MemberStatus {
            member: Some(v1::Member { node_id: id, voter: true, ..v1::Member::default() }),
            reachable: true,
            caught_up: Some(true),
            disk_free_bytes: 1 << 40,
            version: "1".to_owned(),
            ..MemberStatus::default()
        }
    }

    fn found(leader: Option<u64>, statuses: &[MemberStatus]) -> Vec<(Severity, String)> {
        troubles(leader, statuses).into_iter().map(|trouble| (trouble.severity, trouble.what)).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_trouble() {
        assert_eq!(found(Some(1), &[member(1), member(2), member(3)]), []);
    }

    #[test]
    fn a_link_between_two_other_members_is_named() {
        let running = |id| MemberStatus { leader: 1, uptime_ms: 60_000, ..member(id) };
        let statuses = [running(1), MemberStatus { unreached: vec![3], ..running(2) }, running(3)];
        assert_eq!(found(Some(1), &statuses), [(Severity::Warning, "Node 2 can't reach node 3".to_owned())]);
    }

    #[test]
    fn an_alarm_has_its_member_its_start_and_its_message() {
        let alarm = v1::Alarm { kind: "quarantined".to_owned(), message: "move it".to_owned(), since_wall_ms: 7 };
        let quarantined = MemberStatus { alarms: vec![alarm], waits_for: "an operator".to_owned(), ..member(3) };
        let statuses = [MemberStatus { leader: 1, ..member(1) }, MemberStatus { leader: 1, ..member(2) }, quarantined];
        let [trouble] = &troubles(Some(1), &statuses)[..] else { panic!("{:?}", found(Some(1), &statuses)) };
        let Finding { severity, title, detail, since_wall_ms, node, .. } =
            Onsets::default().explain(trouble, &statuses, &Roster::default(), 0);
        assert_eq!((severity, title.as_str()), (Severity::Critical, "Node 3 is quarantined"));
        assert_eq!((detail.as_str(), since_wall_ms, node), ("move it", 7, Some(3)));
    }

    #[test]
    fn each_problem_is_named_with_its_severity() {
        let silent = MemberStatus { reachable: false, error: "no answer".to_owned(), ..member(2) };
        let full = MemberStatus { disk_full: true, ..member(3) };
        let newer = MemberStatus {
            version: "2".to_owned(),
            client_certificate_ends_wall_ms: 1,
            peer_certificate_ends_wall_ms: wall_ms() + 3 * DAY_MS + 1000,
            ..member(1)
        };
        let found = found(None, &[newer, silent, full]);
        let reported: Vec<_> = found.iter().map(|(severity, what)| (*severity, what.as_str())).collect();
        assert_eq!(
            reported,
            [
                (Severity::Critical, "Nobody leads: 2 of 3 voters answer"),
                (
                    Severity::Critical,
                    "The certificate of node 1's client port has expired: new connections are refused"
                ),
                (Severity::Warning, "The certificate of node 1's peer port expires in 3 days"),
                (Severity::Warning, "Node 2 doesn't answer: no answer"),
                (Severity::Critical, "The disk of node 3 is full"),
                (Severity::Notice, "An upgrade is half done: members run different versions"),
            ]
        );
    }
}
