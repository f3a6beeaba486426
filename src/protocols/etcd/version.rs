//! The versions that this member reports to etcd's clients.

/// The etcd version whose API this implements. Clients enable features by it.
pub const VERSION: &str = "3.6.8";
/// The cluster version, which in etcd is the lowest version of any member.
pub const CLUSTER_VERSION: &str = "3.6.0";
