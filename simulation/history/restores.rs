//! The locks and sessions in a backup, and those in the cluster restored from that backup, for
//! comparison.

use std::collections::{BTreeMap, BTreeSet};

use super::Time;

/// The tokens of all claims in a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    pub owners: BTreeSet<u64>,
    pub waiters: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restore {
    pub at: Time,
    pub revision: u64,
    /// The number of revisions that the operator asked to skip.
    pub jump: u64,
    /// The claims in the backup.
    pub saved: Tokens,
    /// The claims in the restored cluster.
    pub restored: Tokens,
    /// The token of the first new claim.
    pub first_token: u64,
    /// The TTL of each session in the backup, except for sessions that are attached to a
    /// connection.
    pub ttls_ms: BTreeMap<u64, u64>,
    /// The remaining time of each session in the restored cluster.
    pub lives_ms: BTreeMap<u64, u64>,
}
