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

/// Normalizes one byte of a header's name, as the most lenient service would. CGI and similar
/// interfaces treat `_` as `-`. PHP also treats `.` as `-`, and some servers do so with all
/// punctuation.
pub(super) fn canonical(byte: u8) -> u8 {
    if byte.is_ascii_alphanumeric() { byte.to_ascii_lowercase() } else { b'-' }
}

/// Whether a service may mistake the header `name` for the header `known`. See [`canonical`].
pub(super) fn is_read_as(name: &HeaderName, known: &str) -> bool {
    name.as_str().len() == known.len() && name.as_str().bytes().map(canonical).eq(known.bytes().map(canonical))
}

/// Whether routes are forbidden to set or remove this header, because it is hop-by-hop, frames the
/// message or identifies the user.
pub(super) fn is_reserved(name: &HeaderName) -> bool {
    HOP_BY_HOP.iter().chain(&[SUBJECT, "content-length"]).any(|known| is_read_as(name, known))
}
