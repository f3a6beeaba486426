//! What the transport refuses by itself, with the reasons of this service.

use http::Response;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use tonic::{Status, body::Body};

use crate::errors::{is_too_large, request_too_large};

/// Gives the refusal of a request that is too large its reason. Streams of requests are seen to
/// where they are read.
pub fn explain(status: Status) -> Status {
    if is_too_large(&status) { request_too_large(MESSAGE_BYTES_MAX) } else { status }
}

/// The same of a response.
pub fn explained(response: Response<Body>) -> Response<Body> {
    match response.extensions().get::<Status>() {
        Some(status) if is_too_large(status) => explain(status.clone()).into_http(),
        _ => response,
    }
}
