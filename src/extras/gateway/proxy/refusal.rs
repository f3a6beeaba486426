//! The gateway's own error responses. They name the cause, but reveal no internal address or role.

use http::{
    HeaderName, HeaderValue, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
};
use ringfence_patterns::CallError;
use serde_json::{Value, json};

use crate::outgoing::{Body, full};

/// A response extension that marks an error as the gateway's own, and holds its code.
#[derive(Clone, Copy)]
pub(super) struct Reason(pub &'static str);

#[derive(Debug)]
pub(crate) struct Refusal {
    status: StatusCode,
    reason: &'static str,
    message: String,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Refusal {
    pub fn new(status: StatusCode, reason: &'static str, message: impl Into<String>) -> Self {
        Self { status, reason, message: message.into(), headers: Vec::new() }
    }

    /// Adds a header to the response, replacing any default of that name.
    pub fn with(mut self, name: HeaderName, value: impl ToString) -> Self {
        self.headers.extend(value.to_string().parse().ok().map(|value| (name, value)));
        self
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "BAD_REQUEST", message)
    }

    /// Whether the service may have got the request.
    pub fn may_be_sent(&self) -> bool {
        matches!(self.status, StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT)
    }

    pub fn into_response(self) -> Response<Body> {
        let mut response = json_response(&json!({ "error": self.reason, "message": self.message }));
        *response.status_mut() = self.status;
        response.extensions_mut().insert(Reason(self.reason));
        let headers = response.headers_mut();
        headers.insert("ringfence-error", HeaderValue::from_static(self.reason));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        } else if matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        for (name, value) in self.headers {
            headers.insert(name, value);
        }
        response
    }
}

impl From<CallError> for Refusal {
    fn from(error: CallError) -> Self {
        let (status, reason) = match error {
            CallError::Open => (StatusCode::SERVICE_UNAVAILABLE, "BREAKER_OPEN"),
            CallError::Full => (StatusCode::TOO_MANY_REQUESTS, "LIMIT_REACHED"),
            CallError::Nobody => (StatusCode::SERVICE_UNAVAILABLE, "NO_INSTANCE"),
            CallError::Lost => (StatusCode::BAD_GATEWAY, "SLOT_LOST"),
            CallError::Unusable(error) => {
                let kind = if let ringfence_patterns::Error::Client(error) = &error { error.kind() } else { "invalid" };
                let message = format!("the gateway can't use this upstream's records in the cluster: {kind}");
                return Self::new(StatusCode::SERVICE_UNAVAILABLE, "UPSTREAM_UNUSABLE", message);
            }
        };
        Self::new(status, reason, error.to_string())
    }
}

/// If the response is one of the gateway's own errors, removes what a route's header rules say
/// about caching. Proxies and CDNs obey their own headers before `Cache-Control`.
pub(super) fn forbid_caching(response: &mut Response<Body>) {
    if response.extensions().get::<Reason>().is_none() {
        return;
    }
    let (headers, ends) = (response.headers_mut(), ["cache-control", "surrogate-control", "edge-control", "expires"]);
    let names: Vec<_> =
        headers.keys().filter(|name| ends.iter().any(|end| name.as_str().ends_with(end))).cloned().collect();
    for name in names {
        headers.remove(name);
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

pub(super) fn json_response(value: &Value) -> Response<Body> {
    let mut response = Response::new(full(format!("{value}\n")));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
