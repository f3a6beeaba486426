//! Coverage marks for ZooKeeper clients. Each mark names a rare situation that a large run of seeds
//! must reach at least once.

pub(super) const REPLIED: &str = "ZooKeeper request was answered";
pub(super) const EVENT: &str = "ZooKeeper watch fired";
pub(super) const MISSED_EVENT: &str = "setWatches reported a missed change";
pub(super) const MISSED_EPHEMERAL: &str = "setWatches reported that ephemeral children came or went";
pub(super) const MOVED: &str = "ZooKeeper session continued on a new connection";
pub(super) const UNANSWERED: &str = "ZooKeeper connection ended with writes in flight";
pub(super) const EXPIRED: &str = "ZooKeeper client learned that its session had expired";
pub(super) const OWNED: &str = "ZooKeeper lock recipe got an owner";

pub const ALL: &[&str] = &[REPLIED, EVENT, MISSED_EVENT, MISSED_EPHEMERAL, MOVED, UNANSWERED, EXPIRED, OWNED];
