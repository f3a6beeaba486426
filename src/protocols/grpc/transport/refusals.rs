//! Adds Ringfence's reasons to the transport's own errors.

use http::Response;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use tonic::{Status, body::Body};

use crate::errors::{is_too_large, request_too_large};

/// Replaces the transport's error for an oversized request with `REQUEST_TOO_LARGE`. Handlers of
/// request streams replace that error themselves.
pub fn explain(status: Status) -> Status {
    if is_too_large(&status) { request_too_large(MESSAGE_BYTES_MAX) } else { status }
}

/// Applies `explain` to the status of an HTTP response.
pub fn explained(response: Response<Body>) -> Response<Body> {
    match response.extensions().get::<Status>() {
        Some(status) if is_too_large(status) => explain(status.clone()).into_http(),
        _ => response,
    }
}
