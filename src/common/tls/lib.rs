//! TLS, for the server's two ports and for the client: certificates read, checked and renewed,
//! handshakes, and what their failures mean.
//!
//! A [`Group`] is the files that belong together: a certificate with its key, and the CAs that the
//! other side's certificate is held against. An [`Acceptor`] serves with it, a [`Connector`] dials
//! with it. A member of a cluster is both, and names one group for both.
//!
//! **What it holds to.**
//!
//! - **What can't be used is told before anything runs**, with the file, what is wrong and what
//!   would be right ([`TlsError`]).
//! - **Files are looked at again** at handshakes, and by a server every few seconds. New contents
//!   are used by the next connection; contents that can't be used leave in force what was there,
//!   and are complained about until they are mended (`renewed`). Files aren't watched: editors,
//!   secret mounts and copies change them in ways that watches miss.
//! - **A member checks its own certificate** against its own CAs, in both directions, at the
//!   start and at each renewal. Otherwise the other members would be the first to notice, one by
//!   one.
//! - **Nothing is resumed.** Each connection's certificates are looked at anew, so that an expired
//!   or a foreign one never comes in by an earlier one.
//! - **A connection that was made is one that both sides accept.** In TLS 1.3 a client believes in
//!   a connection before the server has looked at its certificate, so that a dialler here waits for
//!   the server's first word (`greeted`). What fails before was surely not sent.
//!
//! In which order to read: `group` and `material` for what is read, `renewed`, then [`Acceptor`]
//! and [`Connector`]; `words` and `reasons` for the messages. Nothing under `--cfg madsim` has this
//! crate: the simulated network has no bytes to encrypt.
//!
//! It stands on rustls with ring, which builds with a C compiler alone. tonic's own TLS takes
//! certificates once, at the start, and doesn't say why a handshake failed. Lists of revoked
//! certificates aren't read: to keep one out, move to another CA.

/// What both sides speak where nothing else is said (ALPN): HTTP/2.
pub const HTTP: &[u8] = b"h2";

/// HTTP/1.1, for ports that take it [as well](Acceptor::also).
pub const HTTP1: &[u8] = b"http/1.1";

mod acceptor;
mod connector;
mod details;
mod error;
mod greeted;
mod group;
mod material;
mod plain;
mod reasons;
mod renewed;
pub mod subject;
#[cfg(test)]
mod tests;
mod verifiers;
mod words;

pub use acceptor::{Accepted, Acceptor, Served, served};
pub use connector::{ConnectFailure, Connector, Dialled};
pub use error::TlsError;
pub use group::{Group, Source};
pub use plain::TLS_ALONE;
