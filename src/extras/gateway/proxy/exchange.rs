//! Tracks one request until its response ends, for the metrics and the access log.

use std::{
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::SystemTime,
};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, SizeHint};
use ringfence_patterns::Address;
use serde::Serialize;
use tokio::time::Instant;

use super::{access_log::AccessLog, headers, refusal::Reason, route_metrics::RouteMetrics, routing::Active};
use crate::outgoing::{Body, BoxError};

/// The status that is recorded when the client disconnects before the response. nginx uses the same
/// number.
const CLIENT_LEFT: u16 = 499;

/// A line of the access log. It omits the query string, which may hold secrets.
#[derive(Default, Serialize)]
struct Line {
    time: String,
    client: Option<IpAddr>,
    method: String,
    host: Option<String>,
    path: String,
    route: Option<String>,
    subject: Option<String>,
    status: u16,
    error: Option<&'static str>,
    instance: Option<String>,
    cached: bool,
    bytes: u64,
    duration_ms: f64,
}

/// Records a request in the metrics and the access log when this value is dropped.
pub(super) struct Exchange {
    began: Instant,
    metrics: Arc<RouteMetrics>,
    log: Option<AccessLog>,
    /// The log line. Its strings are filled in only if the access log is enabled.
    line: Line,
}

impl Exchange {
    pub fn begin<B>(request: &Request<B>, client: IpAddr, metrics: Arc<RouteMetrics>, log: Option<AccessLog>) -> Self {
        let mut line = Line { client: Some(client), status: CLIENT_LEFT, ..Line::default() };
        if log.is_some() {
            line.time = humantime::format_rfc3339_millis(SystemTime::now().max(SystemTime::UNIX_EPOCH)).to_string();
            line.method = request.method().to_string();
            line.host = headers::authority(request).ok().flatten().map(|host| host.to_string());
            line.path = request.uri().path().to_owned();
        }
        Self { began: Instant::now(), metrics, log, line }
    }

    pub fn set_route(&mut self, active: &Active) {
        self.metrics = active.metrics.clone();
        self.line.route = self.log.as_ref().map(|_| active.name.to_string());
    }

    pub fn set_subject(&mut self, subject: &str) {
        self.line.subject = self.log.as_ref().map(|_| subject.to_owned());
    }

    pub fn set_cached(&mut self) {
        self.metrics.cache_hits.add_one();
        self.line.cached = true;
    }

    pub fn end_with(mut self, response: Response<Body>) -> Response<Body> {
        self.line.status = response.status().as_u16();
        self.line.error = response.extensions().get::<Reason>().map(|reason| reason.0);
        self.line.instance = self.log.as_ref().and(response.extensions().get::<Address>()).map(Address::to_string);
        response.map(|body| Counted { body, exchange: self }.boxed_unsync())
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let duration = self.began.elapsed();
        self.metrics.duration.took(duration);
        *self.metrics.requests.lock().entry((self.line.status, self.line.error.unwrap_or_default())).or_default() += 1;
        if let Some(log) = &self.log {
            self.line.duration_ms = duration.as_micros() as f64 / 1000.0;
            log.write(serde_json::to_string(&self.line).unwrap_or_default() + "\n");
        }
    }
}

struct Counted {
    body: Body,
    exchange: Exchange,
}

impl hyper::body::Body for Counted {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => self.exchange.line.bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(_)) => self.exchange.line.error = Some("RESPONSE_BROKEN"),
            None => {}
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
