//! Exchanges reports with all other members.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use ringfence_consensus::Membership;
use ringfence_proto::peer::Report;

use super::store::History;

/// Returns all reports by node id, including this member's own.
pub(super) async fn exchange(history: &History, node: &dyn Membership, deadline: Duration) -> BTreeMap<u64, Report> {
    let (own_id, own) = (node.status().id, &history.report());
    let others = node.members().into_iter().map(|member| member.id).filter(|id| *id != own_id);
    let ask = |id| async move {
        let report = node.exchange(id, own.clone(), deadline).await.ok()?;
        history.learn(id, &report);
        Some((id, report))
    };
    join_all(others.map(ask)).await.into_iter().flatten().chain([(own_id, own.clone())]).collect()
}
