//! Distributed tracing: records this member's spans in a caller's trace.
//!
//! A caller names its trace in a W3C `traceparent` header. If the trace is sampled, each
//! [`TraceSpan`] is emitted once, when it ends, as a [`tracing`] event with the target [`SPANS`].
//! The subscriber decides what to do with the event; `ringfenced` sends it to a collector. Without
//! a subscriber or a trace, nothing is recorded.

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use ringfence_core::Token;
use ringfence_metrics::{APPLIED, Outcome, SPANS_DROPPED, SYNCED};
use tracing::Level;

/// The `tracing` target of span events. Every event has the fields `trace`, `span`, `parent`,
/// `name`, `begun_ns`, `ended_ns` and `error`. The field `state` holds the caller's `tracestate`.
/// Other fields depend on the kind of span.
pub const SPANS: &str = "ringfence::spans";

/// Maximum number of traced requests per second on one member. The limit keeps the cost of tracing
/// below 2 % of two CPUs.
const REQUESTS_PER_SECOND_MAX: u32 = 500;
const SECOND: Duration = Duration::from_secs(1);

static REQUESTS: Pace = Pace(Mutex::new(None));
static BEGUN_HERE: Pace = Pace(Mutex::new(None));
static BEGUN_HERE_PER_SECOND: AtomicU32 = AtomicU32::new(0);

/// Sets how many requests per second get a new trace if they arrive without one. 0 turns that off.
pub fn begin_each_second(requests: u32) {
    BEGUN_HERE_PER_SECOND.store(requests, Ordering::Relaxed);
}

/// A trace context: the trace's id, and the parent span within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trace {
    id: u128,
    /// The parent span's id; 0 if there is none.
    span: u64,
    sampled: bool,
    state: State,
}

/// A handle to a `tracestate` header in [`STATES`], so that a trace stays cheap to copy. 0 means no
/// header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State(u64);

/// The length of `tracestate` that every tracing system must propagate.
const STATE_BYTES_MAX: usize = 512;
/// The number of stored `tracestate` headers, enough for a few seconds of traces. A trace that runs
/// longer loses its header.
const STATES_MAX: usize = 4096;

/// The handle of the oldest stored `tracestate` header, and the stored headers, oldest first.
static STATES: Mutex<(u64, VecDeque<Arc<str>>)> = Mutex::new((1, VecDeque::new()));

impl State {
    /// Stores a `tracestate` header, dropping list entries from its end until it fits.
    fn keep(mut list: &str) -> Self {
        while list.len() > STATE_BYTES_MAX {
            list = list.rsplit_once(',').map_or("", |(rest, _)| rest);
        }
        if list.is_empty() {
            return Self::default();
        }
        let mut states = STATES.lock();
        if states.1.len() == STATES_MAX {
            states.1.pop_front();
            states.0 += 1;
        }
        states.1.push_back(list.into());
        Self(states.0 + states.1.len() as u64 - 1)
    }

    fn get(self) -> Option<Arc<str>> {
        if self.0 == 0 {
            return None;
        }
        let states = STATES.lock();
        states.1.get(usize::try_from(self.0.checked_sub(states.0)?).ok()?).cloned()
    }
}

/// Joins a `traceparent` and a `tracestate` header into the single string that members send each
/// other. Older members read only the first part.
pub fn with_state(traceparent: &str, tracestate: &str) -> String {
    format!("{}-{}", traceparent.trim(), tracestate.trim())
}

