//! The view of the cluster that `cluster status` and `cluster health` show, with its problems.

use std::{collections::BTreeSet, time::UNIX_EPOCH};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_client::ClusterStatus;
use ringfence_proto::{
    problems::{self, Found, Problem},
    v1::{Alarm, MemberStatus},
};

use crate::{
    cluster_status::has_majority,
    context::Context,
    output::{failure::Failure, ms, size, wall_time},
};

/// One member's view of the cluster.
pub struct Report {
    pub status: ClusterStatus,
    /// Each problem with its remedy, in one line.
    pub problems: Vec<String>,
    /// How many voters may still fail; `None` if too few work already.
    pub spare_voters: Option<usize>,
}

impl Report {
    /// Asks for the cluster's status. If the member that answers lacks a majority or a leader,
    /// prefers the view from another endpoint that has more. If the cluster is known to serve, the
    /// members' own addresses count as endpoints too.
    pub async fn ask(context: &Context, serves: bool) -> Result<Self, Failure> {
        let mut best = context.client.cluster().status_as_sent().await?;
        let rank = |status: &ClusterStatus| (has_majority(status), status.leader.is_some());
        let advertised = best.0.members.iter().filter(|_| serves).map(|it| it.member.client_address.clone());
        let endpoints: BTreeSet<_> = context.endpoints.0.iter().cloned().chain(advertised).collect();
        if rank(&best.0) != (true, true) && endpoints.len() > 1 {
            let clients = endpoints.into_iter().filter_map(|endpoint| context.impatient_at(endpoint));
            let mut views: FuturesUnordered<_> =
                clients.map(|client| async move { client.cluster().status_as_sent().await.ok() }).collect();
            while rank(&best.0) != (true, true)
                && let Some(view) = views.next().await
            {
                let is_better = |it: &ClusterStatus| it.cluster_id == best.0.cluster_id && rank(it) > rank(&best.0);
                best = view.filter(|view| is_better(&view.0)).unwrap_or(best);
            }
        }
        Ok(Self { problems: lines(&best.1), spare_voters: problems::spare_voters(&best.1), status: best.0 })
    }
}

fn lines(statuses: &[MemberStatus]) -> Vec<String> {
    let line = |(node, problem): Found| node.map_or_else(String::new, |id| format!("node {id}: ")) + &words(problem);
    let learner = |id| format!("node {id}: it is a learner, and doesn't vote. Run `ringfence cluster promote {id}`");
    let learners = problems::learners_to_promote(statuses).into_iter().map(learner);
    problems::find(statuses, UNIX_EPOCH.elapsed().map_or(0, ms)).into_iter().map(line).chain(learners).collect()
}

fn words(problem: Problem) -> String {
    match problem {
        Problem::Removed => "it was removed from the cluster: stop it".to_owned(),
        Problem::MajorityLost(advice) => advice,
        Problem::NoLeader { answering, voters } => format!("nobody leads: {answering} of {voters} voters answer"),
        Problem::Alone => "it reaches no other member. The others may still serve: ask one of them".to_owned(),
        Problem::CutOff { leader } => format!("it is cut off from the leader, node {leader}. Check the network"),
        Problem::Alarm(Alarm { kind, message, since_wall_ms }) => {
            format!("ALARM {kind}, since {}: {message}", wall_time(since_wall_ms))
        }
        Problem::Unreached { to, address } => {
            format!("it can't reach node {to} at {address}. Check routes and firewalls")
        }
        Problem::DropsLarge { to } => format!("only small messages reach node {to}. Lower the MTU, or let ICMP pass"),
        Problem::SlowLink { to } => {
            format!("node {to} answers slowly. Keep the election timeouts above that round trip")
        }
        Problem::Down(why) => {
            format!("{why}. Start it, or check the network to it. If it keeps stopping, its log says why")
        }
        Problem::DiskEmpty => "its disk is empty".to_owned(),
        Problem::Recovering(why) => format!("recovering: {why}"),
        Problem::DiskFull { free_bytes } => {
            format!("the disk is full ({} free): it takes no writes until there is room", size(free_bytes))
        }
        Problem::DiskNearlyFull { free_bytes } => format!("the disk has only {} free. Make room", size(free_bytes)),
        Problem::DiskStalls => "the disk stalls: the node won't lead until the disk recovers".to_owned(),
        Problem::SlowSyncs => "its syncs are slow. Give it a faster disk, or one of its own".to_owned(),
        Problem::Certificate { port, ends_wall_ms, left_ms } => {
            let what = match left_ms {
                0 => "expired: new connections are refused until it is renewed",
                _ => "expires soon: renew it, or its CA if that ends first",
            };
            format!("the certificate of its {port} port, valid until {}, {what}", wall_time(ends_wall_ms))
        }
        Problem::Behind { entries } => format!("it has yet to catch up, and is {entries} entries behind"),
        Problem::StateNearlyFull { percent, largest } => {
            let largest = largest.map(|largest| format!("{largest}. ")).unwrap_or_default();
            let fullness = if percent < 98 { "nearly full" } else { "full" };
            format!(
                "the state is {fullness}, at {percent} % of its memory limit. {largest}Delete keys, or raise state_bytes_max"
            )
        }
        Problem::UpgradeHalfDone => "an upgrade is half done: members run different versions".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::Member;

    use super::*;

    fn member(node_id: u64) -> MemberStatus {
        let member = Some(Member { node_id, voter: true, ..Member::default() });
        MemberStatus { member, reachable: true, leader: 1, disk_free_bytes: 1 << 40, ..MemberStatus::default() }
    }

    #[test]
    fn a_diverged_member_is_not_reported_as_recovering() {
        for (kind, waits_for) in [("quarantined", "an operator"), ("differs", "")] {
            let alarms = vec![Alarm { kind: kind.to_owned(), message: "move it".to_owned(), since_wall_ms: 0 }];
            let diverged =
                MemberStatus { alarms, waits_for: waits_for.to_owned(), caught_up: Some(false), ..member(3) };
            let [line] = &lines(&[diverged])[..] else { panic!("{kind} must be the only problem") };
            assert!(
                line.starts_with(&format!("node 3: ALARM {kind}, since ")) && line.ends_with(": move it"),
                "{line}"
            );
        }
    }

    #[test]
    fn members_that_answer_are_compared_by_version_and_commit() {
        let of =
            |version: &str, commit: &str| MemberStatus { version: version.into(), commit: commit.into(), ..member(1) };
        let differs = |other| lines(&[of("0.2.0", "abc"), other]).concat().contains("half done");
        assert!(differs(of("0.1.0", "abc")) && differs(of("0.2.0", "def")));
        assert!(!differs(of("0.2.0", "abc")) && !differs(MemberStatus::default()));
    }

    #[test]
    fn a_full_state_is_a_problem() {
        let full = MemberStatus { state_memory_bytes: 99, state_bytes_max: 100, ..member(1) };
        assert!(lines(&[full]).concat().starts_with("node 1: the state is full"));
    }
}
