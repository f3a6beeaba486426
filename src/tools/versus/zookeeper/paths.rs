//! The paths of the nodes that the workloads use.

use ringfence_bench::workload::PREFIX;

use crate::load::Load;

/// Returns the path of `below` under the prefix. The result begins with a slash, and doesn't end
/// with one.
pub fn path(below: &str) -> String {
    format!("/{PREFIX}{below}").trim_end_matches('/').to_owned()
}

/// The path of the key with this number.
pub fn key(load: &Load, number: u64) -> String {
    format!("/{}", load.key(number))
}
