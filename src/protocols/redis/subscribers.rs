//! Counts this member's subscribers, for the replies to `PUBLISH` and `PUBSUB NUMSUB`.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::Span;
use ringfence_service::{
    Service, ServiceError,
    streams::WatchStream,
    watch::{Begin, Filter},
};

use crate::glob;

/// The time limit for matching a channel against patterns. It is enough for thousands of ordinary
/// patterns.
const MATCHING_TIME_MAX: Duration = Duration::from_millis(2);

/// The key prefix for channels. A message on channel `x` is a write to the key `redis/channel/x`.
pub const CHANNELS: &[u8] = b"redis/channel/";

/// Watches the puts to these keys from now on.
pub async fn watch_puts(service: &Service, span: Span) -> Result<WatchStream, ServiceError> {
    WatchStream::open(service, Filter { span, no_put: false, no_delete: true, prev_kv: false }, Begin::Next).await
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Channel,
    Pattern,
}

#[derive(Default)]
pub struct Subscribers(Mutex<BTreeMap<(Kind, Bytes), usize>>);

/// A guard that counts as one subscriber until it is dropped.
pub struct Subscriber(Arc<Subscribers>, (Kind, Bytes));

impl Subscribers {
    pub fn add(self: &Arc<Self>, kind: Kind, name: Bytes) -> Subscriber {
        *self.0.lock().entry((kind, name.clone())).or_default() += 1;
        Subscriber(self.clone(), (kind, name))
    }

    pub fn count_by_name(&self, channel: &Bytes) -> usize {
        self.0.lock().get(&(Kind::Channel, channel.clone())).copied().unwrap_or(0)
    }

    /// Counts a channel's subscribers. Pattern subscriptions that can't be checked within the time
    /// limit are left out, so that other clients' patterns can't make a job fail.
    pub fn count(&self, channel: &Bytes) -> usize {
        let (all, begun) = (self.0.lock(), Instant::now());
        let patterns = all.range((Kind::Pattern, Bytes::new())..).take_while(|_| begun.elapsed() < MATCHING_TIME_MAX);
        let matching = patterns.filter(|((_, pattern), _)| glob::matches(pattern, channel));
        matching.map(|(_, count)| count).chain(all.get(&(Kind::Channel, channel.clone()))).sum()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut all = self.0.0.lock();
        match all.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(all.remove(&self.1)),
        }
    }
}
