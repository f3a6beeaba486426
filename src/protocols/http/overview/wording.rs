//! Gives each of the cluster's [problems](ringfence_proto::problems) its title, severity and
//! advice.

use ringfence_consensus::{AlarmKind, REMOVED};
use ringfence_proto::{
    problems::{Found, Problem},
    v1::Alarm,
};
use ringfence_service::alarms;

use super::trouble::{
    Kind,
    Severity::{Critical, Notice, Warning},
    Trouble,
};

pub const DAY_MS: u64 = 24 * 3600 * 1000;

/// Puts a problem into the page's words.
pub fn trouble((node, problem): Found) -> Trouble {
    let id = node.unwrap_or(0);
    let advice = advice(&problem);
    let (kind, severity, what) = match problem {
        Problem::Alarm(raised) => return alarm(id, &raised),
        Problem::Removed => (Kind::Removed, Critical, format!("Node {id} was removed from the cluster")),
        Problem::MajorityLost(_) => (Kind::MajorityLost, Critical, "Most members have lost their data".to_owned()),
        Problem::NoLeader { answering, voters } => {
            (Kind::NoLeader, Critical, format!("Nobody leads: {answering} of {voters} voters answer"))
        }
        Problem::Alone => (Kind::CutOff, Critical, format!("Node {id} reaches no other member")),
        Problem::CutOff { leader } => {
            (Kind::CutOff, Critical, format!("Node {id} is cut off from the leader, node {leader}"))
        }
        Problem::Unreached { to, .. } => (Kind::Link, Warning, format!("Node {id} can't reach node {to}")),
        Problem::DropsLarge { to } => {
            (Kind::Link, Warning, format!("Large messages from node {id} don't reach node {to}"))
        }
        Problem::SlowLink { to } => (Kind::Link, Notice, format!("Node {to} answers node {id} slowly")),
        Problem::Down(why) => (Kind::MemberDown, Warning, format!("Node {id} doesn't answer: {why}")),
        Problem::DiskEmpty => (Kind::Recovering, Warning, format!("The disk of node {id} is empty")),
        Problem::Recovering(why) => (Kind::Recovering, Warning, format!("Node {id} is recovering: {why}")),
        Problem::DiskFull { .. } => (Kind::Disk, Critical, format!("The disk of node {id} is full")),
        Problem::DiskNearlyFull { free_bytes } => {
            (Kind::Disk, Warning, format!("The disk of node {id} is nearly full: {} MiB are free", free_bytes >> 20))
        }
        Problem::DiskStalls => (Kind::Disk, Warning, format!("The disk of node {id} stalls")),
        Problem::SlowSyncs => (Kind::Disk, Notice, format!("The syncs of node {id} are slow")),
        Problem::Certificate { port, left_ms, .. } => {
            let (severity, ends) = match left_ms / DAY_MS {
                _ if left_ms == 0 => (Critical, "has expired: new connections are refused".to_owned()),
                0 => (Warning, "expires within a day".to_owned()),
                1 => (Warning, "expires in 1 day".to_owned()),
                days => (Warning, format!("expires in {days} days")),
            };
            (Kind::Certificate, severity, format!("The certificate of node {id}'s {port} port {ends}"))
        }
        Problem::Behind { entries } => (Kind::Behind, Warning, format!("Node {id} is behind by {entries} log entries")),
        Problem::StateNearlyFull { percent, .. } => {
            (Kind::Memory, Warning, format!("Node {id} uses {percent} % of its memory limit for keys"))
        }
        Problem::UpgradeHalfDone => {
            (Kind::Upgrade, Notice, "An upgrade is half done: members run different versions".to_owned())
        }
    };
    Trouble::new(node, kind, severity, what, &advice)
}

/// Describes a learner that should be a voter.
pub fn learner(id: u64) -> Trouble {
    let advice = format!("The cluster survives fewer failures than it could. Run `ringfence cluster promote {id}`.");
    Trouble::new(Some(id), Kind::Learner, Warning, format!("Node {id} is a learner, and doesn't vote"), &advice)
}

