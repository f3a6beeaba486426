//! A parsed request, and helpers that all handlers share.

use axum::{
    body::{Body, HttpBody},
    http::{
        HeaderMap, HeaderName, HeaderValue, StatusCode,
        header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, USER_AGENT},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    Remark,
    levels::LEVEL_NEWEST,
    limits::{self, OWNER_BYTES_MAX},
};
use ringfence_listen::{
    Line,
    body::{self, Unread},
    limits::BODY_TIMEOUT,
};
use ringfence_service::{Freshness, Service};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Frontend,
    params::{Kind, Param, Params},
    path,
};
use crate::Problem;

/// The default number of entries in a response.
const PAGE: u64 = 100;
/// The maximum number of entries in a response.
pub const PAGE_MAX: u64 = 1000;

/// How many entries the answer may have.
pub const LIMIT: Param = Param::new("limit", "Maximum number of entries, 100 by default.", Kind::Number(1, PAGE_MAX));
/// Allows a read from this member's local state.
pub const STALE: Param =
    Param::new("stale", "Answers at once from this member's local state, even without a leader.", Kind::Flag);
/// The minimum revision of a stale read.
pub const MIN_REVISION: Param = Param::new(
    "min_revision",
    "Allows a stale read, but from a state that has at least this revision.",
    Kind::Number(0, i64::MAX as u64),
);

/// The response to a request.
pub type Answer = Result<Response, Problem>;

/// A parsed request.
pub struct Ask {
    /// The parts that all routes share.
    pub frontend: Frontend,
    /// The service, for this request's caller.
    pub service: Service,
    /// The request's path and query string, not decoded.
    pub uri: (String, String),
    /// The key or other name in the path; empty if the route has none.
    pub name: Bytes,
    /// The query parameters.
    pub params: Params,
    /// The request's headers.
    pub headers: HeaderMap,
    /// The request's version of HTTP.
    pub version: axum::http::Version,
    /// The client's connection.
    pub line: Option<Line>,
    /// The unread body. The mutex only makes the request `Sync`.
    pub body: Mutex<Body>,
}

impl Ask {
    /// Returns the read consistency that the parameters `stale` and `min_revision` ask for.
    pub fn freshness(&self) -> Freshness {
        match self.params.number(&MIN_REVISION) {
            Some(revision) => Freshness::AtLeast(revision),
            None if self.params.flag(&STALE) => Freshness::AtLeast(0),
            None => Freshness::Linearizable,
        }
    }

    /// Returns the maximum number of entries in the response.
    pub fn limit(&self) -> usize {
        self.params.number(&LIMIT).unwrap_or(PAGE) as usize
    }

    /// Reads the whole body, up to the size limit of a value.
    ///
    /// # Errors
    /// Fails if the body is too large, breaks off, times out, or finds no memory.
    pub async fn value(&mut self) -> Result<Bytes, Problem> {
        let most = limits::at(LEVEL_NEWEST).value_bytes_max;
        let body = std::mem::take(self.body.get_mut());
        let too_large = || {
            let detail = format!("the body has more than {most} bytes, which is the limit; nothing was done");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "REQUEST_TOO_LARGE", detail)
        };
        if body.size_hint().lower() > most as u64 {
            return Err(too_large());
        }
        body::read(body, most).await.map_err(|why| match why {
            Unread::TooLarge => too_large(),
            Unread::Overloaded => crate::problem::overloaded("requests"),
            Unread::Broken(error) => Problem::invalid(format!("the body broke off: {error}; nothing was done")),
            Unread::TooSlow => {
                let detail = format!("the body didn't end within {} s; nothing was done", BODY_TIMEOUT.as_secs());
                Problem::new(StatusCode::REQUEST_TIMEOUT, "REQUEST_TOO_SLOW", detail)
            }
        })
    }

    /// Responds with JSON, or with 304 if the client's ETag matches.
    pub fn found(&self, answer: &impl Serialize) -> Answer {
        let body = serde_json::to_vec(answer).map_err(|_| Problem::unexpected())?;
        Ok(self.unless_known(&body, format!("\"{:016x}\"", xxh3_64(&body)), "application/json", &[]))
    }

    /// Responds with these bytes and their ETag, or with 304 if the client's ETag matches.
    pub fn unless_known(
        &self,
        body: &[u8],
        tag: String,
        kind: &'static str,
        more: &[(HeaderName, HeaderValue)],
    ) -> Response {
        let known = self.headers.get_all(IF_NONE_MATCH).iter().filter_map(|known| known.to_str().ok());
        let is_known = known.flat_map(|known| known.split(',')).any(|known| {
            let known = known.trim();
            known == "*" || known.strip_prefix("W/").unwrap_or(known) == tag
        });
        let head = [(ETAG, tag), (CACHE_CONTROL, "no-cache".to_owned())];
        let mut response = if is_known {
            (StatusCode::NOT_MODIFIED, head).into_response()
        } else {
            ([(CONTENT_TYPE, kind)], head, body.to_vec()).into_response()
        };
        response.headers_mut().extend(more.iter().cloned());
        response
    }

    /// Returns the URL of the page that follows the entry `after`.
    pub fn next_page(&self, after: &[u8]) -> String {
        let (path, query) = &self.uri;
        let others = query.split('&').filter(|part| !part.is_empty() && !part.starts_with("after="));
        let after = format!("after={}", path::encode(after));
        format!("{path}?{}", others.chain([after.as_str()]).collect::<Vec<_>>().join("&"))
    }

    /// Describes the client by its user agent and address. This is the default description of the
    /// client's session.
    pub fn describe_client(&self) -> String {
        let agent = self.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or("HTTP");
        let place = self.service.principal().address().map(|address| format!(" at {address}")).unwrap_or_default();
        let space = OWNER_BYTES_MAX.saturating_sub(place.len());
        format!("{}{place}", &agent[..agent.floor_char_boundary(space)])
    }

    /// Returns the cause for which the client gave its lock up, if it names one.
    pub fn gave_up(&self) -> Option<Remark> {
        Remark::gave_up(self.headers.get(ringfence_proto::GAVE_UP)?.as_bytes())
    }

    /// Logs an operator's action and its reason.
    pub fn note(&self, what: &str, object: &str, reason: Option<Bytes>) {
        let reason = reason.map(|reason| String::from_utf8_lossy(&reason).into_owned()).unwrap_or_default();
        let principal = self.service.principal().name();
        let peer = self.service.principal().address().map(tracing::field::display);
        tracing::warn!(object, reason, principal, peer, "{what}, over HTTP");
    }
}

/// Responds to a successful write with JSON.
pub fn done(answer: &impl Serialize) -> Answer {
    let body = serde_json::to_vec(answer).map_err(|_| Problem::unexpected())?;
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}
