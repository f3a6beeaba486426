//! Links: connections that carry protobuf messages in our own frames, without gRPC.
//!
//! With gRPC, a message passes between two tasks at each end, and has its own headers and flow
//! control. On a link, the task that has the message uses the socket itself. The messages are the
//! same as in gRPC, and a peer without links gets them over gRPC.
//!
//! To open a link, the dialler sends a [preface] that names the link's kind, and the other side
//! answers with one. Links share gRPC's port, since HTTP/2 begins with another byte. A port without
//! links answers something else, or aborts the TLS handshake. After the preface come
//! [frames](Frames).

mod answered;
mod carried;
mod dial;
mod frames;
pub mod preface;
#[cfg_attr(madsim, path = "socket_simulated.rs")]
mod socket;
#[cfg(all(test, not(madsim)))]
mod tests;

use tokio::io::{AsyncRead, AsyncWrite};

pub use answered::{Asked, Rules, answer};
pub use carried::{Carried, carry};
pub use dial::{DialError, Port, dial};
pub use frames::Frames;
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
}

/// The byte stream under a link.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}
