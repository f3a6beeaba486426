//! Compares the keys of a prefix with their state at an earlier moment, for `ringfence kv restore`.
//!
//! A key's first version that ended after the moment decides. If it had been written by then, it is
//! the wanted one. If its key existed by then, the wanted one is missing. Otherwise the key didn't
//! exist, unless a hole or a gap may hide an earlier key of that name.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use ringfence_core::{
    Author, KeyVersion, Refusal, Revision, Span, State,
    limits::RANGE_BYTES_MAX,
    past::VersionRef,
    query::{EndOf, Stats},
};
use ringfence_proto::{
    claims::ONCE_SUFFIX,
    peer::{KeyRecords, KeySearch},
    v1::{KeyDiffRequest, KeyDiffResponse, KeyDifference, LostKeys},
};

use super::gather::{Doubts, Gathered, gather, observed_state, range_of, selected};
use crate::{
    access::authorization::{Need, has_tree},
    calls::service::{Freshness, Service},
    cluster::members::Members,
    errors::Result,
    observe::{
        keyset::KeySet,
        versions::{
            batch::Batch,
            past::{Moment, Past, Point, REDIS_PREFIX, may_expire},
            search::KEYS_MAX,
        },
    },
};

/// Maximum number of keys that one page visits, since most may be unchanged.
const VISITS_MAX: usize = 10 * KEYS_MAX;

/// Answers a client.
///
/// # Errors
/// As for a linearizable read of the prefix.
pub fn diff<'a>(
    service: &'a Service,
    members: &'a Members,
    wanted: KeyDiffRequest,
) -> BoxFuture<'a, Result<KeyDiffResponse>> {
    Box::pin(async move {
        let prefix = selected(&wanted.prefix, true)?;
        let need = Need::Read(prefix.clone());
        service.fresh(Freshness::Linearizable).await?;
        service.require(&need).await?;
        let state = observed_state(service);
        let rest = KeySet::of([&prefix]).within(&Span::From(wanted.from_key.clone())).next();
        let Some(rest) = rest else { return Ok(KeyDiffResponse::default()) };
        let (dating, moment) = (state.clone(), Moment::of(&wanted));
        let when = service.read_long(move || moment.map(|moment| When::of(&dating, moment)).transpose()).await??;
        let searched = match when {
            None => None,
            // The history has every version, but doesn't say which had an expiry time.
            Some(When { is_in_history: true, .. }) => {
                KeySet::of([&rest]).within(&Span::Prefix(REDIS_PREFIX.into())).next()
            }
            Some(_) => Some(rest.clone()),
        };
        let mut gathered = Gathered::default();
        if let Some(searched) = searched {
            let search = KeySearch { ranges: vec![range_of(&searched)], diff: Some(wanted), ..KeySearch::default() };
            gathered = gather(service, members, search).await?;
        }
        let parts = gathered.parts.into_iter().map(|(_, part)| part).collect();
        let page = service.read_long(move || compare(&state, &rest, when, parts)).await??;
        service.check_locally(&need)?;
        let has_tree = has_tree(&service.member().replica);
        Ok(KeyDiffResponse { silent_members: gathered.silent_members, has_tree, ..page })
    })
}

/// The wanted moment, as the history sees it.
#[derive(Clone, Copy)]
pub(super) struct When {
    moment: Moment,
    /// The moment's revision, or the compacted revision if that is later.
    revision: Revision,
    is_in_history: bool,
}

impl When {
    pub fn of(state: &State, moment: Moment) -> Result<Self, Refusal> {
        let stats = state.read(&Stats)?;
        let (revision, is_in_history) = match moment {
            Moment::Revision(requested) if requested > stats.revision => {
                return Err(Refusal::RevisionFuture { requested, newest: stats.revision });
            }
            Moment::Revision(revision) => (revision.max(stats.compacted), revision >= stats.compacted),
            Moment::WallMs(wall_ms) => {
                let revision = state.revision_at(wall_ms)?;
                (revision, revision > stats.compacted || stats.compacted == 0)
            }
        };
        Ok(Self { moment, revision, is_in_history })
    }
}

/// A key at the wanted moment.
enum Earlier {
    Absent,
    Value(Bytes),
    Unknown,
    /// The key was of a kind that no restore touches.
    Kind(&'static str),
}

struct Sources<'a> {
    state: &'a State,
    when: Option<When>,
    /// The records' versions of each key, oldest first.
    recorded: BTreeMap<&'a [u8], Vec<&'a Arc<Past>>>,
    doubts: Doubts,
}

