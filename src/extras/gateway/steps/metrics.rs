//! A worker's metrics, for Prometheus. Labels name the saga and its steps, never runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderValue, Request, Response, StatusCode, header};
use parking_lot::Mutex;
use ringfence_metrics::{Bounds, Histogram, Text};
use ringfence_patterns::{Report, RunState, Stuck, Worker, WorkerLoad};
use tokio::net::TcpListener;

use crate::outgoing::{Body, full};
use crate::proxy::listen;

const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLI;
const CALLS: Bounds = Bounds {
    limits: &[10 * MILLI, 50 * MILLI, 250 * MILLI, SECOND, 5 * SECOND, 15 * SECOND, 60 * SECOND, 600 * SECOND],
    per_unit: SECOND,
};
/// The reasons for a stuck run that a worker can observe. The remaining reasons apply only to runs
/// that no worker has taken.
const CAUSES: [Stuck; 5] = [Stuck::Failing, Stuck::Input, Stuck::Changed, Stuck::Crashes, Stuck::Room];

/// The durations of a step's attempts, and the count of each outcome.
type Attempts = (Histogram, BTreeMap<&'static str, u64>);

/// The metrics of one worker.
pub struct Metrics {
    saga: String,
    figures: Mutex<Figures>,
}

#[derive(Default)]
struct Figures {
    started: u64,
    done: u64,
    undone: u64,
    /// The attempts, keyed by the step's name and by whether they were undos.
    attempts: BTreeMap<(String, bool), Attempts>,
    load: WorkerLoad,
    shares: usize,
    trouble: Option<String>,
}

impl Metrics {
    /// Creates the metrics for the saga with this name.
    pub fn new(saga: &str) -> Arc<Self> {
        Arc::new(Self { saga: saga.to_owned(), figures: Mutex::default() })
    }

    /// Counts an event. Call it from [`Saga::observe`](ringfence_patterns::Saga::observe).
    pub fn count(&self, report: Report<'_>) {
        let mut figures = self.figures.lock();
        match report {
            Report::Started => figures.started += 1,
            Report::Ended { outcome: RunState::Done, .. } => figures.done += 1,
            Report::Ended { .. } => figures.undone += 1,
            Report::Attempt { step, took, outcome, .. } => {
                let entry = figures.attempts.entry((step.name().to_owned(), step.is_undo()));
                let (durations, outcomes) = entry.or_insert_with(|| (Histogram::new(&CALLS), BTreeMap::new()));
                durations.took(took);
                *outcomes.entry(outcome).or_default() += 1;
            }
            _ => {}
        }
    }

    /// Updates the gauges.
    pub fn sample(&self, worker: &Worker) {
        let mut figures = self.figures.lock();
        (figures.load, figures.shares) = (worker.load(), worker.shares().len());
        figures.trouble = worker.trouble().map(|error| error.to_string());
    }

    /// Serves `/metrics` and `/health` until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        listen::serve_monitors(listener, move |request| self.answer(&request)).await;
    }

    fn answer<B>(&self, request: &Request<B>) -> Response<Body> {
        let (status, kind, text) = match request.uri().path().trim_end_matches('/') {
            "/metrics" => (StatusCode::OK, "text/plain; version=0.0.4", self.text()),
            // Report an outage of the cluster but still answer 200, because restarting the worker
            // wouldn't help.
            "/health" => {
                let health = serde_json::json!({ "trouble": self.figures.lock().trouble });
                (StatusCode::OK, "application/json", health.to_string())
            }
            _ => (StatusCode::NOT_FOUND, "text/plain", "this port has /metrics and /health\n".to_owned()),
        };
        let mut response = Response::new(full(text));
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }

    fn text(&self) -> String {
        let (figures, saga, mut text) = (self.figures.lock(), ("saga", self.saga.as_str()), Text::default());
        for (name, kind, help, value) in [
            ("saga_runs_started_total", "counter", "New runs that this worker took.", figures.started as usize),
            ("saga_runs_waiting", "gauge", "Runs that wait for a time, a signal or a service.", figures.load.waiting),
            ("saga_calls", "gauge", "Calls that are under way.", figures.load.calls),
            ("saga_shares", "gauge", "Shares that this worker owns, of 64.", figures.shares),
            ("saga_trouble", "gauge", "1 while this worker waits for the cluster.", figures.trouble.iter().len()),
        ] {
            text.family(name, kind, help);
            text.sample(name, &[saga], value);
        }
        let name = "saga_runs_ended_total";
        text.family(name, "counter", "Runs that this worker ended.");
        text.sample(name, &[saga, ("outcome", "done")], figures.done);
        text.sample(name, &[saga, ("outcome", "undone")], figures.undone);
        let name = "saga_runs_stuck";
        text.family(name, "gauge", "Runs that need an operator.");
        for cause in CAUSES {
            let count = figures.load.stuck.iter().filter(|stuck| **stuck == cause).count();
            text.sample(name, &[saga, ("cause", cause.as_str())], count);
        }
        let attempts = figures.attempts.iter().map(|((step, is_undo), counted)| {
            ([saga, ("step", step.as_str()), ("undo", if *is_undo { "true" } else { "false" })], counted)
        });
        let name = "saga_attempts_total";
        text.family(name, "counter", "Attempts to do or undo a step.");
        for ([saga, step, undo], (_, outcomes)) in attempts.clone() {
            outcomes
                .iter()
                .for_each(|(outcome, count)| text.sample(name, &[saga, step, undo, ("outcome", outcome)], *count));
        }
        let name = "saga_attempt_duration_seconds";
        text.family(name, "histogram", "The duration of those attempts.");
        attempts.for_each(|(labels, (durations, _))| text.histogram(name, &labels, durations));
        text.finish()
    }
}
