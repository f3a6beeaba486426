//! The fuzz target for HTTP request lines.

use axum::http::{Method, Uri};

use crate::api;

/// Parses one request per line: a method, a space, and a path with its parameters.
pub fn http_requests(bytes: &[u8]) {
    for line in bytes.split(|byte| *byte == b'\n') {
        let Some(blank) = line.iter().position(|byte| *byte == b' ') else { continue };
        let (method, path) = (&line[..blank], &line[blank + 1..]);
        if let (Ok(method), Ok(uri)) = (Method::from_bytes(method), Uri::try_from(path)) {
            // Errors are fine here: the fuzzer looks only for panics.
            let _ = api::read(&method, &uri);
        }
    }
}
