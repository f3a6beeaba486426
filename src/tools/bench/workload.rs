//! The workloads, sizes and key order that all measured systems share.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use clap::ValueEnum;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The operation that each client repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Write one of the keys.
    Put,
    /// Read one of the keys, linearizably.
    Get,
    /// Read one of the keys from the contacted member's own state.
    StaleGet,
    /// Four linearizable reads for each write.
    Mixed,
    /// Take and release an uncontended lock.
    Lock,
    /// Take and release one contended lock; measures the wait for the lock.
    Handoff,
    /// Take and release a permit of a semaphore with half as many permits as clients; measures the
    /// wait for the permit.
    Semaphore,
    /// Win one contended election, and resign; measures the wait for the leadership.
    Elect,
    /// Watch all keys while other clients (--writers) write; measures the time from each write to
    /// its event.
    Watch,
    /// Renew a session in a loop; members batch such renewals for 20 ms or more.
    Renew,
    /// Hold a session, which is renewed in the background; measures ten times in each TTL how old
    /// the last acknowledged renewal is.
    Hold,
}

impl Workload {
    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Whether the workload reads keys, which must then be written first.
    #[must_use]
    pub fn reads(self) -> bool {
        matches!(self, Self::Get | Self::StaleGet | Self::Mixed)
    }

    /// Whether an operation is a write. In the mixed workload, the result is `mixed_writes`.
    #[must_use]
    pub fn writes(self, mixed_writes: bool) -> bool {
        self == Self::Put || (self == Self::Mixed && mixed_writes)
    }
}

/// The default number of clients.
pub const CLIENTS: u32 = 64;
/// The default maximum number of connections. Clients share the connections.
pub const CONNECTIONS_MAX: u32 = 64;
/// The default number of writers in the watch workload.
pub const WRITERS: u32 = 1;
/// The default number of keys.
pub const KEYS: u32 = 1000;
/// The default size of a value.
pub const VALUE_BYTES: u32 = 256;
/// The default prefix of all written keys.
pub const PREFIX: &str = "ringfence-bench/";
/// Maximum number of concurrent calls during setup and cleanup, such as calls that write keys or
/// open sessions.
pub const CALLS_AT_ONCE: usize = 256;
/// The TTL of sessions and leases. They are renewed in the background, as in an application.
pub const TTL: Duration = Duration::from_secs(10);

/// The distance between the numbers of the keys that a client uses in turn. A prime far from any
/// power of two keeps the clients on different keys.
const STRIDE: u64 = 7919;
/// In the mixed workload, one in this many operations is a write.
const MIXED: u64 = 5;
/// The number of writes whose start time is kept. Events of older writes aren't measured.
const KEPT: u64 = 100_000;

/// The key with this number, modulo `keys`.
#[must_use]
pub fn key(prefix: &str, number: u64, keys: u64) -> String {
    format!("{prefix}keys/{:08}", number % keys)
}

/// Prefixes that together cover all keys, with at most a thousand keys each. Some systems can't
/// delete much more than a thousand keys in one request.
pub fn thousands(prefix: &str, keys: u64) -> impl Iterator<Item = String> {
    (0..keys.div_ceil(1000)).map(move |number| format!("{prefix}keys/{number:05}"))
}

/// A client's sequence of operations. Each item says whether the operation is a write in the mixed
/// workload, and gives the key's number.
pub fn walk(client: usize) -> impl Iterator<Item = (bool, u64)> {
    (client as u64..).map(|step| (step % MIXED == 0, step.wrapping_mul(STRIDE)))
}

/// The start times of recent writes, keyed by the sequence number in the first bytes of each value.
/// Clones share the map.
#[derive(Clone, Debug, Default)]
pub struct Begun(Arc<Mutex<BTreeMap<u64, Instant>>>);

impl Begun {
    /// Records the start of a write, and puts its number into `value`, which needs at least eight
    /// bytes.
    pub fn note(&self, number: u64, begun: Instant, value: &mut [u8]) {
        if let Some(place) = value.first_chunk_mut() {
            *place = number.to_be_bytes();
        }
        let mut all = self.0.lock();
        all.insert(number, begun);
        all.remove(&number.wrapping_sub(KEPT));
    }

    /// When the write with this value began, if that is known.
    #[must_use]
    pub fn of(&self, value: &[u8]) -> Option<Instant> {
        let number = u64::from_be_bytes(*value.first_chunk()?);
        self.0.lock().get(&number).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_use_different_keys_and_write_one_time_in_five() {
        let of = |client| walk(client).take(20).map(|(_, key)| key % 1000).collect::<Vec<_>>();
        assert_ne!(of(0)[0], of(1)[0]);
        assert_eq!(walk(3).take(20).filter(|(writes, _)| *writes).count(), 4);
        assert_eq!(key("p/", 1007, 1000), "p/keys/00000007");
        assert_eq!(thousands("p/", 1001).collect::<Vec<_>>(), ["p/keys/00000", "p/keys/00001"]);
        assert!(key("p/", 1000, 1001).starts_with("p/keys/00001"));
    }

    #[test]
    fn a_writes_start_time_is_found_by_its_value() {
        let (begun, now, mut value) = (Begun::default(), Instant::now(), vec![b'v'; 16]);
        begun.note(7, now, &mut value);
        assert_eq!(begun.of(&value), Some(now));
        assert_eq!(begun.of(&[b'v'; 16]), None);
        assert_eq!(begun.of(b"short"), None);
        begun.note(7 + KEPT, now, &mut [0; 16]);
        assert_eq!(begun.of(&value), None, "what is too far back is forgotten");
    }
}
