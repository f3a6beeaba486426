//! Converts watch requests and events between etcd's messages and the service's types.

use bytes::Bytes;
use prost::Message;
use ringfence_core::{Event, KeyVersion, Span};
use ringfence_service::watch;

use crate::{
    frontend::key_value,
    kv,
    proto::mvccpb::{self, event::EventType},
};

/// Converts a watch's key range, or returns `None` if the range is empty.
///
/// A range that covers one prefix becomes `Span::Prefix`, because a prefix watch costs nothing when
/// other keys change.
pub fn span(key: Bytes, end: Bytes) -> Option<Span> {
    let key = if key.is_empty() { Bytes::from_static(&[0]) } else { key };
    match kv::span(key, end).ok()? {
        Span::Between { start, end } if end <= start => None,
        span => Some(kv::as_prefix(span)),
    }
}

/// Converts events to etcd's form.
pub struct Wording;

impl watch::Wording for Wording {
    /// The size of a fragment, which equals etcd's limit on the size of a request.
    const PART_BYTES: usize = 3 << 19;
    /// Maximum bytes of previous values in one revision. The limit is high, because a Kubernetes
    /// API server ends a watch if an event lacks the previous value. It applies only to a deletion
    /// whose events would take a large part of the member's memory.
    const PREV_BYTES_MAX: usize = 256 << 20;
    const PREV_BYTES_IN_PARTS_MAX: usize = usize::MAX;

    type Event = mvccpb::Event;

    fn event(event: &Event, with_prev: bool) -> mvccpb::Event {
        let prev_kv = if with_prev { event.prev().map(key_value) } else { None };
        mvccpb::Event { prev_kv, ..change(event.version()) }
    }

    fn bytes(event: &mvccpb::Event) -> usize {
        event.encoded_len()
    }
}

/// Builds the event that created this version, without the previous version.
pub fn change(version: KeyVersion) -> mvccpb::Event {
    let kind = if version.deleted { EventType::Delete } else { EventType::Put };
    mvccpb::Event { r#type: kind.into(), kv: Some(key_value(version)), prev_kv: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_cover_a_prefix_become_prefixes() {
        let span = |key, end| span(Bytes::from_static(key), Bytes::from_static(end));
        let prefix = |prefix| Some(Span::Prefix(Bytes::from_static(prefix)));
        assert_eq!(span(b"a/", b"a0"), prefix(b"a/"));
        assert_eq!(span(b"a\xff", b"b"), prefix(b"a\xff"));
        assert_eq!(span(b"", b"\0"), prefix(b""));
        assert_eq!(span(b"", b""), Some(Span::Key(Bytes::from_static(b"\0"))));
        assert_eq!(span(b"a", b"\0"), Some(Span::From(Bytes::from_static(b"a"))));
        assert_eq!((span(b"b", b"a"), span(b"b", b"b")), (None, None));
        for (start, end) in [(&b"a"[..], &b"c"[..]), (b"a/", b"b"), (b"\xff", b"\xff\xff"), (b"ab", b"b")] {
            let between = Span::Between { start: Bytes::from_static(start), end: Bytes::from_static(end) };
            assert_eq!(span(start, end), Some(between));
        }
    }
}
