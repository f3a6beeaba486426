//! Exports traces to a collector with OTLP over gRPC.
//!
//! [Spans](ringfence_service::trace) wait in a bounded queue, and are sent in batches. If the queue
//! is full or the collector refuses a batch, those spans are counted and dropped. So no request
//! ever waits for the collector.

use std::{
    borrow::Cow,
    convert::Infallible,
    fmt,
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState},
};
use opentelemetry_otlp::{SpanExporter, WithTonicConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks},
};
use ringfence_input::typed::variable;
use ringfence_metrics::{SPANS_DROPPED, SPANS_SENT};
use ringfence_server::config::{
    Settings,
    collector::{self, Choice},
};
use ringfence_tls::{Connector, Group, Source};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tonic::transport::Endpoint;
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// Maximum number of queued spans, a few hundred bytes each.
const WAITING_MAX: usize = 8192;
/// Maximum number of spans in a batch, and the pause between batches.
const TOGETHER_MAX: usize = 1024;
const TOGETHER_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping server waits for the collector to accept the remaining spans.
const END_PATIENCE: Duration = Duration::from_millis(500);

/// The environment variables that name the CA file for verifying the collector's certificate.
const CERTIFICATES: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "OTEL_EXPORTER_OTLP_CERTIFICATE"];

/// The `tracing` layer that queues the server's spans.
pub struct Spans(mpsc::Sender<SpanData>);

/// Reads the queue, and exports its spans.
pub struct Collector {
    waiting: mpsc::Receiver<SpanData>,
    endpoint: String,
    /// Warnings about invalid variables that were ignored.
    ignored: Vec<String>,
    exporter: Option<SpanExporter>,
    fails: bool,
}

/// Creates the queue and its collector, or returns `None` if tracing is off.
///
/// # Errors
/// The reason why traces can't be sent.
pub fn begin(settings: &Settings) -> Result<Option<(Spans, Collector)>, String> {
    let Choice { endpoint, ignored } = collector::choose(settings.otlp_endpoint.as_deref(), variable)?;
    let Some(endpoint) = endpoint else { return Ok(None) };
    let (queue, waiting) = mpsc::channel(WAITING_MAX);
    Ok(Some((Spans(queue), Collector { waiting, endpoint, ignored, exporter: None, fails: false })))
}

impl Collector {
    /// Exports spans while `work` runs, and flushes the remaining spans afterwards.
    pub async fn during<T>(mut self, settings: &Settings, work: impl Future<Output = T>) -> T {
        for wrong in &self.ignored {
            tracing::warn!("{wrong}; the variable is ignored");
        }
        self.exporter = match exporter(&self.endpoint, settings) {
            Ok(exporter) => Some(exporter),
            Err(error) => {
                tracing::warn!(%error, endpoint = self.endpoint, "traces can't be sent");
                None
            }
        };
        let output = tokio::select! {
            biased;
            output = work => output,
            never = self.send_all() => match never {},
        };
        let _ = timeout(END_PATIENCE, self.send()).await;
        output
    }

    async fn send_all(&mut self) -> Infallible {
        loop {
            self.send().await;
            sleep(TOGETHER_PAUSE).await;
        }
    }

    /// Exports all queued spans.
    async fn send(&mut self) {
        while !self.waiting.is_empty() {
            let mut spans = Vec::new();
            self.waiting.recv_many(&mut spans, TOGETHER_MAX).await;
            let count = spans.len() as u64;
            let Some(exporter) = &self.exporter else {
                SPANS_DROPPED.add(count);
                continue;
            };
            match exporter.export(spans).await {
                Ok(()) => {
                    SPANS_SENT.add(count);
                    self.fails = false;
                }
                Err(error) => {
                    SPANS_DROPPED.add(count);
                    if !std::mem::replace(&mut self.fails, true) {
                        let endpoint = &self.endpoint;
                        tracing::warn!(%error, endpoint, "the collector doesn't accept traces; check that it serves \
                             OTLP over gRPC at this address");
                    }
                }
            }
        }
    }
}

