//! Answers who held a lock, and how each hold ended, from the records of all members.

use futures::future::{BoxFuture, join};
use ringfence_core::{ClaimView, Span, query::Queue};
use ringfence_proto::{
    peer::{HoldSearch, LockRecords, NameRange},
    v1::{LockHistoryRequest, LockHistoryResponse, RecordedHold},
};

pub use super::losses::record::{cause, length_s};
use super::losses::{
    coverage::Coverage,
    record::{self, Periods},
    search::Search,
};
use crate::{
    access::authorization::Need, calls::service::Service, cluster::members::Members, errors::Result, proposer::wall_ms,
};

/// Maximum number of a lock's present owners in an answer.
const OWNERS_MAX: usize = 1000;

/// Answers a client, with the present owners too. Catches up first, if a leader answers.
///
/// # Errors
/// As for reading the lock's queue, except that it needs no leader.
pub fn list<'a>(
    service: &'a Service,
    members: &'a Members,
    wanted: LockHistoryRequest,
) -> BoxFuture<'a, Result<LockHistoryResponse>> {
    Box::pin(async move {
        service.count().await?;
        let is_current = service.try_to_catch_up().await?;
        let mut present = Vec::new();
        if wanted.name.is_empty() {
            // An empty list would tell a caller who forgot to log in that nothing was lost.
            if service.permissions()?.see.spans().next().is_none() {
                service.check_locally(&Need::See(Span::Prefix(wanted.name.clone())))?;
            }
        } else {
            let (queue, _) = service.look(&Queue { name: wanted.name.clone(), limit: OWNERS_MAX })?;
            present.extend(queue.owners.into_iter().filter(|_| !wanted.lost).map(|owner| present_hold(service, owner)));
        }
        let search = HoldSearch { wanted: Some(wanted), ..HoldSearch::default() };
        Ok(LockHistoryResponse { stale: !is_current, ..gather(service, members, search, present).await? })
    })
}

/// Finds ended holds for the page, and leaves out what the caller may not see. Without a name, it
/// includes the waiters that were removed by force.
///
/// # Errors
/// The caller's credentials are invalid, or this member is overloaded.
pub fn browse<'a>(
    service: &'a Service,
    members: &'a Members,
    wanted: LockHistoryRequest,
) -> BoxFuture<'a, Result<LockHistoryResponse>> {
    let search = HoldSearch { with_waiters: wanted.name.is_empty(), wanted: Some(wanted), visible: Vec::new() };
    Box::pin(gather(service, members, search, Vec::new()))
}

fn present_hold(service: &Service, claim: ClaimView) -> RecordedHold {
    let (_, state) = service.member().replica.state();
    let session = state.session_ref(claim.session);
    RecordedHold {
        name: claim.name,
        token: claim.token,
        session_id: claim.session.0,
        session_owner: claim.session_owner,
        user: session.map(|session| session.principal().to_owned()).unwrap_or_default(),
        ttl_ms: session.map_or(0, |session| session.ttl_ms),
        claimed_wall_ms: claim.claimed_wall_ms,
        granted_wall_ms: claim.granted_wall_ms,
        ..RecordedHold::default()
    }
}

async fn gather(
    service: &Service,
    members: &Members,
    mut search: HoldSearch,
    mut present: Vec<RecordedHold>,
) -> Result<LockHistoryResponse> {
    search.visible = visible_names(service)?;
    let history = service.member().history.clone();
    let own_search = search.clone();
    let (own, others) = join(service.read_long(move || history.find(&own_search)), members.find_holds(&search)).await;
    let silent_members = others.iter().filter(|(_, found)| found.is_none()).map(|(id, _)| *id).collect();
    let mut parts: Vec<_> = others.into_iter().filter_map(|(_, found)| found).chain([own?]).collect();
    // A hold may have ended since the queue was read, and the rules may have changed.
    present.retain(|hold| !parts.iter().flat_map(|part| &part.holds).any(|ended| ended.token == hold.token));
    search.visible = visible_names(service)?;
    parts.push(LockRecords { holds: present, ..LockRecords::default() });
    Ok(LockHistoryResponse { silent_members, ..combine(&search, parts) })
}

fn visible_names(service: &Service) -> Result<Vec<NameRange>> {
    let permissions = service.permissions()?;
    Ok(permissions.see.spans().map(|span| span.edges()).map(|(start, end)| NameRange { start, end }).collect())
}

/// Makes one answer of several members' records.
pub(super) fn combine(search: &HoldSearch, parts: Vec<LockRecords>) -> LockHistoryResponse {
    let Some(search) = Search::of(search) else { return LockHistoryResponse::default() };
    let periods = |of: fn(&LockRecords) -> &[_]| {
        let mut all = Periods::default();
        for period in parts.iter().flat_map(of) {
            all.add(*period);
        }
        all
    };
    let outages = periods(|part| &part.outages);
    let overflows = periods(|part| &part.overflows);
    let all_since = parts.iter().map(|part| part.all_since_wall_ms).filter(|since| *since > 0).min();
    let mut seen = Coverage::default();
    let mut holds = Vec::new();
    for part in parts {
        seen.add(part.seen);
        holds.extend(part.holds);
    }
    search.select(&mut holds);
    let more = holds.len() == search.enough();
    holds.truncate(search.wanted.limit as usize);
    holds.iter_mut().for_each(|hold| record::explain(hold, &outages));
    let since_wall_ms = search.wanted.since_wall_ms;
    LockHistoryResponse {
        holds,
        more,
        outages: outages.since(since_wall_ms).collect(),
        lost_since_wall_ms: seen.since_wall_ms().unwrap_or_else(wall_ms),
        all_since_wall_ms: all_since.filter(|_| search.wants_all_ends()).unwrap_or(0),
        gaps: seen.gaps().filter(|gap| gap.to_wall_ms >= since_wall_ms).collect(),
        overflows: overflows.since(since_wall_ms).collect(),
        ..LockHistoryResponse::default()
    }
}
