//! Finds the problems between members: leadership, broken links, and alarms.

use ringfence_consensus::{AlarmKind, REMOVED};
use ringfence_proto::v1::{Alarm, MemberStatus};
use ringfence_service::{account::id_of, alarms, rescue};

use super::trouble::{Kind, Severity, Trouble};

/// For this long after a member starts, the other members may not have noticed that it is back.
const JUST_STARTED_MS: u64 = 5000;

/// Finds the problems between members. `leader` is the leader that the answering member knows.
pub fn find(leader: Option<u64>, statuses: &[MemberStatus]) -> Vec<Trouble> {
    let alarms = statuses.iter().flat_map(|status| status.alarms.iter().map(|it| alarm(id_of(status), it)));
    leadership(leader, statuses)
        .into_iter()
        .chain(alarms)
        .chain(links(statuses))
        .chain(statuses.iter().flat_map(large_messages))
        .collect()
}

fn leadership(leader: Option<u64>, statuses: &[MemberStatus]) -> Vec<Trouble> {
    let critical = |node, kind, what, advice: &str| Trouble::new(node, kind, Severity::Critical, what, advice);
    if let Some(id) = statuses.iter().find(|status| status.removed).map(id_of) {
        let what = format!("Node {id} was removed from the cluster");
        return vec![critical(Some(id), Kind::Removed, what, &format!("It says: {REMOVED}."))];
    }
    if let Some(advice) = rescue::advice(statuses) {
        return vec![critical(None, Kind::MajorityLost, "Most members have lost their data".to_owned(), &advice)];
    }
    if let Some(leading) = statuses.iter().map(|status| status.leader).find(|leader| *leader != 0) {
        let advice = "It refuses writes and fresh reads, so clients use the other members. Check the network \
                      between it and the leader, in both directions.";
        let cut_off = statuses.iter().filter(|it| it.leader == 0 && it.caught_up() && it.waits_for.is_empty());
        let trouble = |id| {
            let what = format!("Node {id} is cut off from the leader, node {leading}");
            critical(Some(id), Kind::CutOff, what, advice)
        };
        return cut_off.map(id_of).map(trouble).collect();
    }
    if leader.is_some() {
        return Vec::new();
    }
    let voters = statuses.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter));
    let (all, there) = (voters.clone().count(), voters.filter(|status| status.reachable).count());
    let advice = "Writes and fresh reads fail. A majority must run and reach each other: start those that are down, \
                  and look at the network between them. If their disks are gone for good, save a survivor's data \
                  with `ringfence backup --stale`, and make a new cluster with `ringfenced restore`.";
    vec![critical(None, Kind::NoLeader, format!("Nobody leads: {there} of {all} voters answer"), advice)]
}

fn alarm(id: u64, alarm: &Alarm) -> Trouble {
    let (severity, what) = match alarms::kind(alarm) {
        Some(AlarmKind::Quarantined) => (Severity::Critical, format!("Node {id} is quarantined")),
        Some(AlarmKind::Differs) => (Severity::Critical, format!("The state of node {id} differs from the leader's")),
        Some(AlarmKind::NothingCommits) => (Severity::Critical, format!("Node {id} commits nothing")),
        Some(AlarmKind::LogReverted) => (Severity::Critical, format!("Node {id} saw a member's log go back")),
        Some(AlarmKind::OtherInstance) => {
            (Severity::Warning, format!("Node {id} met another cluster of the same name"))
        }
        Some(AlarmKind::UnsafeFounding) => (Severity::Warning, format!("Node {id} could found a second cluster")),
        None => (Severity::Critical, format!("Node {id} raises an alarm: {}", alarm.kind)),
    };
    let mut trouble = Trouble::new(Some(id), Kind::Alarm, severity, what, &alarm.message);
    trouble.since_wall_ms = Some(alarm.since_wall_ms);
    trouble
}

/// Finds the running members that other members can't call.
fn links(statuses: &[MemberStatus]) -> impl Iterator<Item = Trouble> {
    let running = statuses.iter().filter(|status| status.reachable && status.uptime_ms >= JUST_STARTED_MS);
    running.flat_map(move |to| {
        let address = to.member.as_ref().map_or("", |member| &member.peer_address);
        statuses.iter().filter(move |from| from.unreached.contains(&id_of(to))).map(move |from| {
            let what = format!("Node {} can't reach node {}", id_of(from), id_of(to));
            let advice = format!(
                "Both run, but connections to {address} fail. Check the network and the firewalls between them: the \
                 cluster survives fewer failures meanwhile."
            );
            Trouble::new(Some(id_of(from)), Kind::Link, Severity::Warning, what, &advice)
        })
    })
}

fn large_messages(from: &MemberStatus) -> impl Iterator<Item = Trouble> {
    from.links.iter().filter(|link| link.drops_large).map(move |link| {
        let what = format!("Large messages from node {} don't reach node {}", id_of(from), link.to);
        let advice = "Small ones do, so the MTU is probably too high for a tunnel between them. Lower it, or let \
                      ICMP pass. Until then, large writes can fail and cause elections.";
        Trouble::new(Some(id_of(from)), Kind::Link, Severity::Warning, what, advice)
    })
}
