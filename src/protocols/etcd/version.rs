//! The versions that this member reports to etcd's clients.

/// The etcd version whose API this crate implements. Clients use it to decide which features to
/// enable.
pub const VERSION: &str = "3.6.8";
/// The cluster version, which in etcd is the lowest version of any member.
pub const CLUSTER_VERSION: &str = "3.6.0";