impl Trace {
    /// Parses a `traceparent` header, `00-TRACE-SPAN-FLAGS` in hexadecimal, or the output of
    /// [`with_state`].
    pub fn of_header(value: &str) -> Option<Self> {
        let mut parts = value.trim().splitn(5, '-');
        let mut next = |digits: usize| {
            let is_hex = |part: &&str| part.len() == digits && part.bytes().all(|digit| digit.is_ascii_hexdigit());
            u128::from_str_radix(parts.next().filter(is_hex)?, 16).ok()
        };
        let (version, id, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        let span = u64::try_from(span).ok()?;
        let sampled = flags & 1 == 1;
        (version != 0xff && id != 0 && span != 0).then(|| {
            let state = parts.next().filter(|_| sampled).map(State::keep).unwrap_or_default();
            Self { id, span, sampled, state }
        })
    }

    /// The trace's id in hexadecimal, as in headers and collectors.
    pub fn id(&self) -> String {
        format!("{:032x}", self.id)
    }

    /// Starts a new trace for a request without one, if the configured rate allows it.
    fn begin_here(now: Instant) -> Option<Self> {
        let per_second = BEGUN_HERE_PER_SECOND.load(Ordering::Relaxed);
        let begins = per_second > 0 && BEGUN_HERE.lets_by(SECOND / per_second, Duration::ZERO, now);
        begins.then(|| Self { id: rand::random_range(1..=u128::MAX), span: 0, sampled: true, state: State::default() })
    }

    /// Starts a child span at `begun`, if the trace is sampled and a subscriber listens.
    pub fn span(self, begun: Instant) -> Option<TraceSpan> {
        (self.sampled && tracing::enabled!(target: SPANS, Level::INFO)).then(|| self.child(begun))
    }

    fn child(self, begun: Instant) -> TraceSpan {
        TraceSpan { trace: Self { span: rand::random_range(1..=u64::MAX), ..self }, parent: self.span, begun }
    }
}

impl fmt::Display for Trace {
    /// Formats the trace as [`Trace::of_header`] parses it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.id, self.span, u8::from(self.sampled))?;
        self.state.get().map_or(Ok(()), |state| write!(f, "-{state}"))
    }
}

#[derive(Debug)]
pub struct TraceSpan {
    trace: Trace,
    parent: u64,
    begun: Instant,
}

/// Emits a span as a tracing event, with its name, its end time and extra fields.
macro_rules! emit {
    ($span:expr, $name:expr, $ended:expr, $($fields:tt)*) => {{
        let TraceSpan { trace, parent, begun } = $span;
        let (begun_ns, took) = (wall_ns(*begun), $ended.saturating_duration_since(*begun));
        tracing::info!(
            target: SPANS,
            trace = trace.id,
            span = trace.span,
            parent,
            state = trace.state.get().as_deref(),
            name = $name,
            begun_ns,
            ended_ns = begun_ns + u64::try_from(took.as_nanos()).unwrap_or_default(),
            $($fields)*
        )
    }};
}

impl TraceSpan {
    /// The trace context for this span's children.
    pub fn trace(&self) -> Trace {
        self.trace
    }

    pub fn record_request(self, door: &'static str, method: &str, outcome: Outcome) {
        if !self.trace.sampled {
            return;
        }
        let error = matches!(outcome, Outcome::Failed | Outcome::Timeout).then(|| outcome.name());
        emit!(&self, method, Instant::now(), kind = "server", door, outcome = outcome.name(), error);
    }

    /// Records a finished write, with its error if it got no reply.
    pub fn record_write(self, error: Option<&dyn fmt::Display>) {
        let error = error.map(ToString::to_string);
        emit!(&self, "write", Instant::now(), error = error.as_deref());
    }

    /// Records the queue, commit and apply spans of a write. `left` is when the write left the
    /// queue, `commit` is the time from then until it was applied, and `entry` is its log index.
    pub fn record_entry(&self, left: Instant, commit: Duration, entry: u64) {
        let done = left + commit;
        // The write returned as soon as its entry was applied, so subtract the apply time to get
        // the time of the commit.
        let committed = done - APPLIED.with(entry).unwrap_or_default().min(commit);
        let sync_us = SYNCED.with(entry).map(|sync| u64::try_from(sync.as_micros()).unwrap_or(u64::MAX));
        self.record_queue(left);
        emit!(&self.trace.child(left), "commit", committed, entry, sync_us);
        emit!(&self.trace.child(committed), "apply", done, entry);
    }

    /// Records the time that a write spent in the queue.
    pub fn record_queue(&self, left: Instant) {
        emit!(&self.trace.child(self.begun), "queue", left,);
    }

    /// Records a forwarded write that has been answered.
    pub fn record_forward(self, leader: u64) {
        emit!(&self, "forward", Instant::now(), kind = "client", leader);
    }

    /// Records the wait for a fresh enough state.
    pub fn record_read(self) {
        emit!(&self, "confirm", Instant::now(),);
    }

