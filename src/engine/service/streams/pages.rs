//! Lists that are read page by page from one snapshot of the state, so that only one page is in
//! memory at a time.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    KeyVersion, Refusal, Span, State,
    limits::RANGE_ENTRIES_MAX,
    query::{Filter, Page, Query, Range, RangeAnswer, Select, Stats},
};
use ringfence_replica::{Replica, tunable};
use tokio::time::Instant;

use crate::{
    access::authorization::{Guarded, Need},
    calls::{
        large::{Counted, Large, size_of},
        service::{Freshness, Service},
    },
    errors::Result,
    member::Header,
    reader::{AnswerPermit, Size},
    watch::key_after,
};

/// Maximum bytes of keys and values in a page, unless a single key has more.
const PAGE_BYTES: usize = 1 << 20;
/// How long a list may keep its snapshot after the snapshot's revision was compacted. Without a
/// limit, a slow client would pin in memory every version that has been replaced since.
const COMPACTED_MAX: Duration = Duration::from_secs(600);

/// The query that starts a list. It returns the first page, and the state to read the other pages
/// from.
#[derive(Clone)]
struct Beginning(Range);

impl Query for Beginning {
    type Answer = (State, RangeAnswer);

    fn answer(&self, state: &State) -> Result<Self::Answer, Refusal> {
        if matches!(self.0.select, Select::Children(_)) {
            return Err(Refusal::InvalidArgument(
                "only keys can be listed in pages, not the children of a path".to_owned(),
            ));
        }
        Ok((state.clone(), state.read(&page(self.0.clone()))?))
    }
}

impl Guarded for Beginning {
    fn needs(&self) -> Vec<Need> {
        self.0.needs()
    }
}

impl Large for Beginning {
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal> {
        self.0.is_long(replica)
    }

    fn size((_, first): &Self::Answer) -> Size {
        if first.more { Size::ByPages } else { size_of(&first.keys) }
    }
}

/// Returns the query for the first page of this range.
fn page(range: Range) -> Page {
    let limit = range.limit.min(RANGE_ENTRIES_MAX);
    Page { range: Range { limit, whole: false, ..range }, bytes_max: tunable("page-bytes", PAGE_BYTES) }
}

/// The pages of a list. All show the same revision.
pub struct Pages {
    service: Service,
    state: State,
    /// The header of the state that the pages are read from.
    pub header: Header,
    range: Range,
    /// The keys that weren't returned yet.
    rest: Range,
    /// The first page, until it is returned.
    first: Option<RangeAnswer>,
    is_long: bool,
    began: Instant,
    /// The list's share of the memory budget. Keep it until the client has all pages.
    pub held: Option<AnswerPermit>,
}

pub struct Part {
    pub keys: Vec<KeyVersion>,
    /// The list's totals. Only the last page has them.
    pub end: Option<ListEnd>,
}

/// The totals at the end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListEnd {
    /// The range's limit cut the list short: more keys match.
    pub more: bool,
    /// The number of keys in the whole selection.
    pub count: u64,
}

impl Pages {
    /// Begins a list of any size, in key order. Waits until the memory budget admits another paged
    /// list.
    ///
    /// # Errors
    /// As [`Service::read`]. A range that isn't sorted by key is refused.
    pub async fn open(service: &Service, range: Range, freshness: Freshness) -> Result<Self> {
        let is_long = range.is_long(&service.member().replica)?;
        let counted = service.read_in_turn(Beginning(range.clone()), freshness).await?;
        let Counted { answer: (state, first), header, held } = counted;
        let (service, rest, began) = (service.clone(), range.clone(), Instant::now());
        Ok(Self { service, state, header, range, rest, first: Some(first), is_long, began, held })
    }

    /// Returns the next page. Don't call it again after the last page.
    ///
    /// # Errors
    /// Fails if the range query is refused, for example because the history that the list needs has
    /// been compacted.
    pub async fn next(&mut self) -> Result<Part> {
        self.check_age()?;
        let RangeAnswer { keys, more, .. } = match self.first.take() {
            Some(first) => first,
            None => self.run_query(page(self.rest.clone())).await?,
        };
        self.rest.limit -= keys.len();
        if more && self.rest.limit > 0 {
            if let (Select::Span(rest), Some(last)) = (&mut self.rest.select, keys.last()) {
                *rest = beyond(rest, &last.key, self.range.descending);
            }
            return Ok(Part { keys, end: None });
        }
        let all_sent = !more && !self.range.count_only && self.range.filter == Filter::default();
        let count = if all_sent { (self.range.limit - self.rest.limit) as u64 } else { self.count().await? };
        Ok(Part { keys, end: Some(ListEnd { more, count }) })
    }

    async fn count(&self) -> Result<u64> {
        let counted = Range { count_only: true, filter: Filter::default(), ..self.range.clone() };
        Ok(self.run_query(counted).await?.count)
    }

    /// Runs a query on this list's state.
    async fn run_query<Q: Query<Answer: Send> + Send + 'static>(&self, question: Q) -> Result<Q::Answer> {
        if !self.is_long {
            return Ok(self.state.read(&question)?);
        }
        let state = self.state.clone();
        Ok(self.service.read_long(move || state.read(&question)).await??)
    }

    fn check_age(&self) -> Result<()> {
        if self.began.elapsed() < COMPACTED_MAX {
            return Ok(());
        }
        let (requested, compacted) = (self.header.revision, self.service.member().replica.read(&Stats)?.compacted);
        if compacted <= requested { Ok(()) } else { Err(Refusal::RevisionCompacted { requested, compacted }.into()) }
    }
}

/// The part of a span that follows `last` in the list's order.
fn beyond(span: &Span, last: &Bytes, descending: bool) -> Span {
    let (start, end) = span.edges();
    if descending {
        return Span::Between { start, end: last.clone() };
    }
    let start = key_after(last).unwrap_or_else(|| [last, &b"\0"[..]].concat().into());
    match end {
        Some(end) => Span::Between { start, end },
        None => Span::From(start),
    }
}
