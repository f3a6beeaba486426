//! Checks a request's token against its route, and fetches the issuer's keys from a URL.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header};
use parking_lot::Mutex;
use ringfence_jwt::{Issuer, UNKNOWN_KEY};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{refusal::Refusal, routing::RouteRecord};
use crate::outgoing::HttpClient;

/// Interval between fetches of the keys. A revoked key stays in use for at most this long.
const REFRESH: Duration = Duration::from_secs(60);
/// The pause after a failed fetch. It is also the minimum interval between the fetches that are
/// triggered by tokens with unknown keys.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
const FETCH_TIME_MAX: Duration = Duration::from_secs(10);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// A URL with a JWKS document.
pub(super) struct KeyUrl {
    url: Uri,
    http: HttpClient,
    /// The earliest time at which a token may trigger the next fetch. The mutex stays locked during
    /// a fetch.
    fetching: tokio::sync::Mutex<Instant>,
    trouble: Mutex<Option<String>>,
}

impl KeyUrl {
    pub fn new(url: Uri, http: HttpClient) -> Self {
        Self { url, http, fetching: Instant::now().into(), trouble: Mutex::default() }
    }

    pub fn trouble(&self) -> Option<String> {
        self.trouble.lock().as_ref().map(|why| format!("{} {why}", self.url))
    }

    /// Keeps the keys current until the future is dropped.
    pub async fn follow(&self, issuer: &Issuer) {
        loop {
            let turn = self.fetching.lock().await;
            self.refresh(issuer).await;
            drop(turn);
            sleep(if self.trouble().is_some() { FETCH_PAUSE } else { REFRESH }).await;
        }
    }

    /// Refetches the keys, because a token may be signed by a new key. Does nothing if the keys
    /// have changed since `known_generation`, or were fetched recently.
    async fn catch_up(&self, issuer: &Issuer, known_generation: u64) {
        let mut not_before = self.fetching.lock().await;
        if issuer.generation() == known_generation && *not_before <= Instant::now() {
            // Set `not_before` before the fetch as well as after it, because this future is dropped
            // if the client disconnects during the fetch.
            *not_before = Instant::now() + FETCH_PAUSE;
            self.refresh(issuer).await;
            *not_before = Instant::now() + FETCH_PAUSE;
        }
    }

    async fn refresh(&self, issuer: &Issuer) {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = self.url.clone();
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static("ringfence"));
        *self.trouble.lock() = match timeout(FETCH_TIME_MAX, self.http.fetch(request, DOCUMENT_BYTES_MAX)).await {
            Err(_) => Some(format!("gave no answer within {FETCH_TIME_MAX:?}")),
            Ok(Err(error)) => Some(format!("can't be fetched: {error}")),
            Ok(Ok(response)) if !response.status().is_success() => Some(format!("answered {}", response.status())),
            Ok(Ok(response)) => issuer.set_keys(response.body()).err(),
        };
    }
}

/// Returns the subject of the request's token, if the token meets all of the route's requirements.
pub(super) async fn subject(
    issuer: Option<&Issuer>,
    key_url: Option<&KeyUrl>,
    route: &RouteRecord,
    headers: &HeaderMap,
) -> Result<String, Refusal> {
    let no_keys = || {
        let message = "this route needs a token, and the gateway has no keys to verify it";
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "NO_JWT_KEYS", message)
    };
    let unauthorized = |why: &str| Refusal::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", why);
    let issuer = issuer.ok_or_else(no_keys)?;
    let token =
        bearer(headers).ok_or_else(|| unauthorized("this route needs one header `Authorization: Bearer TOKEN`"))?;
    let generation = issuer.generation();
    let mut verified = issuer.verify_claims(token);
    if let Some(key_url) = key_url.filter(|_| verified.as_ref().is_err_and(|why| why == UNKNOWN_KEY)) {
        key_url.catch_up(issuer, generation).await;
        if !issuer.has_keys() {
            return Err(no_keys());
        }
        verified = issuer.verify_claims(token);
    }
    let token = verified.map_err(|why| unauthorized(&why))?;
    match lacks(route, &token.claims) {
        None => Ok(token.subject),
        Some(what) => Err(Refusal::new(StatusCode::FORBIDDEN, "FORBIDDEN", format!("the token lacks {what}"))
            .with(header::WWW_AUTHENTICATE, r#"Bearer error="insufficient_scope""#)),
    }
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    // Require exactly one header. With a second one, the service might read a token that wasn't
    // verified.
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let (scheme, token) = values.next().filter(|_| values.next().is_none())?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Names the first scope or claim that the route requires and the token doesn't have.
fn lacks(route: &RouteRecord, claims: &Value) -> Option<String> {
    let lists = || [&claims["scope"], &claims["scp"]].into_iter().flat_map(items).filter_map(Value::as_str);
    if let Some(scope) = route.scopes.iter().find(|scope| !lists().flat_map(|it| it.split(' ')).any(|it| it == *scope))
    {
        return Some(format!("the scope {scope:?}"));
    }
    // Compare as text, because the command line can't distinguish the boolean `true` from the
    // string "true".
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let has = |name: &str, allowed: &Value| {
        let claim = claims.get(name).or_else(|| name.split('.').try_fold(claims, |object, part| object.get(part)));
        let mut values = claim.into_iter().flat_map(items).filter(|value| !value.is_null());
        values.any(|value| items(allowed).iter().any(|allowed| text(allowed) == text(value)))
    };
    let (name, _) = route.claims.iter().find(|(name, allowed)| !has(name, allowed))?;
    Some(format!("an allowed value of the claim {name:?}"))
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_token_needs_every_scope_and_one_value_of_each_claim() {
        let admits = |route: Value, claims: Value| lacks(&serde_json::from_value(route).unwrap(), &claims).is_none();
        for (claims, is_enough) in [
            (json!({"scope": "write x read"}), true),
            (json!({"scp": ["read", "write"]}), true),
            (json!({"scope": "read writer"}), false),
            (json!({}), false),
        ] {
            assert_eq!(admits(json!({"scopes": ["read", "write"]}), claims.clone()), is_enough, "{claims}");
        }
        for (claims, is_enough) in [
            (json!({"ok": true, "realm": {"roles": ["x", "admin"]}}), true),
            (json!({"ok": true, "realm.roles": "owner"}), true),
            (json!({"ok": false, "realm.roles": "owner"}), false),
            (json!({"ok": true, "realm": {"roles": "no admin"}}), false),
            (json!({"ok": true}), false),
        ] {
            let route = json!({"claims": {"ok": "true", "realm.roles": ["admin", "owner"]}});
            assert_eq!(admits(route, claims.clone()), is_enough, "{claims}");
        }
    }
}
