//! Adds Ringfence's reasons to the transport's own errors.

use http::Response;
use ringfence_listen::{http::is_overloaded, limits::MESSAGE_BYTES_MAX};
use ringfence_service::limits::RETRY_AFTER_MS;
use tonic::{Status, body::Body};

use crate::errors::{is_too_large, overloaded, request_too_large};

/// Replaces the transport's errors with `REQUEST_TOO_LARGE` and `OVERLOADED`. Handlers of request
/// streams replace the first themselves.
pub fn explain(status: Status) -> Status {
    match status {
        _ if is_too_large(&status) => request_too_large(MESSAGE_BYTES_MAX),
        _ if is_overloaded(&status) => overloaded("requests", RETRY_AFTER_MS),
        _ => status,
    }
}

/// Applies `explain` to the status of an HTTP response.
pub fn explained(response: Response<Body>) -> Response<Body> {
    match response.extensions().get::<Status>() {
        Some(status) if is_too_large(status) || is_overloaded(status) => explain(status.clone()).into_http(),
        _ => response,
    }
}
