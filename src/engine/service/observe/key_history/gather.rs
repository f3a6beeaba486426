//! Asks all members' records, and works out what none of them knows.

use bytes::Bytes;
use ringfence_core::{Refusal, Revision, Span, State, limits::key_bytes_max};
use ringfence_proto::peer::{HoldSearch, KeyRecords, KeySearch, NameRange, Stretch};

use crate::{
    calls::service::Service,
    cluster::members::Members,
    errors::Result,
    observe::{
        losses::coverage::Coverage,
        versions::{
            batch::Batch,
            holes::Hole,
            past::{Life, Moment},
        },
    },
};

/// The members' answers to one search.
#[derive(Default)]
pub struct Gathered {
    /// By member id, this member's last. A member of an earlier version has no record.
    pub parts: Vec<(u64, KeyRecords)>,
    pub silent_members: Vec<u64>,
}

/// Returns the keys that a request selects.
pub fn selected(key: &Bytes, is_prefix: bool) -> Result<Span, Refusal> {
    let limit = key_bytes_max(key) as u64;
    if key.len() as u64 > limit {
        return Err(Refusal::LimitExceeded { what: "key bytes".to_owned(), limit, actual: key.len() as u64 });
    }
    if key.is_empty() && !is_prefix {
        return Err(Refusal::InvalidKey("it is empty".to_owned()));
    }
    Ok(if is_prefix { Span::Prefix(key.clone()) } else { Span::Key(key.clone()) })
}

pub fn range_of(span: &Span) -> NameRange {
    let (start, end) = span.edges();
    NameRange { start, end }
}

/// Returns a state whose changes this member's record has all seen.
pub fn observed_state(service: &Service) -> State {
    service.member().replica.between_entries(|state, _| state)
}

/// Searches all members' records. No answer has a value that any of those members knows as purged.
pub async fn gather(service: &Service, members: &Members, mut search: KeySearch) -> Result<Gathered> {
    let record = service.member().history.keys.clone();
    let mut gathered = Gathered::default();
    // A second round tells all members of the purges that only some of them knew.
    for _ in 0..2 {
        search.purges = record.purges();
        let answers = members.find_holds(&HoldSearch { keys: Some(search.clone()), ..HoldSearch::default() }).await;
        gathered.silent_members = answers.iter().filter(|(_, found)| found.is_none()).map(|(id, _)| *id).collect();
        gathered.parts = answers.into_iter().filter_map(|(id, found)| Some((id, found?.keys?))).collect();
        if gathered.parts.iter().filter(|(_, part)| record.learn(&part.purges)).count() == 0 {
            break;
        }
    }
    let own = service.read_long(move || record.find(&search)).await?;
    gathered.parts.push((service.header(0).member, own));
    Ok(gathered)
}

/// The changes since some moment that may be missing from all records.
#[derive(Default)]
pub struct Doubts {
    pub holes: Vec<Hole>,
    /// The stretches that the records cover together, if they leave a gap.
    pub coverage: Option<Coverage>,
    /// If not 0, the records are complete only from this time on.
    pub complete_since_wall_ms: u64,
}

impl Doubts {
    /// The history has all changes after the revision `compacted`, so the records must reach it.
    pub fn of(parts: &[Batch], moment: Moment, compacted: Revision) -> Self {
        let is_complete = |seen: &Stretch| {
            seen.last_revision >= compacted && (seen.after_revision == 0 || !moment.precedes(Life::from(*seen).from))
        };
        let holes_of = |part: &Batch| part.holes.iter().map(|(_, hole)| hole.clone()).collect::<Vec<_>>();
        let complete = parts.iter().filter(|part| part.seen.iter().any(is_complete));
        if let Some(best) = complete.min_by_key(|part| part.holes.len()) {
            return Self { holes: holes_of(best), ..Self::default() };
        }
        let holes = parts.iter().flat_map(holes_of).collect();
        let mut coverage = Coverage::default();
        parts.iter().for_each(|part| coverage.add(part.seen.clone()));
        let seen = coverage.after(&Stretch::default());
        if compacted == 0 || seen.iter().any(is_complete) {
            return Self { holes, ..Self::default() };
        }
        let last = seen.iter().find(|seen| seen.last_revision >= compacted);
        let complete_since_wall_ms = last.map_or_else(crate::proposer::wall_ms, |seen| seen.from_wall_ms.max(1));
        Self { holes, coverage: Some(coverage), complete_since_wall_ms }
    }
}
