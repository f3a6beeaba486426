//! Answers who loads the cluster, from the ledgers of all members.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, join};
use ringfence_core::Span;
use ringfence_proto::{
    peer::{CallerRecord, CallerRecords},
    v1::{CallerLoad, CallerOrder, ClusterTopResponse, PrefixCount},
};

use super::keyset::KeySet;
pub use crate::telemetry::callers::CALLERS_MAX;
use crate::{
    calls::service::Service,
    cluster::members::Members,
    errors::Result,
    telemetry::callers::{SESSION_IDS_MAX, add, add_prefix, rank, sort_details},
};

/// Lists the busiest callers of the last minute. It needs no leader. It doesn't count against the
/// caller's rate, because without roles the operator shares that rate with the flood.
///
/// # Errors
/// The caller isn't an admin, or this member has just started and doesn't know the rules yet.
pub fn list<'a>(
    service: &'a Service,
    members: &'a Members,
    order: CallerOrder,
    limit: usize,
) -> BoxFuture<'a, Result<ClusterTopResponse>> {
    Box::pin(async move {
        members.right(service).await?;
        let member = service.member();
        let own = member.history.callers.clone().records(member.replica.clone(), order);
        let (own, others) = join(own, members.list_callers(order)).await;
        let mut parts = BTreeMap::from([(service.header(0).member, own)]);
        let (mut silent_members, mut older_members) = (Vec::new(), Vec::new());
        for (id, answer) in others {
            match answer {
                None => silent_members.push(id),
                Some(None) => older_members.push(id),
                Some(Some(records)) => drop(parts.insert(id, records)),
            }
        }
        let mut top = combine(&parts, order, limit);
        let readable = service.permissions()?.read;
        for load in &mut top.callers {
            hide_unreadable(load, &readable);
            sort_details(load);
        }
        Ok(ClusterTopResponse { silent_members, older_members, ..top })
    })
}

/// Adds up the records, which are keyed by their member's id.
fn combine(parts: &BTreeMap<u64, CallerRecords>, order: CallerOrder, limit: usize) -> ClusterTopResponse {
    let mut sums: BTreeMap<_, (CallerLoad, Vec<&[u64]>)> = BTreeMap::new();
    for (member, records) in parts {
        for CallerRecord { load, session_ids } in &records.callers {
            let Some(load @ CallerLoad { identity, user, address, .. }) = load else { continue };
            let (sum, samples) = sums.entry((identity, user, address)).or_default();
            add(sum, load);
            sum.members.push(*member);
            samples.push(session_ids);
        }
    }
    let mut callers = Vec::with_capacity(sums.len());
    for ((identity, user, address), (sum, samples)) in sums {
        let sessions = distinct_sessions(sum.sessions, &samples);
        callers.push(CallerLoad {
            identity: identity.clone(),
            user: user.clone(),
            address: address.clone(),
            sessions,
            ..sum
        });
    }
    callers.sort_by_cached_key(|load| rank(load, order));
    let missed_requests_max = parts.values().map(|part| part.missed_requests_max).sum();
    let more = callers.len() > limit || missed_requests_max > 0;
    callers.truncate(limit);
    ClusterTopResponse {
        callers,
        more,
        window_ms: parts.values().map(|part| part.window_ms).max().unwrap_or(0),
        requests: parts.values().map(|part| part.requests).sum(),
        missed_requests_max,
        ..ClusterTopResponse::default()
    }
}

/// Corrects the sum of the members' counts for the sessions that several members have counted.
/// Each sample has one member's lowest ids, so all are complete up to the lowest cut.
fn distinct_sessions(sum: u64, samples: &[&[u64]]) -> u64 {
    let cut = samples.iter().filter_map(|ids| ids.get(SESSION_IDS_MAX - 1)).min().unwrap_or(&u64::MAX);
    let ids = || samples.iter().copied().flatten().filter(|id| *id <= cut);
    (sum * ids().collect::<BTreeSet<_>>().len() as u64).checked_div(ids().count() as u64).unwrap_or(sum)
}

/// Adds the prefixes that the reader may not read completely to the rest. Being an admin gives no
/// right to read.
fn hide_unreadable(load: &mut CallerLoad, readable: &KeySet) {
    for PrefixCount { prefix, requests } in std::mem::take(&mut load.prefixes) {
        let is_readable = readable.covers(&Span::Prefix(prefix.clone()).edges());
        add_prefix(&mut load.prefixes, if is_readable { &prefix } else { &[] }, requests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_counts_once_however_many_members_have_seen_it() {
        assert_eq!(distinct_sessions(0, &[&[], &[]]), 0);
        assert_eq!(distinct_sessions(5, &[&[1, 2, 3], &[3, 4]]), 4);
        let lowest = |first: u64| (first..).step_by(2).take(SESSION_IDS_MAX).collect::<Vec<_>>();
        assert_eq!(distinct_sessions(2000, &[&lowest(1), &lowest(1)]), 1000);
        assert_eq!(distinct_sessions(2000, &[&lowest(1), &lowest(2)]), 2000);
    }
}
