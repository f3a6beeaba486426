//! Facts about a cluster's status that both `cluster status` and error messages report.

use ringfence_client::ClusterStatus;

/// Formats how many members are reachable.
pub fn reachable(status: &ClusterStatus) -> String {
    let reachable = status.members.iter().filter(|member| member.reachable).count();
    format!("{reachable} of {} members reachable", status.members.len())
}

/// Whether the cluster has removed the member that answered.
pub fn was_removed(status: &ClusterStatus) -> bool {
    status.members.iter().any(|member| member.removed && member.member.id == status.answered_by)
}

/// Whether most voters are reachable.
pub fn has_majority(status: &ClusterStatus) -> bool {
    let voters = status.members.iter().filter(|member| member.member.voter);
    let (reachable, missing): (Vec<_>, Vec<_>) = voters.partition(|member| member.reachable);
    reachable.len() > missing.len()
}
