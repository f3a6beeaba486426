//! Moves leadership away from a leader that its followers can't call.
//!
//! Raft needs only the leader's connections to its followers, but followers open their own
//! connections to forward writes and reads. If a firewall blocks that direction, raft sees no
//! problem, yet the followers can't serve clients.

use std::{sync::Arc, time::Duration};

use ringfence_consensus::{Admin, Membership};
use ringfence_proto::v1::MemberStatus;
use tokio::time::Instant;

use super::status::id_of;

/// How long another voter must appear to be the better leader before leadership is transferred. It
/// spans two polls of the members.
const CONFIRM_AFTER: Duration = Duration::from_millis(1500);

/// Decides from successive polls of the members whether to transfer leadership.
#[derive(Default)]
pub(crate) struct Handover {
    /// The current term, the id of the better leader, and the time of the first poll that found it.
    candidate: Option<(u64, u64, Instant)>,
}

impl Handover {
    /// Starts a leadership transfer if this member leads, and another voter could serve more
    /// members.
    pub fn review(&mut self, node: &Arc<dyn Membership>, statuses: &[MemberStatus]) {
        let (seen, before) = (node.leadership(), self.candidate.take());
        let Some(id) = seen.leader.filter(|_| seen.is_me).and_then(|own| better_leader(own, statuses)) else { return };
        let same = before.filter(|(term, candidate, _)| (*term, *candidate) == (seen.term, id));
        let since = same.map_or_else(Instant::now, |(.., since)| since);
        if since.elapsed() < CONFIRM_AFTER {
            self.candidate = Some((seen.term, id, since));
            return;
        }
        tracing::warn!(to = id, "followers can't connect to this leader's peer port: it hands leadership over");
        let node = node.clone();
        ringfence_replica::spawn(async move {
            if let Err(error) = node.admin(Admin::TransferLeader { id }).await {
                tracing::warn!(%error, "leadership isn't handed over");
            }
        });
    }
}

/// Returns the voter with working two-way connections to the most members. That voter must reach a
/// majority of the voters, and more members than the current leader does. A tie isn't enough,
/// because leadership would then move back and forth forever.
fn better_leader(leader: u64, statuses: &[MemberStatus]) -> Option<u64> {
    let is_voter = |status: &&MemberStatus| status.member.as_ref().is_some_and(|member| member.voter);
    let working = || statuses.iter().filter(|status| status.reachable && status.waits_for.is_empty());
    let served_by = |one: &MemberStatus| -> Vec<&MemberStatus> {
        let is_linked =
            |other: &&MemberStatus| !one.unreached.contains(&id_of(other)) && !other.unreached.contains(&id_of(one));
        working().filter(is_linked).collect()
    };
    let own = working().find(|status| id_of(status) == leader)?;
    // Ignore the leader's own `unreached` list, which may be outdated: all the members counted here
    // have just answered the leader's poll.
    let served_now = working().filter(|other| !other.unreached.contains(&id_of(own))).count();
    let voters = statuses.iter().filter(is_voter).count();
    let able = working().filter(is_voter).filter(|status| !status.disk_full && !status.disk_stalled);
    able.map(|status| (served_by(status), id_of(status)))
        .filter(|(served, _)| served.len() > served_now && served.iter().copied().filter(is_voter).count() > voters / 2)
        .max_by_key(|(served, id)| (served.len(), *id))
        .map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::Member;

    use super::*;

    /// Builds the statuses of voters 1, 2, …, each with the members that it can't reach.
    fn voters(unreached: &[&[u64]]) -> Vec<MemberStatus> {
        let status = |(node_id, unreached): (u64, &&[u64])| MemberStatus {
            member: Some(Member { node_id, voter: true, ..Member::default() }),
            reachable: true,
            unreached: unreached.to_vec(),
            ..MemberStatus::default()
        };
        (1..).zip(unreached).map(status).collect()
    }

    #[test]
    fn leadership_moves_only_to_a_voter_that_serves_more_members() {
        assert_eq!(better_leader(1, &voters(&[&[], &[], &[]])), None);
        assert_eq!(better_leader(1, &voters(&[&[], &[1], &[1]])), Some(3));
        assert_eq!(better_leader(3, &voters(&[&[], &[1], &[1]])), None, "and it stays there");
        assert_eq!(better_leader(1, &voters(&[&[], &[], &[1]])), Some(2));
        assert_eq!(better_leader(1, &voters(&[&[], &[3], &[2]])), None, "followers needn't reach each other");
        assert_eq!(better_leader(1, &voters(&[&[], &[1]])), None, "the other voter would have no majority");
        let mut full = voters(&[&[], &[], &[1]]);
        full[1].disk_full = true;
        assert_eq!(better_leader(1, &full), None);
    }
}
