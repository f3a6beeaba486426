//! Links: connections that carry protobuf messages in our own frames, without gRPC.
//!
//! With gRPC, each message has its own headers and flow control, and is handed from one task to
//! another at each end. On a link, the task that sends or receives a message uses the socket
//! directly. A client's messages are the same as in gRPC, so it can use either.
//!
//! To open a link, the dialler sends a [preface] that names the link's kind, and the other side
//! answers with its own preface. [`Frames`] follow. Links can share gRPC's port, because a
//! link and an HTTP/2 connection begin with different bytes. A port that doesn't support links
//! answers with something other than a preface, or aborts the TLS handshake.

mod answered;
mod carried;
mod dial;
mod frames;
#[cfg(madsim)]
mod mistakes;
pub mod preface;
#[cfg_attr(madsim, path = "socket_simulated.rs")]
mod socket;
#[cfg(all(test, not(madsim)))]
mod tests;

use tokio::io::{AsyncRead, AsyncWrite};

pub use answered::{Asked, Rules, answer};
pub use carried::{Carried, carry};
pub use dial::{DialError, Port, dial};
pub use frames::{FrameError, Frames};
pub use socket::{TcpStream, bound_unread, watch_over};

/// The ALPN name of all links.
pub const PROTOCOL: &[u8] = b"ringfence-link";

/// The kind of traffic on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Between members: replication, with `AppendRequest` and `LinkAnswer`.
    Log,
    /// Between members: the frequent calls, with `LinkAsk` and `LinkReply`.
    Asks,
    /// A client's calls, with `PipelineRequest` and `PipelineResponse`.
    Calls,
    /// A client's watches, with `WatchRequest` and `WatchResponse`.
    Watches,
    /// As `Calls`, but the client first [sends its token](preface::send_token).
    CallsWithToken,
    /// As `Watches`, but the client first [sends its token](preface::send_token).
    WatchesWithToken,
}

/// The byte stream under a link.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}
