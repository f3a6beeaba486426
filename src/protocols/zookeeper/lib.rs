//! ZooKeeper's client protocol, served from the core's tree of nodes. A zxid is a revision.
//!
//! **A connection** is one task. Its handshake opens or attaches a session. Then requests enter a
//! queue, and only the first in the queue is answered. Writes are proposed before they reach the
//! head of the queue, one group at a time. An observer of applied entries puts events into the
//! mailboxes of watching clients.
//!
//! **Invariants.**
//!
//! - A read sees the writes that its connection sent before it, and none sent after it.
//! - A reply follows all events up to its revision, and precedes all later ones.
//! - A watch starts at the revision after the state that its read returns.
//! - A client gets an event only if it could read the node at the moment of the change.
//! - A connection closes rather than skip an event or guess a write's outcome.
//!
//! | files | job | |---|---|
//! | `acl`, `reads`, `writes` | translate between the protocol and the core |
//! | `login`, `sasl` | turn credentials into identities |
//! | `client`, `watches`, `quotas`, `ancestors`, `frontend` | the state that connections share |
//! | `limits`, `refusals`, `log` | the limits, and what the operator reads about them |
//! | `socket`, `handshake`, `lease`, `connection` | one connection |
//! | `words`, `traffic` | four-letter words and metrics |

mod acl;
mod ancestors;
mod client;
mod connection;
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

// Aliases for names that earlier releases exported.
#[doc(hidden)]
pub use frontend::Frontend as Door;
#[doc(hidden)]
pub use fuzzing as inlets;
