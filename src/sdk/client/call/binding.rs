//! Which cluster a client belongs to.
//!
//! Two clusters can answer at a client's addresses: a member that lost its disk may start a second
//! cluster, and a restore creates a new cluster. A client binds to the first cluster that answers
//! and has had a leader. From then on, the client skips members of other clusters. `discovery`
//! decides when the client moves to another cluster, and `rollback` notices a cluster that went
//! back under the same identity.

use ringfence_proto::v1;

/// Identifies a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Identity {
    /// A hash of the cluster's name.
    name: u64,
    /// The cluster's instance id. Members of old releases send 0, and so do members that haven't
    /// yet applied the log entry with the id.
    instance: u64,
}

impl Identity {
    fn of(header: &v1::ResponseHeader) -> Self {
        Self { name: header.cluster_id, instance: header.instance_id }
    }
}

/// The cluster that a response comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The client's cluster.
    Own,
    /// Unknown, because the member sent no instance id. For example, it may have an empty disk and
    /// be waiting to join.
    Unproven,
    /// Another cluster of the same name.
    OtherInstance,
    /// A cluster of another name.
    OtherName,
}

impl Origin {
    pub(crate) fn is_foreign(self) -> bool {
        matches!(self, Self::OtherInstance | Self::OtherName)
    }
}

/// The cluster that the client is bound to.
#[derive(Debug, Default)]
pub(super) struct Binding {
    own: Option<Identity>,
    /// How often the client has moved to another cluster.
    pub(super) moves: u64,
    /// The highest revision that the cluster has shown since the last move.
    revision: u64,
    /// Whether a caller has got an answer. The client's own probes don't count.
    is_used: bool,
    /// Whether the cluster has named a leader, or has taken a write.
    pub(super) had_leader: bool,
    /// The feature level in the last member list, or 0.
    pub(super) level: u32,
}

/// The client's knowledge of its cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Known {
    own: Option<Identity>,
    moves: u64,
    /// Every linearizable read that begins later shows at least this revision.
    pub(crate) revision: u64,
}

impl Binding {
    /// Determines which cluster an answer comes from. The client binds to the first cluster that
    /// answers and has had a leader.
    pub(super) fn origin(&mut self, header: Option<&v1::ResponseHeader>) -> Origin {
        let Some(header) = header.filter(|header| header.cluster_id != 0) else { return Origin::Unproven };
        let seen = Identity::of(header);
        if self.own.is_none() && (seen.instance != 0 || header.term != 0) {
            self.own = Some(seen);
        }
        match &mut self.own {
            None => Origin::Unproven,
            Some(own) if own.name != seen.name => Origin::OtherName,
            // Adopt the instance id if none is known yet: a cluster that is upgraded from an old
            // release gets its id while clients are already bound to it.
            Some(own) if own.instance == 0 || own.instance == seen.instance => {
                own.instance = seen.instance;
                Origin::Own
            }
            Some(_) if seen.instance == 0 => Origin::Unproven,
            Some(_) => Origin::OtherInstance,
        }
    }

    pub(super) fn instance(&self) -> Option<u64> {
        self.own.map(|own| own.instance).filter(|instance| *instance != 0)
    }

    pub(super) fn is_bound(&self) -> bool {
        self.own.is_some()
    }

    /// Whether the client stays with its cluster while that has no leader. Until then, it may only
    /// have met a leftover member of a cluster that was replaced.
    pub(super) fn is_settled(&self) -> bool {
        self.is_used && self.had_leader
    }

    pub(super) fn known(&self) -> Known {
        Known { own: self.own, moves: self.moves, revision: self.revision }
    }

    /// Records an answer that a caller gets, and returns its origin.
    pub(super) fn deliver(&mut self, header: &v1::ResponseHeader) -> Origin {
        let origin = self.origin(Some(header));
        if origin == Origin::Own {
            (self.revision, self.is_used) = (self.revision.max(header.revision), true);
        }
        origin
    }

    /// Binds to the header's cluster. Returns false if the binding has changed since `known`.
    pub(super) fn move_to(&mut self, header: &v1::ResponseHeader, known: Known) -> bool {
        if (self.own, self.moves) != (known.own, known.moves) {
            return false;
        }
        (self.own, self.revision, self.level) = (Some(Identity::of(header)), 0, 0);
        self.moves += u64::from(self.is_used);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_cluster_that_has_had_a_leader_binds_the_client() {
        let mut binding = Binding::default();
        let mut origin = |cluster_id, instance_id, term| {
            binding.origin(Some(&v1::ResponseHeader { cluster_id, instance_id, term, ..Default::default() }))
        };
        assert_eq!(origin(2, 0, 0), Origin::Unproven, "an empty member that waits");
        assert_eq!(origin(1, 0, 3), Origin::Own, "an old member");
        assert_eq!(origin(1, 7, 3), Origin::Own, "after the upgrade");
        assert_eq!(origin(1, 0, 3), Origin::Unproven);
        assert_eq!(origin(1, 8, 9), Origin::OtherInstance);
        assert_eq!(origin(2, 0, 0), Origin::OtherName);
        assert_eq!(origin(1, 7, 4), Origin::Own);
    }
}
