//! The simulation's log entry type. It behaves like openraft's, except for one planted bug that can
//! be switched on: voter changes skip the joint configuration and take effect in one step.

use std::fmt;

use openraft::entry::{RaftEntry, RaftPayload};
use ringfence_probes::{Bug, on};

use super::payload::{Addresses, Proposal};

// These aliases can't be imported from `types`, because that would be circular: the aliases there
// derive from the type configuration, which names this entry type.
type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
type LogId = openraft::LogId<LeaderId>;
type Membership = openraft::Membership<u64, Addresses>;
type Payload = openraft::EntryPayload<Proposal, Membership>;

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub log_id: LogId,
    pub payload: Payload,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.log_id, self.payload)
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = LeaderId;
    type Payload = Payload;

    fn new(log_id: LogId, payload: Payload) -> Self {
        let payload = match payload {
            Payload::Membership(joint) if on(Bug::VoterSwappedInOneStep) => Payload::Membership(goal(&joint)),
            payload => payload,
        };
        Self { log_id, payload }
    }

    fn log_id_parts(&self) -> (&LeaderId, u64) {
        (&self.log_id.leader_id, self.log_id.index)
    }

    fn get_membership(&self) -> Option<Membership> {
        self.payload.get_membership()
    }
}

/// Returns the target configuration of a joint membership.
fn goal(joint: &Membership) -> Membership {
    let last: Vec<_> = joint.get_joint_config().last().cloned().into_iter().collect();
    let members =
        joint.nodes().map(|(id, addresses)| (*id, addresses.clone())).collect::<std::collections::BTreeMap<_, _>>();
    Membership::new(last, members).unwrap_or_else(|_| joint.clone())
}
