//! Collects all `tracing` events of a world, each with its simulated time. Debug messages are so
//! detailed that two runs with the same trace took the same steps.

use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{BufWriter, Write as _},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    history::{Complaint, History, Machine, Server, Time},
    world,
};

/// The prefixes of the targets whose events the trace includes.
const TARGETS: [&str; 2] = ["ringfence", "openraft"];

/// Where the trace's lines are written. They are hashed in any case.
pub enum To {
    Nowhere,
    Stderr {
        /// Leaves out openraft's lines, except its warnings and errors.
        hides_openraft: bool,
    },
    File(Mutex<BufWriter<File>>),
}

/// A handle to a growing trace. All clones refer to the same trace.
#[derive(Clone)]
pub struct Trace {
    to: Arc<To>,
    detail: bool,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    lines: u64,
    spans: u64,
    hash: Xxh3,
    /// The last line and its time.
    last: (Duration, String),
    /// The servers' warnings, indexed by the server and by the warning's text with its digits
    /// removed.
    complaints: BTreeMap<(Server, String), Complaint>,
}

impl Trace {
    /// Creates an empty trace. If `detail` is true, the trace includes all debug messages.
    /// Otherwise it includes only Ringfence's info messages and all warnings, which is much faster.
    #[must_use]
    pub fn new(to: To, detail: bool) -> Self {
        Self { to: Arc::new(to), detail, inner: Arc::default() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hash of all lines so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.inner().hash.digest()
    }

    /// Returns the last line and its simulated time, to diagnose a world that hangs.
    #[must_use]
    pub fn last(&self) -> (Duration, String) {
        self.inner().last.clone()
    }

    /// Returns the servers' warnings so far.
    #[must_use]
    pub fn complaints(&self) -> Vec<Complaint> {
        self.inner().complaints.values().cloned().collect()
    }

    fn complain(&self, elapsed: Duration, what: &str) {
        let Some(Machine::Server(server)) = world::here() else { return };
        let at = Time::try_from(elapsed.as_nanos()).unwrap_or(Time::MAX);
        let kind = what.chars().filter(|letter| !letter.is_ascii_digit()).collect();
        let complaints = &mut self.inner().complaints;
        let new = || Complaint { server, first: at, last: at, times: 0, what: what.to_owned() };
        let complaint = complaints.entry((server, kind)).or_insert_with(new);
        complaint.last = at;
        complaint.times += 1;
    }

    #[must_use]
    pub fn lines(&self) -> u64 {
        self.inner().lines
    }

    /// Adds the recorded history to the trace. Must run on the world's thread.
    pub fn finish(&self, history: &History) {
        history.calls.iter().for_each(|call| self.add(&format!("{call:?}")));
        history.applied.iter().for_each(|applied| self.add(&format!("{applied:?}")));
        history.watches.iter().for_each(|watch| self.add(&format!("{watch:?}")));
        history.observed.iter().for_each(|observed| self.add(&format!("{observed:?}")));
        history.beliefs.iter().for_each(|belief| self.add(&format!("{belief:?}")));
        history.patterns.iter().for_each(|noted| self.add(&format!("{noted:?}")));
        history.zookeeper.iter().for_each(|connection| self.add(&format!("{connection:?}")));
        history.redis.calls.iter().for_each(|call| self.add(&format!("{call:?}")));
        history.redis.subscriptions.iter().for_each(|subscription| self.add(&format!("{subscription:?}")));
        history.faults.iter().for_each(|fault| self.add(&format!("{fault:?}")));
        // Each new hash map changes the order of the thread's later ones. This line shows a map
        // that only some runs create, as in a lazy static, even if no order has mattered yet.
        self.add(&format!("the next hash map's key: {:x}", RandomState::new().hash_one(0)));
    }

    pub fn add(&self, line: &str) {
        self.write(line, false);
    }

    fn write(&self, line: &str, is_openrafts_detail: bool) {
        let mut inner = self.inner();
        inner.lines += 1;
        inner.hash.update(line.as_bytes());
        inner.hash.update(b"\n");
        match &*self.to {
            To::Nowhere => {}
            To::Stderr { hides_openraft: true } if is_openrafts_detail => {}
            To::Stderr { .. } => eprintln!("{line}"),
            // Ignore a failed write. The user will notice that the file is truncated.
            To::File(file) => _ = writeln!(file.lock().unwrap_or_else(PoisonError::into_inner), "{line}"),
        }
    }
}

impl Subscriber for Trace {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let level = match TARGETS.iter().position(|target| metadata.target().starts_with(target)) {
            Some(_) if self.detail => Level::DEBUG,
            Some(0) => Level::INFO,
            Some(_) => Level::WARN,
            None => return false,
        };
        metadata.is_event() && *metadata.level() <= level
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        let mut inner = self.inner();
        inner.spans += 1;
        span::Id::from_u64(inner.spans)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let time = madsim::time::TimeHandle::try_current();
        let elapsed = time.as_ref().map(|time| time.elapsed()).unwrap_or_default();
        let mut line = format!("{:12.6} {:5} ", elapsed.as_secs_f64(), event.metadata().level());
        let begin = line.len();
        line.push_str(event.metadata().target());
        line.push(':');
        event.record(&mut Words(&mut line));
        if time.is_some() && *event.metadata().level() <= Level::WARN {
            self.complain(elapsed, &line[begin..]);
        }
        self.write(&line, event.metadata().target().starts_with("openraft") && *event.metadata().level() > Level::WARN);
        self.inner().last = (elapsed, line);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// Writes an event's fields as words.
struct Words<'a>(&'a mut String);

impl Visit for Words<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string can't fail.
        let _ = if field.name() == "message" {
            write!(self.0, " {value:?}")
        } else {
            write!(self.0, " {}={value:?}", field.name())
        };
    }
}