    /// Records the wait for a lock or an election. `token` is set if the claim was granted.
    /// `behind` lists the tokens of the claims that were ahead in the queue, so that the earlier
    /// holders' spans can be found.
    pub fn record_claim(self, name: &[u8], token: Option<Token>, behind: &[Token], error: Option<&dyn fmt::Display>) {
        let behind = (!behind.is_empty()).then(|| behind.iter().map(Token::to_string).collect::<Vec<_>>().join(" "));
        let (error, lock) = (error.map(ToString::to_string), String::from_utf8_lossy(name));
        emit!(
            &self,
            "lock",
            Instant::now(),
            lock = &*lock,
            token,
            behind = behind.as_deref(),
            error = error.as_deref()
        );
    }
}

/// Starts a span in each of these traces that is recorded.
pub(crate) fn spans(traces: impl IntoIterator<Item = Trace>) -> Vec<TraceSpan> {
    traces.into_iter().filter_map(|trace| trace.span(Instant::now())).collect()
}

/// Nanoseconds since 1970.
fn wall_ns(time: Instant) -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(time.elapsed());
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Starts the span of a request, from its `traceparent` header and its arrival time. `None` if
/// neither a collector nor the audit trail needs a span.
pub(crate) fn request_span(header: Option<&str>, arrived: Instant, is_audited: bool) -> Option<TraceSpan> {
    let trace = header.and_then(Trace::of_header).or_else(|| Trace::begin_here(arrived))?;
    if let Some(span) = trace.span(arrived) {
        if REQUESTS.lets_by(SECOND / REQUESTS_PER_SECOND_MAX, SECOND, arrived) {
            return Some(span);
        }
        SPANS_DROPPED.add_one();
    }
    // The audit trail needs the trace id even if no span is recorded.
    is_audited.then_some(TraceSpan { trace: Trace { sampled: false, ..trace }, parent: 0, begun: arrived })
}

/// A rate limiter. It admits one event per interval, and saves up a limited amount of idle time to
/// allow bursts.
struct Pace(Mutex<Option<Instant>>);

impl Pace {
    fn lets_by(&self, moment: Duration, saved: Duration, now: Instant) -> bool {
        let mut busy_until = self.0.lock();
        let until = busy_until.map_or(now, |until| until.max(now));
        let is_free = until - now <= saved;
        if is_free {
            *busy_until = Some(until + moment);
        }
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn traceparent_headers_are_parsed_and_formatted() {
        for wrong in [
            "",
            "00",
            "00-4bf92f3577b34da6a3ce929d0e0e473-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-+af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        ] {
            assert_eq!(Trace::of_header(wrong), None, "{wrong}");
        }
        let trace = Trace::of_header(HEADER).unwrap();
        assert_eq!((trace.to_string(), trace.id()), (HEADER.to_owned(), HEADER[3..35].to_owned()));
        // Headers of later versions may have more fields.
        let later = Trace::of_header(&format!("01{}-more", &HEADER[2..])).unwrap();
        assert_eq!((later.id, later.span, later.sampled), (trace.id, trace.span, true));
        assert!(!Trace::of_header(&HEADER.replace("-01", "-00")).unwrap().sampled);
    }

    #[test]
    fn tracestate_is_forwarded_with_its_trace() {
        let header = with_state(HEADER, "vendor=a-b,other=1 ");
        let trace = Trace::of_header(&header).unwrap();
        assert_eq!(trace.to_string(), header);
        assert_eq!(trace.child(Instant::now()).trace.state.get().as_deref(), Some("vendor=a-b,other=1"));
        let long = with_state(HEADER, &format!("first=1,second={}", "v".repeat(STATE_BYTES_MAX)));
        assert_eq!(Trace::of_header(&long).unwrap().state.get().as_deref(), Some("first=1"));
        assert_eq!(Trace::of_header(&header.replace("-01-", "-00-")).unwrap().state.get(), None);
        for _ in 0..STATES_MAX {
            State::keep("newer=1");
        }
        assert_eq!(trace.to_string(), HEADER, "its state was evicted");
    }

    #[test]
    fn the_rate_limiter_admits_a_burst_and_then_one_per_interval() {
        let (pace, now, ms) = (Pace(Mutex::new(None)), Instant::now(), Duration::from_millis);
        let by = (0..100).filter(|_| pace.lets_by(ms(10), ms(50), now)).count();
        assert_eq!(by, 6);
        let later = [5, 10, 11, 20].map(|after| pace.lets_by(ms(10), ms(50), now + ms(after)));
        assert_eq!(later, [false, true, false, true]);
    }
}
