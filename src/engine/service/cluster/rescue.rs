//! Recognises a cluster that can't recover by itself, and names the ways to rescue its data.

use ringfence_proto::v1::MemberStatus;

use super::status::id_of;

/// Returns advice if so many voters have lost their data that the others don't form a majority.
/// Only a leader can readmit the voters that lost their data, and no leader can be elected, so the
/// cluster would wait forever.
pub fn advice(statuses: &[MemberStatus]) -> Option<String> {
    let voters = statuses.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter));
    let (lost, left): (Vec<_>, Vec<_>) = voters.partition(|status| !status.waits_for.is_empty());
    if left.len() > lost.len() || statuses.iter().any(|status| status.leader != 0) {
        return None;
    }
    // Members also wait while a new cluster is being founded, which needs no rescue. In that case
    // no member has more than the first entry, so `survivor` finds none.
    let survivor = left.iter().filter(|status| status.last_log_index > 0).max_by_key(|status| status.last_log_index)?;
    let (id, address) = (id_of(survivor), survivor.member.as_ref().map_or("", |member| &member.client_address));
    Some(format!(
        "{} of {} voters have lost their data, so the cluster can't elect a leader and won't recover by itself. Node \
         {id} has data, but may lack the last writes. Save it with `ringfence --endpoints {address} backup --stale \
         FILE`, and make a new cluster from that file with `ringfenced restore`. That command also takes the data \
         directory of node {id}, once the node is stopped.",
        lost.len(),
        lost.len() + left.len(),
    ))
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::Member;

    use super::*;

    /// Returns the advice for voters with these last log indexes; `None` stands for an empty disk.
    fn advised(logs: &[Option<u64>]) -> Option<String> {
        let status = |(node_id, log): (u64, &Option<u64>)| MemberStatus {
            member: Some(Member { node_id, voter: true, ..Member::default() }),
            last_log_index: log.unwrap_or(0),
            waits_for: if log.is_some() { "" } else { "its disk is empty" }.to_owned(),
            ..MemberStatus::default()
        };
        advice(&(1..).zip(logs).map(status).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_cluster_that_lost_its_majority_needs_a_rescue() {
        assert!(advised(&[None, Some(7), None]).is_some_and(|advice| advice.contains("Node 2 has data")));
        assert!(advised(&[Some(7), None, Some(9), None]).is_some_and(|advice| advice.contains("Node 3 has data")));
        assert_eq!(advised(&[None, Some(7), Some(7)]), None);
        assert_eq!(advised(&[None, Some(0), None]), None, "it is being founded");
    }
}
