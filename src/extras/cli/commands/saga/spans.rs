//! Sends a worker's spans to a collector, with OTLP over gRPC.
//!
//! Spans wait in a bounded queue. If the queue is full or the collector fails, spans are dropped,
//! so that no run waits for the collector.

use std::borrow::Cow;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use ringfence_input::{typed, values};
use ringfence_patterns::Report;
use ringfence_tls::{Connector, Group, Source};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::transport::Endpoint;

const QUEUE_MAX: usize = 8192;
const BATCH_MAX: usize = 1024;
const BATCH_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping worker waits for the collector to accept the last spans.
const END_PATIENCE: Duration = Duration::from_secs(2);
/// The usual port for OTLP over gRPC.
const PORT: u16 = 4317;

/// Converts a worker's progress reports into spans.
#[derive(Clone)]
pub struct Spans {
    saga: String,
    queue: mpsc::Sender<SpanData>,
}

/// The task that sends the spans.
pub struct Export(JoinHandle<()>);

/// Reads `OTEL_EXPORTER_OTLP_TRACES_<name>`, or else `OTEL_EXPORTER_OTLP_<name>`.
fn setting(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}")).or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

fn variable(name: &str) -> Option<String> {
    typed::variable(name).map(|value| values::bare(&value).to_owned()).filter(|value| !value.is_empty())
}

/// Starts exporting spans, if `option` or the environment names a collector.
pub fn start(saga: &str, option: Option<&str>) -> Result<Option<(Spans, Export)>, String> {
    let is = |name, value: &str| variable(name).is_some_and(|given| given.eq_ignore_ascii_case(value));
    let is_off = is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none");
    let Some(address) = option.map(str::to_owned).or_else(|| setting("ENDPOINT")).filter(|_| !is_off) else {
        return Ok(None);
    };
    if option.is_none() && setting("PROTOCOL").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("grpc")) {
        return Err(format!("OTEL_EXPORTER_OTLP_PROTOCOL must be grpc, usually with the port {PORT}"));
    }
    let exporter = exporter(&address).map_err(|why| format!("the collector {address:?}: {why}"))?;
    let (queue, queued) = mpsc::channel(QUEUE_MAX);
    Ok(Some((Spans { saga: saga.to_owned(), queue }, Export(tokio::spawn(send(exporter, queued))))))
}

fn exporter(address: &str) -> Result<SpanExporter, Box<dyn std::error::Error>> {
    let (scheme, host) = address.trim().split_once("://").unwrap_or(("http", address.trim()));
    let (scheme, host) = (scheme.to_ascii_lowercase(), host.trim_end_matches('/'));
    if !["http", "https"].contains(&scheme.as_str()) || host.contains('/') {
        return Err(format!("write it like http://127.0.0.1:{PORT}; gRPC has no path").into());
    }
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.contains(']'));
    let host = if has_port { host.to_owned() } else { format!("{host}:{PORT}") };
    ringfence_input::address::check(&host).map_err(|why| format!("it {why}"))?;
    let channel = Endpoint::from_shared(format!("{scheme}://{host}"))?.connect_timeout(CONNECT_TIMEOUT);
    let channel = if scheme == "https" {
        let ca = setting("CERTIFICATE").ok_or("name the CAs of its certificate in OTEL_EXPORTER_OTLP_CERTIFICATE")?;
        let group = Group { identity: None, ca: Some(Source::File(ca.into())), member: None };
        channel.connect_with_connector_lazy(Connector::new(group, None)?)
    } else {
        channel.connect_lazy()
    };
    let mut exporter = SpanExporter::builder().with_tonic().with_channel(channel).build()?;
    let name = variable("OTEL_SERVICE_NAME").unwrap_or_else(|| "ringfence-saga".to_owned());
    exporter.set_resource(&Resource::builder().with_service_name(name).build());
    Ok(exporter)
}

async fn send(exporter: SpanExporter, mut queued: mpsc::Receiver<SpanData>) {
    let (mut spans, mut is_failing) = (Vec::new(), false);
    while queued.recv_many(&mut spans, BATCH_MAX).await > 0 {
        let sent = exporter.export(std::mem::take(&mut spans)).await;
        if let (Err(error), false) = (&sent, is_failing) {
            tracing::warn!(%error, "the collector doesn't accept spans; it must speak OTLP over gRPC");
        }
        is_failing = sent.is_err();
        if queued.len() < BATCH_MAX && !queued.is_closed() {
            tokio::time::sleep(BATCH_PAUSE).await;
        }
    }
}

impl Export {
    /// Sends the last spans. Drop all [`Spans`] first.
    pub async fn finish(self) {
        let _ = tokio::time::timeout(END_PATIENCE, self.0).await;
    }
}

impl Spans {
    /// Queues a span. The span covers either one attempt at a step, or a whole run.
    pub fn add(&self, report: Report<'_>) {
        let now = SystemTime::now();
        let span = match report {
            Report::Attempt { step, took, outcome, why, parent, .. } => {
                let name = format!("{}{}", if step.is_undo() { "undo " } else { "" }, step.name());
                let span = self.span(name, step.id(), step.traceparent(), Some(parent), outcome, why);
                span.map(|span| SpanData { span_kind: SpanKind::Client, start_time: now - took, ..span })
            }
            Report::Ended { id, outcome, why, started_ms, traceparent, parent, .. } => {
                let span = self.span(self.saga.clone(), id, traceparent, parent, outcome.as_str(), why);
                span.map(|span| SpanData {
                    start_time: now.min(UNIX_EPOCH + Duration::from_millis(started_ms)),
                    ..span
                })
            }
            _ => None,
        };
        if let Some(span) = span {
            let _ = self.queue.try_send(span);
        }
    }

    /// Builds a span that ends now.
    fn span(
        &self,
        name: String,
        id: &str,
        traceparent: &str,
        parent: Option<&str>,
        outcome: &'static str,
        why: Option<&str>,
    ) -> Option<SpanData> {
        let ((trace, span), now) = (ids(traceparent)?, SystemTime::now());
        let attributes = [("saga.name", self.saga.as_str()), ("saga.run", id), ("saga.outcome", outcome)];
        Some(SpanData {
            span_context: SpanContext::new(trace, span, TraceFlags::SAMPLED, false, TraceState::default()),
            parent_span_id: parent.and_then(ids).filter(|ids| ids.0 == trace).map_or(SpanId::INVALID, |ids| ids.1),
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: Cow::Owned(name),
            start_time: now,
            end_time: now,
            attributes: attributes.map(|(key, value)| KeyValue::new(key, value.to_owned())).into(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: why.map_or(Status::Unset, |why| Status::error(why.to_owned())),
            instrumentation_scope: InstrumentationScope::default(),
        })
    }
}

fn ids(traceparent: &str) -> Option<(TraceId, SpanId)> {
    let mut parts = traceparent.split('-').skip(1);
    Some((TraceId::from_hex(parts.next()?).ok()?, SpanId::from_hex(parts.next()?).ok()?))
}