/// Returns the page that begins with these keys.
pub(super) fn compare(
    state: &State,
    keys: &Span,
    when: Option<When>,
    parts: Vec<KeyRecords>,
) -> Result<KeyDiffResponse, Refusal> {
    let cut = parts.iter().filter(|part| part.more).filter_map(|part| part.versions.last());
    let last_complete = cut.map(|version| version.key.clone()).min();
    let parts: Vec<_> = parts.into_iter().map(Batch::decode).collect();
    let sources = Sources::of(state, when, &parts)?;

    // The keys of holes are visited too, so that the answer names them.
    let holes = sources.doubts.holes.iter().filter(|hole| hole.first == hole.last).map(|hole| &hole.first[..]);
    let mut visited: Vec<_> = state.known_keys_in(keys).take(VISITS_MAX + 1).collect();
    visited.extend(sources.recorded.keys().copied().chain(holes).filter(|key| keys.contains(key)));
    visited.sort_unstable();
    visited.dedup();

    let mut page = KeyDiffResponse::default();
    let mut bytes = 0;
    page.next_key = last_complete.as_ref().map(|last| [last, &b"\0"[..]].concat().into()).unwrap_or_default();
    for (visits, key) in visited.into_iter().enumerate() {
        if last_complete.as_ref().is_some_and(|last| key > &last[..]) {
            break;
        }
        let difference = sources.difference(key)?;
        bytes += difference.as_ref().map_or(0, KeyDifference::encoded_len);
        if visits == VISITS_MAX || page.keys.len() == KEYS_MAX || (bytes > RANGE_BYTES_MAX && !page.keys.is_empty()) {
            page.next_key = Bytes::copy_from_slice(key);
            break;
        }
        page.keys.extend(difference);
    }
    if when.is_some_and(|when| !when.is_in_history) {
        page.lost = lost_keys(&sources.doubts, keys);
        page.complete_since_wall_ms = sources.doubts.complete_since_wall_ms;
    }
    Ok(page)
}

/// Returns the holes of several keys. They end at the edges of `keys`, since the caller may not be
/// allowed to read any others.
fn lost_keys(doubts: &Doubts, keys: &Span) -> Vec<LostKeys> {
    let (start, end) = keys.edges();
    let within = |key: &Bytes| match &end {
        Some(end) if key >= end => end.clone(),
        _ => key.max(&start).clone(),
    };
    let wide = doubts.holes.iter().filter(|hole| hole.first != hole.last && hole.touches(&start, end.as_deref()));
    wide.map(|hole| LostKeys { first: within(&hole.first), last: within(&hole.last) }).collect()
}

impl<'a> Sources<'a> {
    fn of(state: &'a State, when: Option<When>, parts: &'a [Batch]) -> Result<Self, Refusal> {
        let mut recorded = BTreeMap::<_, Vec<_>>::new();
        for past in parts.iter().flat_map(|part| &part.versions) {
            recorded.entry(&past.key[..]).or_default().push(past);
        }
        recorded
            .values_mut()
            .for_each(|versions| versions.sort_by_key(|past| (past.life.from.revision, past.value.is_none())));
        let compacted = state.read(&Stats)?.compacted;
        let doubts = when.filter(|_| !parts.is_empty()).map(|when| Doubts::of(parts, when.moment, compacted));
        Ok(Self { state, when, recorded, doubts: doubts.unwrap_or_default() })
    }

    /// Returns `None` for a plain key that is as it was.
    fn difference(&self, key: &[u8]) -> Result<Option<KeyDifference>, Refusal> {
        let now = self.state.key_ref(key);
        let earlier = self.when.map_or(Ok(Earlier::Absent), |when| self.earlier(key, when))?;
        if now.is_none() && matches!(earlier, Earlier::Absent) {
            return Ok(None);
        }
        let key = Bytes::copy_from_slice(key);
        let kind = match (&earlier, now.as_ref().and_then(kind_of)) {
            _ if key.ends_with(ONCE_SUFFIX) => Some("once"),
            (_, Some(kind)) => Some(kind),
            _ if self.state.read(&EndOf(key.clone()))?.is_some() => Some("expiry"),
            (Earlier::Kind(kind), _) => Some(*kind),
            _ => None,
        };
        let mod_revision = now.map_or(0, |now| now.mod_revision);
        let mut difference = KeyDifference { key, mod_revision, ..KeyDifference::default() };
        if let Some(kind) = kind {
            return Ok(Some(KeyDifference { kind: kind.to_owned(), ..difference }));
        }
        let value = now.map(|now| now.value);
        match earlier {
            Earlier::Value(earlier) if value == Some(&earlier[..]) => return Ok(None),
            Earlier::Value(earlier) => difference.earlier_value = Some(earlier),
            Earlier::Unknown => difference.unknown = true,
            Earlier::Absent | Earlier::Kind(_) => {}
        }
        // Only two values of a node can be too large for one message.
        let room = RANGE_BYTES_MAX.saturating_sub(difference.earlier_value.as_ref().map_or(0, Bytes::len));
        difference.value = value.filter(|value| value.len() <= room).map(Bytes::copy_from_slice).unwrap_or_default();
        Ok(Some(difference))
    }

