//! The longer planted mistakes of several rooms. [`ringfence_probes::Bug`] describes each.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use ringfence_probes::plant;

use crate::{
    storage::backends::{Mark, Write},
    types::{LogEntry, Membership, Payload, StoredMembership},
};

/// Falsifies whether a reader follows the leader, or which members confirm its read.
pub fn miscount(follows: bool, mut confirming: BTreeSet<u64>, members: &StoredMembership) -> (bool, BTreeSet<u64>) {
    thread_local!(static EARLIER: Cell<BTreeSet<u64>> = const { Cell::new(BTreeSet::new()) });
    if plant!(ReadersVoteKept) {
        confirming.extend(EARLIER.take());
        EARLIER.set(confirming.clone());
    }
    plant!(AnyFollowerConfirms => confirming.extend(members.voter_ids()));
    (follows || plant!(ReadersVoteNotCompared), confirming)
}

/// For `VoterSwappedInOneStep`. openraft refuses to propose such a change, so the log replaces the
/// joint configuration by its goal.
pub fn without_joint(mut entry: LogEntry) -> LogEntry {
    if let Payload::Membership(joint) = &mut entry.payload {
        let goal = Vec::from_iter(joint.get_joint_config().last().cloned());
        let members: BTreeMap<_, _> = joint.nodes().map(|(id, addresses)| (*id, addresses.clone())).collect();
        *joint = Membership::new(goal, members).unwrap_or_else(|_| joint.clone());
    }
    entry
}

/// For `VoteBeforeSync`: whether the newest write is a vote.
pub fn is_vote(writes: &[Write]) -> bool {
    matches!(writes.last(), Some(Write::Mark { mark: Mark::Vote, .. }))
}
