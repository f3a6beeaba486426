//! Counts and times the client port's requests for the [metrics](ringfence_metrics), for their
//! callers' [meters](Meter) and for their [traces](ringfence_service::trace). Calls that arrive
//! over a link are counted by the code that reads the link.

use std::{
    borrow::Cow,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use axum::{
    body::Bytes,
    extract::{Request, State},
    middleware::Next,
};
use http::{Extensions, HeaderMap, StatusCode, request::Parts};
use http_body::{Body, Frame, SizeHint};
use ringfence_http::api::Route;
use ringfence_listen::http::{Answer, RequestBody, unary};
use ringfence_metrics::{Certificate, ETCD, GRPC, HTTP, Outcome, Port, Requests};
use ringfence_service::{
    Meter, Service,
    trace::{TraceSpan, with_state},
};
use ringfence_tls::Served;
use tonic::{Code, Status};

/// gRPC's status header. A response without a body has the status in its headers; any other
/// response has it in its trailers.
const STATUS: &str = "grpc-status";
/// The path prefix of etcd's JSON gateway.
const ETCD_JSON: &str = "/v3/";
/// An older prefix for the same calls, which are counted under their current paths.
const ETCD_JSON_BETA: &str = "/v3beta/";
/// etcd's long-lived calls, which are counted as open streams.
const ETCD_STREAMS: [&str; 5] =
    ["Watch/Watch", "Lease/LeaseKeepAlive", "Election/Observe", "Maintenance/Snapshot", "KV/RangeStream"];

/// The certificates of this server's ports, for the metrics.
pub fn certificates() -> Vec<Certificate> {
    let port = |served: &Served| if served.among_members { Port::Peer } else { Port::Client };
    let mut served = ringfence_tls::served();
    // Remove duplicates: the TLS ports for ZooKeeper and Redis use the client port's certificate.
    served.sort_by_key(|served| served.among_members);
    served.dedup();
    served.iter().map(|served| Certificate { port: port(served), ends_s: served.ends.as_secs() }).collect()
}

/// A request in progress. Dropping this value records that the request has ended.
pub struct Ongoing {
    protocol: &'static Requests,
    /// The method's name for the metrics; `None` until the method is known to exist.
    method: Option<String>,
    begun: Instant,
    ended: Ended,
    /// Whether the request is counted in the gauge of open streams.
    is_stream: bool,
    span: Option<TraceSpan>,
    meter: Meter,
}

/// A request's result, as a gRPC code or an HTTP outcome.
#[derive(Clone, Copy)]
enum Ended {
    Call(Code),
    Request(Outcome),
}

impl Ended {
    fn outcome(self) -> Outcome {
        match self {
            Self::Call(code) => Outcome::of_grpc(code as u32),
            Self::Request(outcome) => outcome,
        }
    }
}

impl Ongoing {
    /// Starts measuring, and adds the request's trace to the service that is attached to it.
    fn begin<B>(protocol: &'static Requests, service: &Service, request: &mut http::Request<B>, ended: Ended) -> Self {
        let begun = Instant::now();
        let span = service.span(trace(request.headers()).as_deref(), begun);
        if let Some(span) = &span
            && let Some(attached) = request.extensions_mut().get_mut::<Service>()
        {
            *attached = attached.in_trace(span.trace());
        }
        Self { protocol, method: None, begun, ended, is_stream: false, span, meter: meter(request.extensions()) }
    }

    /// Starts measuring a gRPC call. The path shows whether the call belongs to the native API or
    /// to etcd's API.
    pub fn call<B>(service: &Service, request: &mut http::Request<B>) -> Self {
        let path = request.uri().path();
        let protocol = if ringfence_etcd::transport::is_served(path) { &ETCD } else { &GRPC };
        // Strip the package, which leaves `Service/Method`.
        let name = path.rsplit_once('.').map_or(path, |(_, name)| name).to_owned();
        let mut ongoing = Self::begin(protocol, service, request, Ended::Call(Code::Cancelled));
        ongoing.is_stream = std::ptr::eq(protocol, &ETCD) && ETCD_STREAMS.contains(&&*name);
        if ongoing.is_stream {
            protocol.stream_begun(&name);
        }
        ongoing.method = Some(name);
        ongoing
    }

    /// Counts the bytes of a gRPC call's messages for its caller.
    pub fn count_body(&self, request: http::Request<RequestBody>) -> http::Request<RequestBody> {
        let meter = self.meter.clone();
        request.map(|body| body.counted(move |bytes| meter.received(bytes)))
    }

    /// Wraps a call's answer, so that the measurement ends with the answer's last byte.
    pub fn answered(mut self, answer: Answer) -> Answer {
        match answer {
            Answer::Unary(outcome) => {
                self.read_outcome(&outcome);
                Answer::Unary(outcome)
            }
            Answer::Begun(outcome) => Answer::Begun(Box::pin(async move {
                let outcome = outcome.await;
                self.read_outcome(&outcome);
                outcome
            })),
            Answer::Response(response) => {
                self.read_status(response.headers());
                Answer::Response(response.map(|body| tonic::body::Body::new(Followed { body, ongoing: self })))
            }
        }
    }

    fn read_outcome(&mut self, outcome: &unary::Outcome) {
        self.meter.sent(outcome.as_ref().map_or(0, |message| message.framed.len()));
        self.set_code(outcome.as_ref().err().map_or(Code::Ok, Status::code));
    }

    fn read_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = headers.get(STATUS) {
            self.set_code(Code::from_bytes(status.as_bytes()));
        }
    }

    fn set_code(&mut self, code: Code) {
        self.ended = Ended::Call(code);
        if code == Code::Unimplemented && !self.is_stream {
            self.method = None;
        }
        if code != Code::Ok && std::ptr::eq(self.protocol, &ETCD) {
            // etcd's errors have no `ErrorInfo`, so count them under the name of their gRPC code.
            ringfence_metrics::refused(reason(code));
        }
    }
}