fn advice(problem: &Problem) -> String {
    match problem {
        Problem::Alarm(Alarm { message: advice, .. }) | Problem::MajorityLost(advice) => advice,
        Problem::Removed => return format!("It says: {REMOVED}."),
        Problem::NoLeader { .. } => {
            "Writes and fresh reads fail. A majority must run and reach each other: start those that are down, and \
             look at the network between them. If their disks are gone for good, save a survivor's data with \
             `ringfence backup --stale`, and make a new cluster with `ringfenced restore`."
        }
        Problem::Alone => {
            "It refuses writes and fresh reads. The others may still serve: open the page of one of them. Check the \
             network between them and this member."
        }
        Problem::CutOff { .. } => {
            "It refuses writes and fresh reads, so clients use the other members. Check the network between it and \
             the leader, in both directions."
        }
        Problem::Unreached { address, .. } => {
            return format!(
                "Both run, but connections to {address} fail. Check the network and the firewalls between them: the \
                 cluster survives fewer failures meanwhile."
            );
        }
        Problem::DropsLarge { .. } => {
            "Small ones do, so the MTU is probably too high for a tunnel between them. Lower it, or let ICMP pass. \
             Until then, large writes can fail and cause elections."
        }
        Problem::SlowLink { .. } => "Keep the election timeouts above that round trip.",
        Problem::Down(_) => {
            "Is its process running, and can members reach its peer port? Its log says why it stopped. If it is gone \
             for good, remove it with `ringfence cluster remove`, and add another."
        }
        Problem::DiskEmpty => "No leader can send it the data, so it won't take part in this cluster again.",
        Problem::Recovering(_) => "It rejoins by itself as soon as the members that it needs are reachable.",
        Problem::DiskFull { .. } => {
            "It takes no writes and doesn't lead until there is space. Free some, or give it a larger disk."
        }
        Problem::DiskNearlyFull { .. } => "Free some space before the member stops taking writes.",
        Problem::DiskStalls => "It doesn't lead until that is over. Check the disk's health, and what else uses it.",
        Problem::SlowSyncs => "Give it a faster disk, or one of its own.",
        Problem::Certificate { .. } => {
            "Replace the files of the certificate and its key, or of its CA if that ends first. The member reloads \
             them within seconds."
        }
        Problem::Behind { .. } => "It catches up by itself. Don't stop another member before it has.",
        Problem::StateNearlyFull { .. } => {
            "At the limit, new keys are refused. Delete what isn't needed, or raise state_bytes_max on all members."
        }
        Problem::UpgradeHalfDone => "Upgrade the remaining members. New features work once all members have them.",
    }
    .to_owned()
}

fn alarm(id: u64, alarm: &Alarm) -> Trouble {
    let (severity, what) = match alarms::kind(alarm) {
        Some(AlarmKind::Quarantined) => (Critical, format!("Node {id} is quarantined")),
        Some(AlarmKind::Differs) => (Critical, format!("The state of node {id} differs from the leader's")),
        Some(AlarmKind::NothingCommits) => (Critical, format!("Node {id} commits nothing")),
        Some(AlarmKind::LogReverted) => (Critical, format!("Node {id} saw a member's log go back")),
        Some(AlarmKind::Damaged) => (Critical, format!("Node {id} has damaged files")),
        Some(AlarmKind::Repaired) => (Warning, format!("Node {id} has repaired damaged files")),
        Some(AlarmKind::OtherInstance) => (Warning, format!("Node {id} met another cluster of the same name")),
        Some(AlarmKind::UnsafeFounding) => (Warning, format!("Node {id} could found a second cluster")),
        Some(AlarmKind::ClockSkew) => (Warning, format!("The clock of node {id} differs from the others'")),
        Some(AlarmKind::Restored) => (Warning, format!("Node {id} grants no locks yet after a restore")),
        None => (Critical, format!("Node {id} raises an alarm: {}", alarm.kind)),
    };
    let mut trouble = Trouble::new(Some(id), Kind::Alarm, severity, what, &alarm.message);
    trouble.since_wall_ms = Some(alarm.since_wall_ms);
    trouble
}
