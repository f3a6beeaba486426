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

/// Whether a service may read a header as `known`. CGI and similar interfaces read `_` as `-`.
pub(super) fn is_read_as(name: &HeaderName, known: &str) -> bool {
    let plain = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    name.as_str().len() == known.len() && name.as_str().bytes().map(plain).eq(known.bytes().map(plain))
}

/// Whether a route must leave this header alone, because it frames the message or names the user.
pub(super) fn is_reserved(name: &HeaderName) -> bool {
    HOP_BY_HOP.iter().chain(&[SUBJECT, "content-length"]).any(|known| is_read_as(name, known))
}
