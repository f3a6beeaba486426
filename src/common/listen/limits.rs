//! Limits on connections and requests.

use std::time::Duration;

/// Maximum size of a gRPC message. This leaves room for the largest request that the state machine
/// accepts, plus protobuf overhead. A larger message is refused as soon as its length prefix is
/// read.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Maximum number of items in all lists of a protobuf request; see [`crate::width`]. Decoded, they
/// take about 10 MiB. The widest valid messages have under 44 000: a pipeline's, full of the
/// shortest operations.
pub const LIST_ITEMS_MAX: usize = 1 << 16;

/// Maximum number of calls that a connection polls, or a pipeline starts, before it yields to other
/// connections. It is small enough that ten busy connections delay another connection by only
/// milliseconds, and large enough that each connection can batch its writes.
pub const CALLS_PER_TURN: usize = 64;

/// An HTTP/2 connection yields to the others once it has read this many bytes. They hold some
/// hundred small requests, which take about a millisecond to parse.
pub const READ_BYTES_PER_TURN: usize = 32 << 10;

/// Maximum number of open connections. Each client opens two: a gRPC connection, which takes about
/// 30 KiB when idle, and a link, which takes 10 KiB. So this many connections need about 650 MiB.
/// Further connections are closed at once, to protect the open ones.
pub const CONNECTIONS_MAX: usize = 32_768;

/// Maximum number of connections that wait to be accepted. After a failure, all clients connect at
/// once, and one that finds no room tries again only after a second. Linux lowers this number to
/// `net.core.somaxconn`.
pub const ACCEPT_BACKLOG: i32 = 32_768;

/// The number of file descriptors reserved for the log, snapshots, peers and monitors, and so
/// unavailable for clients.
pub const FILES_RESERVED: usize = 256;

/// Maximum number of connections on the peer port. Each other member opens up to eight.
pub const PEER_CONNECTIONS_MAX: usize = 1024;

/// Maximum number of connections on a port for health checks and metrics. Each monitor needs one.
pub const MONITORING_CONNECTIONS_MAX: usize = 256;

/// How long a monitor's connection may be silent. It outlasts Prometheus' default interval of a
/// minute; a slower monitor connects again.
pub const MONITORING_IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Maximum number of concurrent calls on one connection or link. Further calls wait on a
/// connection, and are refused on a link.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 2048;

/// Maximum number of long-lived calls on one connection: streams, and waits for a lock. Further
/// long-lived calls are refused. These calls have their own limit. Otherwise a client that waits
/// for many locks would use up its calls, and couldn't release the locks that it holds.
pub const LASTING_CALLS_MAX: usize = 32_768;

/// The number of a connection's slots that only renewals may take, so that they start even if all
/// other slots are in use. Further renewals count as long-lived calls.
pub const RENEWALS_MAX: usize = 2048;

/// Maximum memory of a port's requests that are still arriving, or wait for their handlers. A
/// request that needs more is refused. One connection's share holds thousands of writes of 20 KB.
/// The bodies of plain HTTP requests have the same amount again.
pub const UNREAD_BYTES_MAX: usize = 128 << 20;

/// The same for renewals, which no other requests may crowd out.
pub const RENEWAL_BYTES_MAX: usize = 16 << 20;

/// A request's first bytes don't count, so that a client can release a lock when the memory for
/// requests is spent.
pub const UNCOUNTED_BYTES: usize = 1 << 10;

/// A stream's message up to this size doesn't count while it is assembled, so that a stream whose
/// handler reads goes on when the memory for requests is spent. A pipeline's messages fit.
pub const STREAMED_UNCOUNTED_BYTES: usize = 256 << 10;

/// How long a stream's handler may leave bytes unread once the memory for requests is spent. Then
/// the stream is refused, because its bytes block the connection's other calls.
pub const UNREAD_PATIENCE: Duration = Duration::from_millis(250);

/// Streams pass to and from a connection in pieces of this size, which is that of an HTTP/2 frame.
/// The connection holds at most four pieces of a response that its client doesn't read.
pub const PIECE_BYTES: usize = 16 << 10;

/// The kernel takes no more from a connection while this many bytes wait unsent. Otherwise it would
/// take megabytes at once, and a slow reader would look stalled until it had read a third of them.
pub const UNSENT_BYTES_MAX: u32 = 32 << 10;

/// Maximum number of open requests on an HTTP/2 connection, including those queued behind the limit
/// on concurrent calls.
pub const REQUESTS_OPEN_MAX: u32 = 2 * LASTING_CALLS_MAX as u32;

/// The timeout for a connection's first byte. Load balancers and browsers open connections before
/// they need them, and leave them idle for up to a minute.
pub const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(75);

/// The timeout for a TLS handshake, and for the preface of a link.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval at which a silent HTTP/2 client is pinged, which also keeps proxies from closing
/// its connection.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long a client may leave a ping, data or TCP's keepalive unanswered before its connection
/// closes. This only frees a dead client's memory: its leases free its locks. Many clients never
/// reopen a watch, so the time outlasts a busy program and the backlog of a narrow link.
pub const SILENCE_MAX: Duration = Duration::from_secs(300);

/// The same for a connection that itself holds a lock, and for a link, whose client reconnects.
pub const SHORT_SILENCE_MAX: Duration = Duration::from_secs(15);

/// Maximum number of streams that a client may reset before the server has accepted them. Beyond
/// this number, the server closes the connection, as a defence against the rapid reset attack. The
/// usual limit of 20 is too low for honest clients: when the server stalls briefly, all calls with
/// short deadlines are reset at once. Closing the connection then would break its watches and
/// writes.
pub const PENDING_RESETS_MAX: usize = STREAMS_PER_CONNECTION_MAX as usize;

/// Maximum size of a call's headers, in bytes. 16 KiB is the usual limit.
pub const HEADER_BYTES_MAX: u32 = 16 << 10;

/// How long a request's headers may take over HTTP/1.1.
pub const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a JSON request's body may take. That is time for the largest one on a very slow link.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long an HTTP or gRPC connection may idle between requests. It must exceed the idle timeout
/// of load balancers, or they may send a request on a connection that we are closing. The default
/// idle timeout is one minute for Amazon's load balancers, and ten minutes for Google's.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(620);

/// How long a client's link may carry no bytes. An open watch reports its progress at least once an
/// hour, so its link stays even while the client is paused.
pub const LINK_IDLE_TIMEOUT: Duration = Duration::from_secs(65 * 60);

/// The size of an HTTP/1.1 connection's read and write buffers, which also limits a request's
/// headers.
pub const HTTP1_BUFFER_BYTES: usize = 64 << 10;

/// The flow-control window of one stream: the bytes that a client may send before the server has
/// read them. The window is large enough for one whole message.
pub const STREAM_WINDOW_BYTES: u32 = MESSAGE_BYTES_MAX as u32;

/// The flow-control window of a whole connection, shared by all its streams.
pub const CONNECTION_WINDOW_BYTES: u32 = 2 * STREAM_WINDOW_BYTES;
