//! Limits of what is taken from connections.

use std::time::Duration;

/// Bytes of one gRPC message. The largest request of the state (two values of 1 MiB with their
/// keys) fits with room for the wire's own bytes; a larger one is refused by its length, before it
/// is read.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Calls that go on in one turn of a connection, and that begin in one of a pipeline: few enough
/// that ten other busy connections hold one up for some milliseconds, and enough that a write is
/// worth its while.
pub const CALLS_PER_TURN: usize = 64;

/// Connections at a time. A client has two: one of gRPC, which costs some 30 KiB when idle, and a
/// link, which costs 10, so that these are about 650 MiB. One more is closed at once, so that those
/// that are open go on.
pub const CONNECTIONS_MAX: usize = 32_768;

/// Files that are kept for the log, the snapshots and the other members, out of what the system
/// allows.
pub const FILES_RESERVED: usize = 256;

/// Calls that go on at a time, of one connection and of one link. The next ones wait until one is
/// over.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 2048;

/// Calls of one connection that last: they wait for a lock, or are streams. They don't count among
/// those that go on, or a client that waits for many locks could give none back. More are refused.
pub const LASTING_CALLS_MAX: usize = 32_768;

/// Requests that a client may have open on a connection with HTTP/2, with those that wait here
/// until others are over.
pub const REQUESTS_OPEN_MAX: u32 = 2 * LASTING_CALLS_MAX as u32;

/// How long a connection may take to say its first byte. Load balancers and browsers open some
/// before they need them, and keep them for a minute.
pub const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(75);

/// How long a TLS handshake may take, and the preface of HTTP/2 or of a link.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a silent client is asked whether it is there, so that calls and connections of a
/// machine that was switched off don't stay open.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long it may take to answer that.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Streams that were reset before the server looked at them; one more closes the connection,
/// against the attack that is called rapid reset. The customary 20 are reached by honest clients,
/// too: when the server stalls for a moment, all calls with short deadlines end together, and the
/// watches and writes beside them must not go as well.
pub const PENDING_RESETS_MAX: usize = STREAMS_PER_CONNECTION_MAX as usize;

/// Bytes of a call's headers. Ours have none of their own; 16 KiB are customary.
pub const HEADER_BYTES_MAX: u32 = 16 << 10;

/// How long a request's headers may take over HTTP/1.1.
pub const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection with HTTP/1.1 may rest between two requests. A load balancer must close it
/// first, or it sends a request into a connection that is being closed: Amazon's do after a minute
/// unless told otherwise, and Google's after ten.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(620);

/// Bytes that are read ahead, or wait to be written, on a connection with HTTP/1.1; and so the most
/// that a request's headers may have there.
pub const HTTP1_BUFFER_BYTES: usize = 64 << 10;

/// Bytes that a connection may send on one stream before the server has read them: one whole
/// message.
pub const STREAM_WINDOW_BYTES: u32 = MESSAGE_BYTES_MAX as u32;

/// Bytes that a connection may send on all its streams before the server has read them.
pub const CONNECTION_WINDOW_BYTES: u32 = 2 * STREAM_WINDOW_BYTES;