/// Creates the OTLP exporter. Call it within the runtime.
fn exporter(endpoint: &str, settings: &Settings) -> Result<SpanExporter, Box<dyn std::error::Error>> {
    let channel = Endpoint::from_shared(endpoint.to_owned())?.connect_timeout(CONNECT_TIMEOUT);
    let channel = if endpoint.starts_with("https:") {
        let ca = CERTIFICATES
            .into_iter()
            .find_map(variable)
            .ok_or(format!("name the CAs of its certificate in {}", CERTIFICATES[1]))?;
        let group = Group { identity: None, ca: Some(Source::File(PathBuf::from(ca))), member: None };
        channel.connect_with_connector_lazy(Connector::new(group, None)?)
    } else {
        channel.connect_lazy()
    };
    let mut exporter = SpanExporter::builder().with_tonic().with_channel(channel).build()?;
    let defaults = [
        ("service.name", "ringfence"),
        ("service.namespace", &settings.cluster),
        ("service.instance.id", &settings.node.id.to_string()),
        ("service.version", ringfence_version::VERSION),
    ];
    let (attributes, ignored) = collector::resource(&defaults, variable);
    if let Some(wrong) = ignored {
        tracing::warn!("{wrong}; the variable is ignored");
    }
    let attributes = attributes.into_iter().map(|(key, value)| KeyValue::new(key, value));
    exporter.set_resource(&Resource::builder_empty().with_attributes(attributes).build());
    Ok(exporter)
}

impl<S: Subscriber> Layer<S> for Spans {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        match self.0.try_reserve() {
            Ok(place) => {
                let mut recorded = SpanFields::default();
                event.record(&mut recorded);
                place.send(recorded.into());
            }
            Err(_) => SPANS_DROPPED.add_one(),
        }
    }
}

/// The fields of a span.
#[derive(Default)]
struct SpanFields {
    trace: u128,
    span: u64,
    parent: u64,
    state: TraceState,
    name: String,
    /// The span's kind; `None` means internal.
    kind: Option<SpanKind>,
    begun_ns: u64,
    ended_ns: u64,
    error: Option<String>,
    others: Vec<KeyValue>,
}

impl Visit for SpanFields {
    fn record_u128(&mut self, field: &Field, value: u128) {
        if field.name() == "trace" {
            self.trace = value;
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "span" => self.span = value,
            "parent" => self.parent = value,
            "begun_ns" => self.begun_ns = value,
            "ended_ns" => self.ended_ns = value,
            other => self.others.push(KeyValue::new(other, i64::try_from(value).unwrap_or(i64::MAX))),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match (field.name(), value) {
            ("name", _) => value.clone_into(&mut self.name),
            // An unparsable `tracestate` is dropped, as the W3C specification requires.
            ("state", _) => self.state = value.parse().unwrap_or_default(),
            ("error", _) => self.error = Some(value.to_owned()),
            ("kind", "server") => self.kind = Some(SpanKind::Server),
            ("kind", "client") => self.kind = Some(SpanKind::Client),
            (other, _) => self.others.push(KeyValue::new(other, value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.others.push(KeyValue::new(field.name(), format!("{value:?}")));
    }
}

impl From<SpanFields> for SpanData {
    fn from(recorded: SpanFields) -> Self {
        let time = |ns| -> SystemTime { UNIX_EPOCH + Duration::from_nanos(ns) };
        let (trace, span) = (TraceId::from(recorded.trace), SpanId::from(recorded.span));
        Self {
            span_context: SpanContext::new(trace, span, TraceFlags::SAMPLED, false, recorded.state),
            parent_span_id: SpanId::from(recorded.parent),
            parent_span_is_remote: recorded.kind == Some(SpanKind::Server),
            span_kind: recorded.kind.unwrap_or(SpanKind::Internal),
            name: Cow::Owned(recorded.name),
            start_time: time(recorded.begun_ns),
            end_time: time(recorded.ended_ns),
            attributes: recorded.others,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: recorded.error.map_or(Status::Unset, Status::error),
            instrumentation_scope: InstrumentationScope::default(),
        }
    }
}
