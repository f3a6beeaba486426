//! ZooKeeper's client protocol, served from the core's tree of nodes. A zxid is a revision.
//!
//! **Connections.** Each connection is one task. Its handshake opens a session, or attaches to an
//! existing session. Requests then enter a queue, and are answered in order from its head. Writes
//! don't wait to reach the head: they are proposed earlier, one group at a time. As log entries are
//! applied, an observer puts events into the mailboxes of the clients that watch the changed nodes.
//!
//! **Invariants.**
//!
//! - A read sees all writes that its connection sent before the read, and none that the connection
//!   sent after the read.
//! - A reply is sent after all events up to its revision, and before all later events.
//! - A watch starts right after the revision of the state that its read returned.
//! - A client gets an event only if it was allowed to read the node when the node changed.
//! - A connection closes rather than skip an event or guess a write's outcome.
//!
//! | files | purpose |
//! |---|---|
//! | `acl`, `reads`, `writes` | translate between the protocol and the core |
//! | `login`, `sasl`, `first_login` | turn credentials into identities |
//! | `client`, `watches`, `quotas`, `ancestors`, `frontend` | hold the shared state |
//! | `limits`, `refusals`, `log` | define the limits, and log refusals for the operator |
//! | `socket`, `handshake`, `lease`, `connection` | serve one connection |
//! | `words`, `traffic` | serve four-letter words and metrics |

mod acl;
mod ancestors;
mod client;
mod connection;
mod first_login;
mod frontend;
pub mod fuzzing;
mod handshake;
mod lease;
mod limits;
mod log;
mod login;
mod quotas;
mod reads;
mod refusals;
mod sasl;
mod socket;
mod traffic;
mod watches;
mod words;
mod writes;

pub use connection::serve;
pub use frontend::{Frontend, Settings};
pub use limits::{REQUEST_BYTES_DEFAULT, REQUEST_BYTES_MAX};
pub use login::{Certificate, Logins};
pub use sasl::SaslUsers;