    fn earlier(&self, key: &[u8], when: When) -> Result<Earlier, Refusal> {
        // The first version in the state that was current at `when.revision` or later, and the
        // first deletion after it.
        let (mut first, mut deletion) = (None, None);
        for version in self.state.versions_of(key) {
            let is_last = version.revision() <= when.revision;
            match version.is_deleted() {
                true if is_last => {}
                true => deletion = Some(version),
                false => first = Some(version),
            }
            if is_last {
                break;
            }
        }
        if when.is_in_history {
            let then = first.filter(|first| first.revision() <= when.revision);
            return then.map_or(Ok(Earlier::Absent), |then| Ok(self.of_history(then.read()?, deletion)));
        }
        let recorded = self.recorded.get(key).and_then(|versions| versions.first());
        let recorded =
            recorded.filter(|past| first.as_ref().is_none_or(|first| past.life.from.revision <= first.revision()));
        let (create_revision, number) = match (recorded, first) {
            (Some(past), _) if !when.moment.precedes(past.life.from) => {
                return Ok(past
                    .value
                    .as_deref()
                    .map_or(Earlier::Unknown, |value| Earlier::Value(value.to_vec().into())));
            }
            (Some(past), _) => (past.create_revision, past.version),
            (None, Some(first)) => {
                let first = first.read()?;
                if !when.moment.precedes(Point { revision: first.mod_revision, wall_ms: first.wall_ms }) {
                    return Ok(self.of_history(first, deletion));
                }
                (first.create_revision, first.version)
            }
            (None, None) => (Revision::MAX, 1),
        };
        let may_have_existed = match when.moment {
            Moment::Revision(revision) => create_revision <= revision,
            Moment::WallMs(_) => number > 1 && create_revision <= when.revision,
        };
        // Redis' `SET` creates its key anew, so a later creation proves nothing.
        let may_be_recreated = may_expire(key) && (recorded.is_some() || self.state.key_ref(key).is_some());
        Ok(if may_have_existed || may_be_recreated || self.is_in_doubt(key) {
            Earlier::Unknown
        } else {
            Earlier::Absent
        })
    }

    /// Judges a version in the history, which doesn't say whether it had an expiry time. One that
    /// the records have had none. They have every deletion of a key without one.
    fn of_history(&self, version: KeyVersion, deletion: Option<VersionRef<'_>>) -> Earlier {
        if let Some(kind) = kind_of(&version) {
            return Earlier::Kind(kind);
        }
        let key = &version.key[..];
        let lives = || self.recorded.get(key).into_iter().flatten().map(|past| past.life);
        let is_current = || self.state.key_ref(key).is_some_and(|now| now.mod_revision == version.mod_revision);
        if !may_expire(key) || is_current() || lives().any(|life| life.from.revision == version.mod_revision) {
            return Earlier::Value(version.value);
        }
        let had_expiry = |deletion: VersionRef<'_>| {
            let is_recorded = lives().any(|life| life.to.revision == deletion.revision());
            !is_recorded && (deletion.author() == Some(&Author::KeyExpiry) || !self.is_in_doubt(key))
        };
        if deletion.is_some_and(had_expiry) { Earlier::Kind("expiry") } else { Earlier::Unknown }
    }

    fn is_in_doubt(&self, key: &[u8]) -> bool {
        self.doubts.complete_since_wall_ms > 0 || self.doubts.holes.iter().any(|hole| hole.contains(key))
    }
}

fn kind_of<B>(version: &KeyVersion<B>) -> Option<&'static str> {
    if version.claim { Some("claim") } else { version.session.map(|_| "session") }
}
