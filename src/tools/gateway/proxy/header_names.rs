//! The headers that the gateway manages itself, and how services may compare header names.

use http::HeaderName;

pub(super) const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];
pub(super) const SUBJECT: &str = "ringfence-subject";

/// Whether a service may treat the header `name` as `known`. CGI and similar interfaces don't
/// distinguish `_` from `-`.
pub(super) fn is_read_as(name: &HeaderName, known: &str) -> bool {
    let plain = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    name.as_str().len() == known.len() && name.as_str().bytes().map(plain).eq(known.bytes().map(plain))
}

/// Whether routes are forbidden to set or remove this header, because it is hop-by-hop, frames the
/// message or identifies the user.
pub(super) fn is_reserved(name: &HeaderName) -> bool {
    HOP_BY_HOP.iter().chain(&[SUBJECT, "content-length"]).any(|known| is_read_as(name, known))
}
