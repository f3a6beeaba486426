//! Answers who held a lock, and how each hold ended, from the records of all members.

use std::cmp::Reverse;

use futures::future::{BoxFuture, join};
use ringfence_core::{ClaimView, SessionId, Span, levels::LEVEL_OUTCOMES, query::Queue};
use ringfence_proto::{
    peer::{HoldSearch, LockRecords, NameRange},
    v1::{LockHistoryRequest, LockHistoryResponse, LockKey, Period, RecordedHold},
};

pub use super::losses::record::{cause, is_node, length_s};
use super::losses::{
    coverage::Coverage,
    record::{self, Periods},
    search::{Search, node_key},
};
use super::{caller_view::Visible, description, keyset::KeySet, lock_keys, needle::Needle};
use crate::{
    access::authorization::{Need, has_tree},
    calls::service::Service,
    cluster::members::Members,
    errors::Result,
    proposer::wall_ms,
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
        let wants_present = !wanted.lost && !wanted.failed;
        if wanted.prefix || wanted.name.is_empty() {
            // An empty list would tell a caller who forgot to log in that nothing was lost.
            let names = Span::Prefix(wanted.name.clone());
            if service.permissions()?.see.within(&names).next().is_none() {
                service.check_locally(&Need::See(names))?;
            }
            if wanted.prefix && wants_present {
                let (asker, wanted) = (service.clone(), wanted.clone());
                present = service.survey(move |visible| present_below(&asker, visible, &wanted)).await?;
            }
        } else {
            let (queue, _) = service.look(&Queue { name: wanted.name.clone(), limit: OWNERS_MAX })?;
            present
                .extend(queue.owners.into_iter().filter(|_| wants_present).map(|owner| present_hold(service, owner)));
            if wants_present && has_tree(&service.member().replica) && node_key(&wanted.name).is_some() {
                let name = wanted.name.clone();
                let nodes = service.survey(move |visible| lock_keys::find(visible, &name, OWNERS_MAX)).await?;
                present.extend(nodes.keys.into_iter().map(|node| present_node(service, node)));
            }
        }
        let search = HoldSearch { wanted: Some(wanted), ..HoldSearch::default() };
        Ok(LockHistoryResponse { stale: !is_current, ..gather(service, members, search, present).await? })
    })
}

/// Finds ended holds for the page, and leaves out what the caller may not see. Without a name or a
/// prefix, it includes the waiters that were removed by force.
///
/// # Errors
/// The caller's credentials are invalid, or this member is overloaded.
pub fn browse<'a>(
    service: &'a Service,
    members: &'a Members,
    wanted: LockHistoryRequest,
    needle: &Needle,
) -> BoxFuture<'a, Result<LockHistoryResponse>> {
    let text = needle.as_str().to_owned();
    let with_waiters = wanted.name.is_empty() && !wanted.prefix;
    let search = HoldSearch { with_waiters, text, wanted: Some(wanted), ..HoldSearch::default() };
    Box::pin(gather(service, members, search, Vec::new()))
}

fn present_hold(service: &Service, claim: ClaimView) -> RecordedHold {
    RecordedHold {
        name: claim.name,
        token: claim.token,
        claimed_wall_ms: claim.claimed_wall_ms,
        granted_wall_ms: claim.granted_wall_ms,
        ..held_by(service, claim.session, claim.session_owner, &claim.value)
    }
}

/// Returns enough of the present holds of a search by prefix.
fn present_below(service: &Service, visible: &Visible, wanted: &LockHistoryRequest) -> Vec<RecordedHold> {
    let locks = visible.locks_in(&Span::Prefix(wanted.name.clone()));
    let owners = locks.flat_map(|lock| lock.claims().take(lock.owning()).map(move |claim| (lock.name, claim)));
    let is_on_page = |token| wanted.before.as_ref().is_none_or(|last| last.ended.is_empty() && token < last.token);
    let mut owners: Vec<_> = owners.filter(|(_, claim)| is_on_page(claim.token)).collect();
    owners.sort_unstable_by_key(|(_, claim)| Reverse(claim.token));
    owners.truncate(wanted.limit as usize + 1);
    let holds = owners.into_iter().map(|(name, claim)| RecordedHold {
        name: name.clone(),
        token: claim.token,
        claimed_wall_ms: claim.claimed_wall_ms,
        granted_wall_ms: claim.granted_wall_ms.unwrap_or(0),
        ..held_by(service, claim.session, visible.owner_of(&claim).to_owned(), visible.value_of(&claim))
    });
    holds.collect()
}

fn present_node(service: &Service, node: LockKey) -> RecordedHold {
    let holder = held_by(service, SessionId(node.session_id), node.session_owner, node.value.as_bytes());
    let is_public_node = service.member().replica.state().1.is_name_public(&node.key);
    RecordedHold { name: node.key, is_public_node, token: node.token, granted_wall_ms: node.since_wall_ms, ..holder }
}

fn held_by(service: &Service, id: SessionId, session_owner: String, value: &[u8]) -> RecordedHold {
    let (_, state) = service.member().replica.state();
    let session = state.session_ref(id);
    RecordedHold {
        holder: description::holder(&session_owner, id, value),
        session_id: id.0,
        session_owner,
        user: session.map(|session| session.principal().to_owned()).unwrap_or_default(),
        ttl_ms: session.map_or(0, |session| session.ttl_ms),
        ..RecordedHold::default()
    }
}

