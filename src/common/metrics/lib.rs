//! A server's metrics, for Prometheus.
//!
//! Each instrument is a `static` that the measured code updates, with a few atomics and no lock.
//! [`write()`] exports them all. Figures that other parts of the server already keep, such as
//! indexes and key counts, are read at scrape time instead.
//!
//! The number of label values is bounded, since each value creates a time series that never goes
//! away: [`Table`]s have a fixed number of rows. Names of locks, keys and principals are never
//! labels, unless the operator lists them.

pub mod build_info;
mod certificates;
mod histogram;
mod numbers;
pub mod process;
mod recent;
mod requests;
mod table;
mod text;

pub use self::{
    certificates::{CERTIFICATES, Certificate, Certificates, Port},
    histogram::{Bounds, Histogram},
    numbers::{Counter, Gauge},
    recent::Recent,
    requests::{CODES, ETCD, GRPC, HTTP, LINK, Method, Outcome, REDIS, Requests, ZOOKEEPER, writes_failed},
    table::Table,
    text::Text,
};

/// Open watches on this member.
pub static WATCHES: Gauge = Gauge::new();
/// Watches that read history, because they started at a past revision or fell behind.
pub static WATCHES_BEHIND: Gauge = Gauge::new();
/// Watch streams that were aborted, because they weren't read while others waited for memory.
pub static WATCH_STREAMS_ABORTED: Counter = Counter::new();
/// Open connections of clients and other members.
pub static CONNECTIONS: Gauge = Gauge::new();
/// Connections that were closed at once, because too many were open.
pub static CONNECTIONS_REFUSED: Counter = Counter::new();
/// Connected Redis clients.
pub static REDIS_CONNECTIONS: Gauge = Gauge::new();
/// Connected ZooKeeper clients.
pub static ZOOKEEPER_CONNECTIONS: Gauge = Gauge::new();
/// Watches of ZooKeeper clients.
pub static ZOOKEEPER_WATCHES: Gauge = Gauge::new();
/// The time that writes wait in the proposal queue, by kind of write.
pub static WRITE_QUEUE: Table<Histogram> = Table::new();
/// Requests per entry.
pub static ENTRY_REQUESTS: Histogram = Histogram::new(&Bounds::REQUESTS);
/// Time from an entry's proposal on the leader until it is committed and applied there.
pub static ENTRY_COMMIT: Histogram = Histogram::new(&Bounds::LATENCY);
/// Time to write and sync a batch of the log.
pub static LOG_SYNC: Histogram = Histogram::new(&Bounds::LATENCY);
/// Time to apply entries to the state.
pub static APPLY: Histogram = Histogram::new(&Bounds::LATENCY);
/// Durations of the most recent log syncs.
pub static SYNCED: Recent = Recent::new();
/// Durations of applying the most recent entries.
pub static APPLIED: Recent = Recent::new();
/// Time from a claim of a lock or an election until it is granted.
pub static LOCK_WAIT: Histogram = Histogram::new(&Bounds::LOCK);
/// Time from a claim's grant until its release.
pub static LOCK_HOLD: Histogram = Histogram::new(&Bounds::LOCK);
/// Holds that were lost while this member led, by the causes in [`LOSS_CAUSES`].
pub static LOCKS_LOST: [Counter; LOSS_CAUSES.len()] = [const { Counter::new() }; LOSS_CAUSES.len()];
/// The labels of [`LOCKS_LOST`].
pub const LOSS_CAUSES: [&str; 4] = ["expired", "forced", "session_closed", "gave_up"];
/// ZooKeeper sessions that expired or were closed by an operator while they owned nodes, and while
/// this member led.
pub static ZOOKEEPER_SESSIONS_LOST: Counter = Counter::new();
/// The cluster's outages that have ended since this member started.
pub static OUTAGES: Counter = Counter::new();
/// Their total length.
pub static OUTAGE_MS: Counter = Counter::new();
/// When this member last sent a whole backup, in milliseconds since 1970.
pub static BACKUP_WALL_MS: Gauge = Gauge::new();

/// Spans that a collector accepted.
pub static SPANS_SENT: Counter = Counter::new();
/// Spans dropped because the collector didn't accept them, or because there were too many spans.
pub static SPANS_DROPPED: Counter = Counter::new();
/// Log lines dropped because their reader didn't take them.
pub static LOG_LINES_DROPPED: Counter = Counter::new();

