//! Serves the operators' page.
//!
//! The page is plain JavaScript with `lit-html`, jsdiff and the font Inter, and has no build step.
//! Its type annotations are in comments, and `scripts/page` checks them. `files/main.js` describes
//! the folders.

mod files;

use std::{io::Write, sync::OnceLock};

use axum::{
    Router,
    http::{
        HeaderMap, HeaderValue, StatusCode, Uri,
        header::{
            ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
            IF_NONE_MATCH, VARY,
        },
    },
    response::{IntoResponse, Response},
    routing::get,
};
use flate2::{Compression, write::GzEncoder};
use xxhash_rust::xxh3::xxh3_64;

use self::files::FILES;
use crate::problem;

/// The page's content security policy. It allows only this member's own files, and no inline script
/// or style.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);

/// The font's media type. The format is already compressed.
const FONT: &str = "font/woff2";

/// The page at `/`, and its files.
pub fn routes() -> Router {
    Router::new().route("/", get(serve)).route("/page/{*file}", get(serve))
}

async fn serve(uri: Uri, headers: HeaderMap) -> Response {
    let name = uri.path().strip_prefix("/page/").unwrap_or("index.html");
    let Some(index) = FILES.iter().position(|(known, _)| *known == name) else {
        return problem::no_such_path(uri).await.into_response();
    };
    let kind = match name.rsplit_once('.').map(|(_, end)| end) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("woff2") => FONT,
        _ => "text/plain; charset=utf-8",
    };
    let compressed = if kind != FONT && accepts_gzip(&headers) { gzipped(index) } else { None };
    let bytes = compressed.unwrap_or(FILES[index].1);
    let tag = format!("\"{:016x}\"", xxh3_64(bytes));
    let is_known = headers.get(IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    // Browsers revalidate every file, so that they never mix the files of two versions.
    let head = [(ETAG, tag.as_str()), (CACHE_CONTROL, "no-cache"), (CONTENT_TYPE, kind), (VARY, "accept-encoding")];
    let mut response = if is_known {
        (StatusCode::NOT_MODIFIED, head).into_response()
    } else {
        (head, compressed.map(|_| [(CONTENT_ENCODING, "gzip")]), bytes).into_response()
    };
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, POLICY);
    response
}

/// Whether the client lists gzip without a weight, as browsers do. Other clients get the plain
/// file.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let codings = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    codings.split(',').any(|coding| coding.trim().eq_ignore_ascii_case("gzip"))
}

/// Compresses a file when it is first requested.
fn gzipped(index: usize) -> Option<&'static [u8]> {
    static CACHE: [OnceLock<Option<Vec<u8>>>; FILES.len()] = [const { OnceLock::new() }; FILES.len()];
    let compress = || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(FILES[index].1).ok()?;
        encoder.finish().ok()
    };
    CACHE[index].get_or_init(compress).as_deref()
}