/// Returns the trace context from the client's headers (W3C Trace Context).
fn trace(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let parent = headers.get("traceparent")?.to_str().ok()?;
    let states = headers.get_all("tracestate").iter().filter_map(|state| state.to_str().ok());
    let states: Vec<&str> = states.collect();
    Some(if states.is_empty() { parent.into() } else { with_state(parent, &states.join(",")).into() })
}

fn meter(extensions: &Extensions) -> Meter {
    extensions.get().map(Service::meter).cloned().unwrap_or_default()
}

/// Counts a request that the transport has refused for its caller.
pub fn refused(head: &Parts) {
    let path = head.uri.path();
    let is_etcd = ringfence_etcd::transport::is_served(path) || path.starts_with(ETCD_JSON);
    let native = if path.starts_with("/ringfence.") { &GRPC } else { &HTTP };
    meter(&head.extensions).count(if is_etcd { &ETCD } else { native }, "other", Outcome::Failed);
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        let outcome = self.ended.outcome();
        // A call may be cancelled before it is routed, so its method may not exist. Use the name as
        // a label only if the metrics already have that label.
        let is_sure = |method: &&str| outcome != Outcome::Cancelled || self.protocol.knows(method);
        let method = self.method.as_deref().filter(is_sure).unwrap_or("other");
        match self.ended {
            Ended::Call(code) => self.protocol.call_ended(method, code as u32, self.begun.elapsed()),
            Ended::Request(outcome) => self.protocol.ended(method, outcome, self.begun.elapsed()),
        }
        self.meter.count(self.protocol, method, outcome);
        if self.is_stream {
            self.protocol.stream_ended(method);
        }
        if let Some(span) = self.span.take() {
            span.record_request(self.protocol.door(), method, outcome);
        }
    }
}

/// Middleware that measures all requests other than gRPC.
pub async fn request(State(service): State<Service>, mut request: Request, next: Next) -> axum::response::Response {
    let path = request.uri().path();
    let path = path.strip_prefix(ETCD_JSON_BETA).map_or_else(|| path.to_owned(), |call| [ETCD_JSON, call].concat());
    let protocol = if path.starts_with(ETCD_JSON) { &ETCD } else { &HTTP };
    let mut ongoing = Ongoing::begin(protocol, &service, &mut request, Ended::Request(Outcome::Cancelled));
    ongoing.meter.received(request.uri().path_and_query().map_or(0, |target| target.as_str().len()));
    if !request.body().is_end_stream() {
        let meter = ongoing.meter.clone();
        request = request.map(|body| axum::body::Body::new(Counted { body, meter }));
    }
    let answer = next.run(request).await;
    ongoing.ended = Ended::Request(Outcome::of_http(answer.status().as_u16()));
    ongoing.method = match answer.extensions().get::<&'static Route>() {
        Some(route) => Some(format!("{} {}", route.method, route.path)),
        // Clients can send any path, so use it as a metric label only if the request succeeded or
        // the metrics already have that label.
        None => {
            let is_found = matches!(answer.status(), StatusCode::OK | StatusCode::NOT_MODIFIED);
            Some(path).filter(|path| is_found || protocol.knows(path))
        }
    };
    answer.map(|body| axum::body::Body::new(Followed { body, ongoing }))
}

/// A request body whose bytes count for its caller.
struct Counted {
    body: axum::body::Body,
    meter: Meter,
}

impl Body for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.meter.received(data_bytes(frame.as_ref()));
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn data_bytes<E>(frame: Option<&Result<Frame<Bytes>, E>>) -> usize {
    frame.and_then(|frame| frame.as_ref().ok()?.data_ref()).map_or(0, Bytes::len)
}

/// A response body that ends the request's measurement when the body is dropped.
struct Followed<B> {
    body: B,
    ongoing: Ongoing,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Followed<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.ongoing.meter.sent(data_bytes(frame.as_ref()));
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            self.ongoing.read_status(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Returns a code's name as gRPC's documentation spells it.
fn reason(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