static REFUSALS: Table<Counter> = Table::new();

/// Counts a request that was refused, or failed, for this reason.
pub fn refused(reason: &'static str) {
    REFUSALS.row(reason).add_one();
}

/// Writes all instruments.
pub fn write(text: &mut Text) {
    requests::write(text);
    text.family("refusals_total", "counter", "Requests that were refused or failed, by reason.");
    for (reason, count) in REFUSALS.rows() {
        text.sample("refusals_total", &[("reason", reason)], count.get());
    }
    text.family(
        "write_queue_seconds",
        "histogram",
        "Time that writes wait in this member's queue before they are proposed.",
    );
    for (kind, waited) in WRITE_QUEUE.rows() {
        text.histogram("write_queue_seconds", &[("kind", kind)], waited);
    }
    for (name, help, histogram) in [
        ("entry_requests", "Requests per proposed log entry.", &ENTRY_REQUESTS),
        (
            "entry_commit_seconds",
            "On the leader, from an entry's proposal until it is committed and applied.",
            &ENTRY_COMMIT,
        ),
        ("log_sync_seconds", "Writing a batch to the log and syncing it.", &LOG_SYNC),
        ("apply_seconds", "Applying an entry to the state.", &APPLY),
        ("lock_wait_seconds", "From the claim of a lock or an election to its grant.", &LOCK_WAIT),
        ("lock_hold_seconds", "From the grant of a lock or an election to its release.", &LOCK_HOLD),
    ] {
        text.family(name, "histogram", help);
        text.histogram(name, &[], histogram);
    }
    text.family("locks_lost_total", "counter", "Holds of locks and elections that were lost while this member led.");
    for (cause, count) in LOSS_CAUSES.into_iter().zip(&LOCKS_LOST) {
        text.sample("locks_lost_total", &[("cause", cause)], count.get());
    }
    text.single(
        "zookeeper_sessions_lost_total",
        "counter",
        "ZooKeeper sessions that lost their ephemeral nodes while this member led.",
        ZOOKEEPER_SESSIONS_LOST.get(),
    );
    text.single(
        "outages_total",
        "counter",
        "Times of 2 s or more in which the cluster committed nothing.",
        OUTAGES.get(),
    );
    text.single("outage_seconds_total", "counter", "The length of those outages.", OUTAGE_MS.get() as f64 / 1000.0);
    let help = "When this member last sent a whole backup, in seconds since 1970; 0 if it hasn't since its start.";
    text.single("backup_timestamp_seconds", "gauge", help, BACKUP_WALL_MS.get() as f64 / 1000.0);
    certificates::write(text);
    let help = "Connections that were closed at once, because too many were open.";
    text.single("connections_refused_total", "counter", help, CONNECTIONS_REFUSED.get());
    text.family("spans_total", "counter", "Trace spans for the collector, by outcome.");
    for (outcome, count) in [("sent", &SPANS_SENT), ("dropped", &SPANS_DROPPED)] {
        text.sample("spans_total", &[("outcome", outcome)], count.get());
    }
    text.single("log_lines_dropped_total", "counter", "Log lines that no reader took.", LOG_LINES_DROPPED.get());
    for (name, help, gauge) in [
        ("watches", "Open watches on this member.", &WATCHES),
        (
            "watches_behind",
            "Watches that read history, because they started in the past or fell behind.",
            &WATCHES_BEHIND,
        ),
        ("connections", "Open connections of clients and other members.", &CONNECTIONS),
        ("redis_connections", "Connected Redis clients.", &REDIS_CONNECTIONS),
        ("zookeeper_connections", "Connected ZooKeeper clients.", &ZOOKEEPER_CONNECTIONS),
        ("zookeeper_watches", "Watches of ZooKeeper clients.", &ZOOKEEPER_WATCHES),
    ] {
        text.single(name, "gauge", help, gauge.get());
    }
    let help = "Watch streams that were aborted, because they weren't read while others waited for memory.";
    text.single("watch_streams_aborted_total", "counter", help, WATCH_STREAMS_ABORTED.get());
}
