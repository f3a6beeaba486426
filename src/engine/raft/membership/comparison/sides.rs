//! Tells from the members' logs who shares the leader's history. This works where hashes don't: the
//! differing entries may leave the state unchanged, or the members may have dropped the old hashes.

use std::collections::BTreeSet;

use ringfence_proto::peer as pb;

use crate::{codec, types::LeaderId};

/// Sorts the other members by what they report about their logs.
#[derive(Default)]
pub struct Sides {
    /// The members that have committed an entry of the leader. The leader's own commit doesn't
    /// prove that a majority still has its entries, because a disk may have been rolled back since.
    pub with_leader: BTreeSet<u64>,
    /// The members that refuse this member's entries.
    pub refusing: BTreeSet<u64>,
}

impl Sides {
    pub fn note(&mut self, member: u64, answer: &pb::CompareResponse, leader: LeaderId) {
        // A member that doesn't name its committed entry counts for neither side.
        if answer.committed.as_ref().is_some_and(|id| codec::log_id_from(id).leader_id == leader) {
            self.with_leader.insert(member);
        }
        if answer.refuses_sender {
            self.refusing.insert(member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    #[test]
    fn only_a_commit_of_the_leaders_own_entry_puts_a_member_on_its_side() {
        let (leader, rival) = (LeaderId { term: 3, node_id: 3 }, LeaderId { term: 3, node_id: 2 });
        let answer = |leader_id, refuses_sender| {
            let committed = Some(codec::log_id_to(&LogId { leader_id, index: 9 }));
            pb::CompareResponse { committed, refuses_sender, ..Default::default() }
        };
        let mut sides = Sides::default();
        sides.note(1, &answer(rival, false), leader);
        sides.note(2, &answer(rival, true), leader);
        sides.note(4, &answer(leader, false), leader);
        sides.note(5, &pb::CompareResponse::default(), leader);
        assert_eq!((sides.with_leader, sides.refusing), ([4].into(), [2].into()));
    }
}
