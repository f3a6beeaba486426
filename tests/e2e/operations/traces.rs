//! Traces as a collector receives them. Real members export to a gRPC service generated from OTLP's
//! proto files.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    common::v1::{KeyValue, any_value::Value},
    trace::v1::Span,
};
use ringfence_client::{Client, Lock};
use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, http, wait::until};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use crate::common::listen;

/// A span, with the member that exported it.
#[derive(Clone, Debug)]
struct ReceivedSpan {
    member: String,
    span: Span,
    fields: BTreeMap<String, String>,
    resource: BTreeMap<String, String>,
}

#[derive(Clone, Default)]
pub struct Collector(Arc<Mutex<Vec<ReceivedSpan>>>);

fn fields(attributes: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |value: &Value| match value {
        Value::StringValue(text) => text.clone(),
        Value::IntValue(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let value = |field: &KeyValue| field.value.as_ref().and_then(|value| value.value.as_ref()).map(text);
    attributes.iter().map(|field| (field.key.clone(), value(field).unwrap_or_default())).collect()
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for group in request.into_inner().resource_spans {
            let resource = fields(&group.resource.unwrap_or_default().attributes);
            let spans = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            let member = resource.get("service.instance.id").cloned().unwrap_or_default();
            let reported = spans.map(|span| ReceivedSpan {
                member: member.clone(),
                fields: fields(&span.attributes),
                resource: resource.clone(),
                span,
            });
            self.0.lock().unwrap().extend(reported);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Starts the collector and returns its address.
    pub async fn start(&self) -> String {
        let (listener, address) = listen().await;
        let service = TraceServiceServer::new(self.clone());
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(TcpListenerStream::new(listener)));
        format!("http://{address}")
    }

    pub fn spans(&self) -> Vec<Span> {
        self.0.lock().unwrap().iter().map(|reported| reported.span.clone()).collect()
    }

    /// Waits until the spans of `trace` satisfy `complete`, and returns them.
    async fn trace(&self, trace: &str, complete: impl Fn(&[ReceivedSpan]) -> bool) -> Vec<ReceivedSpan> {
        until("the spans of a trace", async || {
            let all = self.0.lock().unwrap().clone();
            let own = |reported: &ReceivedSpan| reported.span.trace_id == bytes(trace);
            let spans: Vec<ReceivedSpan> = all.into_iter().filter(own).collect();
            if complete(&spans) { Ok(spans) } else { Err(names(&spans)) }
        })
        .await
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn names(spans: &[ReceivedSpan]) -> Vec<String> {
    spans.iter().map(|reported| format!("{} of {}", reported.span.name, reported.member)).collect()
}

/// Returns the only child of the span `parent` that has this name.
#[track_caller]
fn below<'a>(spans: &'a [ReceivedSpan], parent: &[u8], name: &str) -> &'a ReceivedSpan {
    let mut found =
        spans.iter().filter(|reported| reported.span.parent_span_id == parent && reported.span.name == name);
    match (found.next(), found.next()) {
        (Some(only), None) => only,
        _ => panic!("one {name} is wanted there: {spans:#?}"),
    }
}

/// Whether the spans of both the request and its apply have arrived.
fn is_whole(spans: &[ReceivedSpan]) -> bool {
    spans.iter().any(|reported| reported.fields.contains_key("door"))
        && spans.iter().any(|reported| reported.span.name == "apply")
}

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER: &str = "00f067aa0ba902b7";

/// Returns the `traceparent` header for a request in this trace.
fn header(trace: &str, sampled: bool) -> String {
    format!("00-{trace}-{CALLER}-0{}", u8::from(sampled))
}

async fn cluster(collector: &Collector) -> TestCluster {
    let endpoint = collector.start().await;
    TestCluster::of(TestCluster::steady(3).http().environment("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint)).await
}

/// Writes a key in a trace. Further header lines may follow the value of `traceparent`.
async fn put(address: &str, traceparent: &str) {
    let head = format!("PUT /v1/kv/traced HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: 1");
    let answer = http::exchange(address, format!("{head}\r\ntraceparent: {traceparent}\r\n\r\nv").as_bytes()).await;
    assert_eq!(answer.unwrap().code, 200);
}

#[tokio::test]
async fn a_write_is_followed_from_its_caller_to_the_member_that_applies_it() {
    const UNSAMPLED: &str = "4bf92f3577b34da6a3ce929d0e0e4737";
    let collector = Collector::default();
    let cluster = cluster(&collector).await;
    let (leader, follower) = (cluster.leader().await.to_string(), cluster.follower().await);
    let address = cluster.node(follower).client_address().to_owned();
    put(&address, &header(UNSAMPLED, false)).await;
    put(&address, &header(TRACE, true)).await;

    let spans = collector.trace(TRACE, is_whole).await;
    let request = below(&spans, &bytes(CALLER), "PUT /v1/kv/{key}");
    assert_eq!((&*request.fields["door"], &*request.fields["outcome"]), ("http", "ok"));
    let write = below(&spans, &request.span.span_id, "write");
    below(&spans, &write.span.span_id, "queue");
    let forward = below(&spans, &write.span.span_id, "forward");
    assert_eq!((&forward.member, &forward.fields["leader"]), (&follower.to_string(), &leader));
    let there = below(&spans, &forward.span.span_id, "write");
    let [queue, commit, apply] = ["queue", "commit", "apply"].map(|name| below(&spans, &there.span.span_id, name));
    assert!([there, queue, commit, apply].iter().all(|reported| reported.member == leader), "{spans:#?}");
    assert_eq!(commit.fields["entry"], apply.fields["entry"]);
    for reported in &spans {
        assert_eq!(reported.resource["service.name"], "ringfence");
        assert!(reported.span.start_time_unix_nano <= reported.span.end_time_unix_nano, "{reported:#?}");
    }
    // The unsampled request was sent earlier, so its spans would have arrived by now.
    let all = collector.0.lock().unwrap();
    assert!(
        all.iter().all(|reported| reported.span.trace_id == bytes(TRACE)),
        "who isn't sampled leaves none: {all:#?}"
    );
}

async fn client(cluster: &TestCluster, trace: &'static str) -> Client {
    let builder = Client::builder([cluster.node(1).endpoint()]).traceparent(|| Some(header(trace, true)));
    builder.build().unwrap()
}

#[tokio::test]
async fn a_wait_names_the_token_ahead_which_leads_to_the_holders_trace() {
    const HOLDS: &str = "0af7651916cd43dd8448eb211c80319c";
    const WAITS: &str = "0af7651916cd43dd8448eb211c80319d";
    let collector = Collector::default();
    let cluster = cluster(&collector).await;
    let held = client(&cluster, HOLDS).await.lock("jobs/nightly").acquire().await.unwrap();
    let waiting = tokio::spawn(Lock::acquire(client(&cluster, WAITS).await.lock("jobs/nightly")));
    cluster.raw(1).until_waiting("jobs/nightly", 1).await;
    let token = held.token().to_string();
    held.release().await.unwrap();
    let next = waiting.await.unwrap().unwrap();

    let lock = async |trace| {
        let has_lock = |spans: &[ReceivedSpan]| spans.iter().any(|reported| reported.span.name == "lock");
        let spans = collector.trace(trace, has_lock).await;
        spans.into_iter().find(|reported| reported.span.name == "lock").unwrap().fields
    };
    let (first, second) = (lock(HOLDS).await, lock(WAITS).await);
    assert_eq!((&first["token"], first.get("behind")), (&token, None));
    assert_eq!((&second["lock"], &second["behind"]), (&"jobs/nightly".to_owned(), &token));
    assert_eq!(second["token"], next.token().to_string());
}

#[tokio::test]
async fn a_collector_that_is_gone_holds_nothing_up() {
    let (nobody, endpoint) = listen().await;
    drop(nobody);
    let cluster = TestCluster::of(Cluster::builder().nodes(1).http().setting("otlp_endpoint", endpoint)).await;
    cluster.leader().await;
    put(cluster.node(1).client_address(), &header("4bf92f3577b34da6a3ce929d0e0e4736", true)).await;
    until("the spans to be given up", async || {
        let figures = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
        let dropped = figures.lines().find_map(|line| line.strip_prefix("ringfence_spans_total{outcome=\"dropped\"} "));
        if dropped.is_some_and(|count| count != "0") { Ok(()) } else { Err(figures) }
    })
    .await;
    cluster.until_logged(1, "the collector doesn't accept traces").await;
}

#[tokio::test]
async fn tracestate_is_on_all_spans_on_every_member() {
    let collector = Collector::default();
    let cluster = cluster(&collector).await;
    cluster.leader().await;
    let address = cluster.node(cluster.follower().await).client_address().to_owned();
    let states = "tracestate: vendor=a-b \r\ntracestate: other=1";
    put(&address, &format!("{}\r\n{states}", header(TRACE, true))).await;
    for reported in collector.trace(TRACE, is_whole).await {
        assert_eq!(reported.span.trace_state, "vendor=a-b,other=1", "{reported:#?}");
    }
}

#[tokio::test]
async fn the_environment_names_the_service_and_its_attributes() {
    let collector = Collector::default();
    let builder = Cluster::builder().nodes(1).environment("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.start().await);
    let builder = builder.environment("OTEL_RESOURCE_ATTRIBUTES", "service.name=locks%20of%20a,team=b");
    let cluster = TestCluster::of(builder).await;
    put(cluster.node(1).client_address(), &header(TRACE, true)).await;
    let spans = collector.trace(TRACE, |spans| !spans.is_empty()).await;
    let resource = &spans[0].resource;
    assert_eq!((&*resource["service.name"], &*resource["team"]), ("locks of a", "b"), "{resource:?}");
}

#[tokio::test]
async fn traces_are_switched_off_and_an_unsupported_protocol_is_reported() {
    let collector = Collector::default();
    let endpoint = collector.start().await;
    for (name, value, said) in [
        ("OTEL_SDK_DISABLED", "true", None),
        ("OTEL_TRACES_EXPORTER", "none", None),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf", Some("no traces are sent: OTEL_EXPORTER_OTLP_PROTOCOL is")),
    ] {
        let builder = Cluster::builder().nodes(1).http().environment("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint);
        let cluster = TestCluster::of(builder.environment(name, value)).await;
        put(cluster.node(1).client_address(), &header(TRACE, true)).await;
        // If both counters are 0, no span was created, so no span can arrive later.
        let figures = http::ask(cluster.node(1).http_address().unwrap(), "GET", "/metrics").await.unwrap().body;
        for outcome in ["sent", "dropped"] {
            let line = format!("ringfence_spans_total{{outcome=\"{outcome}\"}} 0\n");
            assert!(figures.contains(&line), "{name}: {figures}");
        }
        let log = cluster.until_logged(1, "clients are served").await;
        assert_eq!(log.contains("no traces are sent"), said.is_some(), "{log}");
        assert!(said.is_none_or(|said| log.contains(said)), "{log}");
    }
    assert!(collector.0.lock().unwrap().is_empty());
}
