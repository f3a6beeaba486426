//! Sends a request to an instance of the upstream, and retries on other instances if that is safe.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::{
    body::{Body as _, Incoming},
    upgrade::OnUpgrade,
};
use ringfence_patterns::{CallError, Permit};
use tokio::time::{Instant, timeout};

use super::{
    bodies::{Activity, InFlight},
    headers,
    redirects::Redirects,
    refusal::Refusal,
    routing::Active,
    upload::{ClientBody, Progress, Upload},
};
use crate::outgoing::{Body, HttpClient, HttpError, full, uri};

/// Bodies up to this size are buffered, so that the request can be retried on another instance.
const KEPT_BYTES_MAX: u64 = 64 << 10;

enum Payload {
    Kept(Bytes),
    Streamed(Upload),
}

/// A request on its way to an upstream.
pub(super) struct Call<'a> {
    http: &'a HttpClient,
    active: &'a Active,
    method: Method,
    path_and_query: String,
    headers: HeaderMap,
    payload: Payload,
    upgrade: Option<OnUpgrade>,
}

#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error(transparent)]
    Http(HttpError),
    #[error("no response in time")]
    Timeout,
}

impl<'a> Call<'a> {
    /// Prepares a request, to be sent with `headers` instead of its own.
    pub async fn prepare(
        http: &'a HttpClient,
        active: &'a Active,
        mut request: Request<ClientBody>,
        mut headers: HeaderMap,
    ) -> Result<Self, Refusal> {
        let route = &active.route;
        let upgrade = headers::is_websocket(&headers).then(|| hyper::upgrade::on(&mut request));
        let (head, body) = request.into_parts();
        // Strip the prefix by counting segments, because the request may percent-encode characters
        // that the route's path doesn't.
        let skipped = route.stripped().matches('/').count() + 1;
        let rest = head.uri.path().splitn(skipped + 1, '/').nth(skipped).unwrap_or_default();
        let path_and_query = head.uri.query().map_or_else(|| format!("/{rest}"), |query| format!("/{rest}?{query}"));
        let payload = if body.size_hint().exact().is_some_and(|bytes| bytes <= KEPT_BYTES_MAX) {
            let body = timeout(route.within(), body.collect()).await.ok().and_then(Result::ok);
            Payload::Kept(body.ok_or_else(incomplete)?.to_bytes())
        } else {
            if !headers.contains_key(header::CONTENT_LENGTH) {
                headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
            }
            Payload::Streamed(Upload::new(body))
        };
        Ok(Self { http, active, method: head.method, path_and_query, headers, payload, upgrade })
    }

    pub async fn send(mut self) -> Result<Response<Body>, Refusal> {
        let Active { running, route, .. } = self.active;
        let (upstream, began) = (&running.upstream, Instant::now());
        let mut permit = upstream.admit(&[]).await.inspect_err(|error| {
            if matches!(error, CallError::Nobody) {
                running.failed(error.to_string());
            }
        })?;
        let mut tried = Vec::new();
        loop {
            let fault = match self.attempt(&permit).await? {
                Ok(response) => {
                    // 501 and 505 don't count as failures for the circuit breaker, because any
                    // client can provoke them.
                    permit.record(!matches!(response.status().as_u16(), 500 | 502..=504));
                    return self
                        .respond(response, InFlight { permit, _upstream: upstream.clone(), idle: route.idle() });
                }
                Err(fault) => fault,
            };
            running.failed(format!("{}: {fault}", permit.address()));
            tried.push(permit.address().clone());
            let can_repeat = self.progress() == Progress::Untouched;
            let is_unsent = matches!(fault, Fault::Http(HttpError::Connect(_)));
            if is_unsent && can_repeat && began.elapsed() < route.within() && permit.move_on(&tried) {
                continue;
            }
            permit.record(false);
            drop(permit);
            let is_safe = matches!(fault, Fault::Http(HttpError::Broken(_))) && self.method.is_safe();
            let refusal = self.explain(fault);
            if !is_safe || !can_repeat {
                return Err(refusal);
            }
            permit = upstream.admit(&tried).await.map_err(|_| refusal)?;
        }
    }

    fn progress(&self) -> Progress {
        match &self.payload {
            Payload::Kept(_) => Progress::Untouched,
            Payload::Streamed(upload) => upload.progress(),
        }
    }

    /// Sends the request to one instance. An inner `Err` means that the instance is at fault. An
    /// outer `Err` has another cause, and ends the request without a retry.
    async fn attempt(&mut self, permit: &Permit) -> Result<Result<Response<Incoming>, Fault>, Refusal> {
        let activity = Activity::new();
        let mut request = Request::new(match &self.payload {
            Payload::Kept(bytes) => full(bytes.clone()),
            Payload::Streamed(upload) => upload.stream(activity.clone()),
        });
        let url = uri(permit.address(), &self.path_and_query);
        *request.uri_mut() = url.map_err(|_| Refusal::bad_request("the URL is too long"))?;
        *request.method_mut() = self.method.clone();
        *request.headers_mut() = self.headers.clone();
        let answer = tokio::select! {
            biased;
            () = permit.lost() => return Err(CallError::Lost.into()),
            response = self.http.send(request) => response.map_err(Fault::Http),
            () = activity.stalled(self.active.route.within()) => Err(Fault::Timeout),
        };
        match (answer, self.progress()) {
            (Err(_), Progress::Broken) | (Err(Fault::Timeout), Progress::AwaitsClient) => Err(incomplete()),
            // Don't blame the instance: it may have closed the connection because the client's
            // upload is slow.
            (Err(fault), Progress::AwaitsClient) => Err(self.explain(fault)),
            (answer, _) => Ok(answer),
        }
    }

    fn explain(&self, fault: Fault) -> Refusal {
        match fault {
            Fault::Http(error) => Refusal::new(StatusCode::BAD_GATEWAY, "UPSTREAM_FAILED", error.to_string()),
            Fault::Timeout => {
                let message = format!("the service didn't answer within {:?}", self.active.route.within());
                Refusal::new(StatusCode::GATEWAY_TIMEOUT, "UPSTREAM_TIMEOUT", message)
            }
        }
    }

    fn respond(mut self, mut response: Response<Incoming>, call: InFlight) -> Result<Response<Body>, Refusal> {
        let switches = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let client = self.upgrade.take().filter(|_| headers::is_websocket(response.headers()));
        headers::remove_hop_by_hop(response.headers_mut(), switches);
        // Reset the version, so that an HTTP/1.0 response doesn't end the client's keep-alive
        // connection.
        *response.version_mut() = http::Version::HTTP_11;
        let (route, path) = (&self.active.route, self.path_and_query.split('?').next().unwrap_or_default());
        let (instance, host) = (call.permit.address(), self.headers.get(header::HOST));
        Redirects { instance, host, prefix: route.stripped(), path }.rewrite(response.headers_mut());
        response.extensions_mut().insert(instance.clone());
        if !switches {
            return Ok(response.map(|body| call.download(body)));
        }
        let unasked = || self.explain(Fault::Http(HttpError::Broken("an unexpected upgrade".to_owned())));
        call.tunnel(client.ok_or_else(unasked)?, hyper::upgrade::on(&mut response));
        Ok(response.map(|_| full("")))
    }
}

fn incomplete() -> Refusal {
    Refusal::new(StatusCode::REQUEST_TIMEOUT, "INCOMPLETE_REQUEST", "the body of the request stalled or broke off")
}
