//! Lists who wrote or deleted keys, newest first.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::{Refusal, Revision, Span, State, query::Stats};
use ringfence_proto::{
    peer::{KeySearch, Stretch},
    v1::{KeyChange, KeyChangesRequest, KeyChangesResponse, Period},
};

use super::gather::{Doubts, gather, observed_state, range_of, selected};
use crate::{
    access::authorization::Need,
    calls::service::{Freshness, Service},
    cluster::members::Members,
    errors::Result,
    observe::versions::{
        batch::Batch,
        past::Moment,
        search::{Newest, Place, change_of, is_in_time, page},
    },
};

/// Answers a client. `wanted.limit` must be at least 1.
///
/// # Errors
/// As for any read. A prefix is refused only if the caller may read none of its keys.
pub fn list<'a>(
    service: &'a Service,
    members: &'a Members,
    wanted: KeyChangesRequest,
    freshness: Freshness,
) -> BoxFuture<'a, Result<KeyChangesResponse>> {
    Box::pin(async move {
        let span = selected(&wanted.key, wanted.prefix)?;
        service.fresh(freshness).await?;
        let state = observed_state(service);
        let compacted = state.read(&Stats)?.compacted;
        let readable = readable(service, &span)?;
        let ranges = readable.iter().map(range_of).collect();
        let search = KeySearch { ranges, changes: Some(wanted.clone()), ..KeySearch::default() };
        let gathered = gather(service, members, search).await?;
        let (spans, asked) = (readable.clone(), wanted.clone());
        let mut pages = vec![service.read_long(move || in_history(&state, &spans, &asked)).await??];
        // The records may be newer than the rules that chose the keys.
        service.check_locally(&readable.iter().cloned().map(Need::Read).collect::<Vec<_>>())?;

        let mut parts = Vec::new();
        for (_, mut part) in gathered.parts {
            pages.push((std::mem::take(&mut part.changes), part.more));
            parts.push(Batch::decode(part));
        }
        let (changes, more) = merge(pages, wanted.limit);
        Ok(KeyChangesResponse {
            header: None,
            changes,
            more,
            gaps: gaps(&parts, &wanted, compacted),
            silent_members: gathered.silent_members,
            partial: readable.iter().map(Span::edges).ne([span.edges()]),
        })
    })
}

/// Returns the parts of a span that the caller may read, and fails if there are none.
fn readable(service: &Service, span: &Span) -> Result<Vec<Span>> {
    let parts: Vec<_> = service.permissions()?.read.within(span).collect();
    if parts.is_empty() {
        service.check_locally(&Need::Read(span.clone()))?;
    }
    Ok(parts)
}

/// Returns a page of the live versions and the history.
fn in_history(state: &State, spans: &[Span], wanted: &KeyChangesRequest) -> Result<(Vec<KeyChange>, bool), Refusal> {
    let compacted = state.read(&Stats)?.compacted;
    // A version's time may lie in a file, so the search goes by revisions where it can.
    let after = state.revision_at(wanted.since_wall_ms.saturating_sub(1))?;
    let upto = if wanted.until_wall_ms == 0 { Revision::MAX } else { state.revision_at(wanted.until_wall_ms)? };
    let has_times = wanted.since_wall_ms > 0 || wanted.until_wall_ms > 0;
    let mut newest = Newest::of(wanted);
    for key in spans.iter().flat_map(|span| state.known_keys_in(span)) {
        if wanted.prefix && state.versions_of(key).take(2).any(|version| version.is_claim()) {
            continue;
        }
        for version in state.versions_of(key) {
            let revision = version.revision();
            if newest.is_beyond(revision, key) {
                break;
            }
            let is_wanted = match revision <= compacted {
                true => !has_times || is_in_time(wanted, version.read()?.wall_ms),
                false => !has_times || (after < revision && revision <= upto),
            };
            if is_wanted {
                newest.offer(revision, key, version);
            }
        }
    }
    let mut unreadable = Ok(());
    let changes = newest.into_changes().map_while(|version| {
        let read = version.read().map_err(|refusal| unreadable = Err(refusal)).ok()?;
        Some(change_of(read, version.author(), false))
    });
    let found = page(changes, wanted.limit);
    unreadable.map(|()| found)
}

/// Makes one page of several. It ends with the first page that was cut, whose source may have the
/// changes that follow.
fn merge(pages: Vec<(Vec<KeyChange>, bool)>, limit: u32) -> (Vec<KeyChange>, bool) {
    let end = pages.iter().filter(|(_, more)| *more).filter_map(|(changes, _)| changes.last()).map(place).min();
    let mut all = BTreeMap::<_, KeyChange>::new();
    for change in pages.into_iter().flat_map(|(changes, _)| changes) {
        let place = place(&change);
        if end.as_ref().is_none_or(|end| place <= *end) && all.get(&place).is_none_or(|known| known.value_lost) {
            all.insert(place, change);
        }
    }
    let (changes, more) = page(all.into_values(), limit);
    (changes, more || end.is_some())
}

fn place(change: &KeyChange) -> Place<Bytes> {
    let kv = change.version.as_ref().and_then(|version| version.kv.as_ref());
    kv.map_or_else(Default::default, |kv| (Reverse(kv.mod_revision), kv.key.clone()))
}

/// Lists the times in which wanted changes may be missing. Those that overlap become one.
fn gaps(parts: &[Batch], wanted: &KeyChangesRequest, compacted: Revision) -> Vec<Period> {
    let doubts = Doubts::of(parts, Moment::WallMs(wanted.since_wall_ms), compacted);
    let lives = doubts.holes.iter().map(|hole| hole.life).filter(|life| life.from.revision <= compacted);
    let mut gaps: Vec<_> =
        lives.map(|life| Period { from_wall_ms: life.from.wall_ms, to_wall_ms: life.to.wall_ms }).collect();
    if let Some(coverage) = doubts.coverage {
        let first = coverage.after(&Stretch::default()).first().copied();
        if first.is_none_or(|first| first.after_revision > 0) {
            let to_wall_ms = first.map_or(doubts.complete_since_wall_ms, |first| first.from_wall_ms);
            gaps.push(Period { from_wall_ms: 0, to_wall_ms });
        }
        gaps.extend(coverage.gaps());
    }
    let until_wall_ms = if wanted.until_wall_ms == 0 { u64::MAX } else { wanted.until_wall_ms };
    gaps.retain(|gap| gap.to_wall_ms >= wanted.since_wall_ms && gap.from_wall_ms <= until_wall_ms);
    gaps.sort_by_key(|gap| gap.from_wall_ms);
    gaps.dedup_by(|later, earlier| {
        let overlap = later.from_wall_ms <= earlier.to_wall_ms;
        if overlap {
            earlier.to_wall_ms = earlier.to_wall_ms.max(later.to_wall_ms);
        }
        overlap
    });
    gaps
}
