//! The result of a consumer's handler.

use std::collections::BTreeMap;

use super::{
    event::{Event, Expected, encode_all},
    records::check_version,
};
use crate::{
    error::{Error, Result},
    names::check_id,
};

/// Maximum number of streams in one handler's reactions. Each stream needs two of a transaction's
/// 128 comparisons.
const STREAMS_MAX: usize = 64;

/// Why a handler failed. Convert any error to this type with `?`, and any string with `.into()`.
pub type HandlerError = Box<dyn std::error::Error + Send + Sync>;

/// An error with which a handler reports that a service it depends on is down. The consumer then
/// retries the event until the outage ends, and counts no failed attempt.
///
/// Failed connections and the cluster's transient errors count as outages even without this
/// wrapper.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Outage(HandlerError);

impl Outage {
    /// Marks an error or a text as an outage.
    pub fn new(cause: impl Into<HandlerError>) -> Self {
        Self(cause.into())
    }
}

/// Whether an error, or one of its causes, is an outage. An outage doesn't count as a failed
/// attempt to handle the event.
pub(super) fn is_outage(error: &(dyn std::error::Error + 'static)) -> bool {
    use std::io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkDown, NetworkUnreachable};
    let is_down = |error: &std::io::Error| {
        matches!(error.kind(), ConnectionRefused | HostUnreachable | NetworkDown | NetworkUnreachable)
    };
    error.is::<Outage>()
        || error.downcast_ref().is_some_and(is_down)
        || error.downcast_ref().is_some_and(Error::is_transient)
        || error.downcast_ref().is_some_and(ringfence_client::Error::is_transient)
        || error.source().is_some_and(is_outage)
}

/// The new events that a handler appends in response to one event. They are stored together with
/// the consumer's position.
#[derive(Debug, Default)]
pub struct Reactions {
    events: Vec<(String, Event)>,
    expected: BTreeMap<String, Expected>,
}

/// The encoded reactions for one stream.
pub(super) struct Append {
    pub(super) expected: Expected,
    pub(super) values: Vec<String>,
}

/// The encoded reactions, keyed by the stream's name.
pub(super) type Appends = BTreeMap<String, Append>;

impl Reactions {
    /// Adds an event to a stream of the same store. One handler call can add at most 100 events, to
    /// at most 64 streams.
    pub fn append(&mut self, stream: impl Into<String>, event: Event) {
        self.events.push((stream.into(), event));
    }

    /// Makes all reactions conditional on a stream's version. If the stream is at another version,
    /// nothing is stored and the handler runs again. Use this when the handler's decision depends
    /// on a state that it folded from that stream.
    pub fn expect(&mut self, stream: impl Into<String>, expected: Expected) {
        self.expected.insert(stream.into(), expected);
    }

    pub(super) fn encode(self) -> Result<Appends> {
        let empty = |expected| Append { expected, values: Vec::new() };
        let mut appends: Appends = self.expected.into_iter().map(|(stream, at)| (stream, empty(at))).collect();
        let (streams, events): (Vec<_>, Vec<_>) = self.events.into_iter().unzip();
        for (stream, value) in streams.into_iter().zip(encode_all(events)?) {
            appends.entry(stream).or_insert_with(|| empty(Expected::Any)).values.push(value);
        }
        if appends.len() > STREAMS_MAX {
            let message = format!("the reactions name {} streams, and the limit is {STREAMS_MAX}", appends.len());
            return Err(Error::invalid(message));
        }
        appends
            .iter()
            .try_for_each(|(stream, append)| check_id("stream", stream).and(check_version(append.expected)))?;
        Ok(appends)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Error as IoError, ErrorKind};

    use super::*;

    #[test]
    fn an_outage_is_found_among_the_causes() {
        #[derive(Debug, thiserror::Error)]
        #[error("the call failed")]
        struct Wrapped(#[source] IoError);
        assert!(is_outage(&Outage::new("down")) && is_outage(&Wrapped(ErrorKind::ConnectionRefused.into())));
        assert!(!is_outage(&Wrapped(ErrorKind::InvalidData.into())) && !is_outage(&Error::invalid("no")));
    }
}
