//! The timeouts and backoffs between members that no setting changes, and how they depend on each
//! other.

use std::{iter::successors, time::Duration};

/// For probing a port. A live machine refuses a connection to a closed port within one round trip.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// TLS needs two more round trips, and signatures.
pub const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval and the timeout of gRPC's keepalives.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// A link closes after this long without traffic. Otherwise a connection to a vanished machine
/// would stay open for ever.
pub const SILENCE_MAX: Duration = Duration::from_secs(4);
/// A keepalive beside a snapshot may wait behind a whole window of data, which takes 17 s at
/// 2 Mbit/s.
pub const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a snapshot's transfer may go without progress. This must exceed the time that the
/// receiver needs to sync and install the snapshot after its last chunk.
pub const SNAPSHOT_STALL: Duration = Duration::from_secs(30);
/// The leader stops keeping entries for a snapshot's receiver that acknowledges none for this long.
pub const CATCH_UP_STALL: Duration = Duration::from_secs(30);

/// The first pause before a follower sends a batch again to the same leader.
pub const RESEND_PAUSE_MIN: Duration = Duration::from_millis(25);
/// The first pause after a replication stream has failed, or couldn't be opened.
pub const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Both pauses double up to this one.
pub const BACKOFF_MAX: Duration = Duration::from_millis(400);

const _: () = {
    assert!(PROBE_TIMEOUT.as_millis() <= CONNECT_TIMEOUT.as_millis(), "a probe needs only one round trip");
    assert!(CONNECT_TIMEOUT.as_millis() <= TLS_CONNECT_TIMEOUT.as_millis(), "TLS includes the connection");
    assert!(SILENCE_MAX.as_millis() == 2 * KEEP_ALIVE.as_millis(), "links and gRPC give a member up together");
    assert!(BULK_KEEP_ALIVE_TIMEOUT.as_millis() >= SNAPSHOT_STALL.as_millis(), "a keepalive ends no slow transfer");
    assert!(BACKOFF_MAX.as_millis() < CATCH_UP_STALL.as_millis(), "a backoff doesn't cost a receiver its entries");
};

/// Returns pauses that double from `first` up to `longest`, without an end.
pub fn doubling(first: Duration, longest: Duration) -> impl Iterator<Item = Duration> {
    successors(Some(first), move |pause| Some(longest.min(*pause * 2)))
}