async fn gather(
    service: &Service,
    members: &Members,
    mut search: HoldSearch,
    mut present: Vec<RecordedHold>,
) -> Result<LockHistoryResponse> {
    restrict(&mut search, service)?;
    let history = service.member().history.clone();
    let own_search = search.clone();
    let (own, others) = join(service.read_long(move || history.find(&own_search)), members.find_holds(&search)).await;
    let silent_members = others.iter().filter(|(_, found)| found.is_none()).map(|(id, _)| *id).collect();
    let mut parts: Vec<_> = others.into_iter().filter_map(|(_, found)| found).chain([own?]).collect();
    // A hold may have ended since the queue was read, and the rules may have changed.
    let ended =
        || parts.iter().chain(parts.iter().filter_map(|part| part.nodes.as_deref())).flat_map(|part| &part.holds);
    present.retain(|hold| !ended().any(|ended| ended.token == hold.token && ended.name == hold.name));
    restrict(&mut search, service)?;
    parts.push(LockRecords { holds: present, ..LockRecords::default() });
    if !has_tree(&service.member().replica) {
        parts.iter_mut().for_each(|part| part.nodes = None);
    }
    let mut answer = LockHistoryResponse { silent_members, ..combine(&search, parts) };
    if service.level() < LEVEL_OUTCOMES {
        answer.outcomes_since_wall_ms = 0;
    }
    // A holder's words quote its node's value, which the node's ACL may protect.
    let read = service.permissions()?.read;
    for hold in answer.holds.iter_mut().filter(|hold| is_node(hold) && !read.contains(&hold.name)) {
        hold.holder = description::holder(&hold.session_owner, SessionId(hold.session_id), &[]);
    }
    Ok(answer)
}

/// Restricts a search to what the caller may see.
fn restrict(search: &mut HoldSearch, service: &Service) -> Result<()> {
    let ranges =
        |set: KeySet| set.spans().map(|span| span.edges()).map(|(start, end)| NameRange { start, end }).collect();
    let permissions = service.permissions()?;
    search.visible = ranges(permissions.see);
    search.readable = ranges(permissions.read);
    search.listed = ranges(permissions.listed);
    Ok(())
}

/// Makes one answer of several members' records.
pub(super) fn combine(search: &HoldSearch, mut parts: Vec<LockRecords>) -> LockHistoryResponse {
    let Some(search) = Search::of(search) else { return LockHistoryResponse::default() };
    let nodes: Vec<_> = parts.iter_mut().filter_map(|part| part.nodes.take()).map(|nodes| *nodes).collect();
    let outages = periods(parts.iter().flat_map(|part| &part.outages));
    let has_nodes = nodes.iter().any(|part| !part.holds.is_empty());
    // A path with a leading slash is a lock's name too, unless it has had nodes.
    let is_of_nodes =
        search.node.is_some() && !nodes.is_empty() && (has_nodes || !search.wanted.name.starts_with(b"/"));
    let mut extent = extent_of(&search, if is_of_nodes { &nodes } else { &parts });
    if search.wanted.name.is_empty() {
        let of_nodes = extent_of(&search, &nodes);
        let is_cut = nodes.iter().filter_map(|part| part.forgotten).any(|forgotten| forgotten.last_revision > 0);
        let dropped = Period { from_wall_ms: extent.lost_since_wall_ms, to_wall_ms: of_nodes.lost_since_wall_ms };
        let dropped = Some(&dropped).filter(|period| is_cut && record::length_ms(period) > 0);
        let overflows = periods(extent.overflows.iter().chain(&of_nodes.overflows).chain(dropped));
        extent.overflows = overflows.since(search.wanted.since_wall_ms).collect();
    }
    let mut holds = parts.into_iter().chain(nodes).flat_map(|part| part.holds).collect();
    search.select(&mut holds);
    let more = holds.len() == search.enough();
    holds.truncate(search.wanted.limit as usize);
    holds.iter_mut().for_each(|hold| record::explain(hold, &outages));
    LockHistoryResponse { holds, more, outages: outages.since(search.wanted.since_wall_ms).collect(), ..extent }
}

/// Says for which times these records are complete.
fn extent_of(search: &Search<'_>, parts: &[LockRecords]) -> LockHistoryResponse {
    let all_since = parts.iter().map(|part| part.all_since_wall_ms).filter(|since| *since > 0).min();
    let mut seen = Coverage::default();
    parts.iter().for_each(|part| seen.add(part.seen.clone()));
    let since_wall_ms = search.wanted.since_wall_ms;
    let lost_since_wall_ms = seen.since_wall_ms().unwrap_or_else(wall_ms);
    LockHistoryResponse {
        lost_since_wall_ms,
        outcomes_since_wall_ms: parts.iter().map(|part| part.outcomes_since_wall_ms).fold(lost_since_wall_ms, u64::max),
        all_since_wall_ms: all_since.filter(|_| search.wants_all_ends()).unwrap_or(0),
        gaps: seen.gaps().filter(|gap| gap.to_wall_ms >= since_wall_ms).collect(),
        overflows: periods(parts.iter().flat_map(|part| &part.overflows)).since(since_wall_ms).collect(),
        ..LockHistoryResponse::default()
    }
}

fn periods<'a>(each: impl Iterator<Item = &'a Period>) -> Periods {
    let mut all = Periods::default();
    for period in each {
        all.add(*period);
    }
    all
}
