//! Finds the cluster's problems in the members' statuses, and remembers when each began.

use std::collections::BTreeMap;

use ringfence_proto::{problems, v1::MemberStatus};
use ringfence_service::{
    proposer::wall_ms,
    status::id_of,
    timeline::{MemberState, Roster},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    trouble::{Kind, Severity, Trouble},
    wording,
};
use crate::browse::lock::LockRow;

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
pub fn troubles(statuses: &[MemberStatus]) -> Vec<Trouble> {
    let learners = problems::learners_to_promote(statuses).into_iter().map(wording::learner);
    problems::find(statuses, wall_ms()).into_iter().map(wording::trouble).chain(learners).collect()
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

    fn found(statuses: &[MemberStatus]) -> Vec<(Severity, String)> {
        troubles(statuses).into_iter().map(|trouble| (trouble.severity, trouble.what)).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_trouble() {
        assert_eq!(found(&[1, 2, 3].map(|id| MemberStatus { leader: 1, ..member(id) })), []);
    }

    #[test]
    fn only_working_voters_are_spare_and_a_forgotten_learner_is_named() {
        let voter = |id| MemberStatus { leader: 1, ..member(id) };
        let learner = MemberStatus { member: Some(v1::Member { node_id: 4, ..v1::Member::default() }), ..voter(4) };
        let forgotten = [voter(1), voter(2), learner.clone()];
        assert_eq!(found(&forgotten), [(Severity::Warning, "Node 4 is a learner, and doesn't vote".to_owned())]);
        assert_eq!(problems::spare_voters(&forgotten), Some(0));
        let intended = [voter(1), voter(2), voter(3), learner];
        assert_eq!((found(&intended), problems::spare_voters(&intended)), (vec![], Some(1)));
        let empty = |id| MemberStatus { waits_for: "its disk is empty".to_owned(), ..member(id) };
        assert_eq!(problems::spare_voters(&[voter(1), voter(2), empty(3)]), Some(0));
        assert_eq!(problems::spare_voters(&[voter(1), empty(2), empty(3)]), None);
    }

    #[test]
    fn a_link_between_two_other_members_is_named() {
        let running = |id| MemberStatus { leader: 1, uptime_ms: 60_000, ..member(id) };
        let statuses = [running(1), MemberStatus { unreached: vec![3], ..running(2) }, running(3)];
        assert_eq!(found(&statuses), [(Severity::Warning, "Node 2 can't reach node 3".to_owned())]);
    }

    #[test]
    fn a_lone_member_says_that_nobody_leads_only_if_the_others_are_down() {
        let first = |error: &str| {
            let other = |id| MemberStatus { reachable: false, error: error.to_owned(), ..member(id) };
            found(&[other(1), other(2), member(3)]).remove(0).1
        };
        assert_eq!(first("no answer in time"), "Node 3 reaches no other member");
        assert_eq!(first("nobody listens there (connection refused)"), "Nobody leads: 1 of 3 voters answer");
    }

    #[test]
    fn only_a_cluster_that_lost_its_majority_needs_a_rescue() {
        // Each voter has a last log index, or an empty disk.
        let advised = |logs: &[Option<u64>]| {
            let status = |(id, log): (u64, &Option<u64>)| MemberStatus {
                last_log_index: log.unwrap_or(0),
                waits_for: if log.is_some() { "" } else { "its disk is empty" }.to_owned(),
                ..member(id)
            };
            problems::rescue(&(1..).zip(logs).map(status).collect::<Vec<_>>())
        };
        assert!(advised(&[None, Some(7), None]).is_some_and(|advice| advice.contains("Node 2 has data")));
        assert!(advised(&[Some(7), None, Some(9), None]).is_some_and(|advice| advice.contains("Node 3 has data")));
        assert_eq!(advised(&[None, Some(7), Some(7)]), None);
        assert_eq!(advised(&[None, Some(0), None]), None, "it is being founded");
    }

    #[test]
    fn an_alarm_has_its_member_its_start_and_its_message() {
        let alarm = v1::Alarm { kind: "quarantined".to_owned(), message: "move it".to_owned(), since_wall_ms: 7 };
        let quarantined = MemberStatus { alarms: vec![alarm], waits_for: "an operator".to_owned(), ..member(3) };
        let statuses = [MemberStatus { leader: 1, ..member(1) }, MemberStatus { leader: 1, ..member(2) }, quarantined];
        let [trouble] = &troubles(&statuses)[..] else { panic!("{:?}", found(&statuses)) };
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
            peer_certificate_ends_wall_ms: wall_ms() + 3 * wording::DAY_MS + 1000,
            ..member(1)
        };
        let found = found(&[newer, silent, full]);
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
