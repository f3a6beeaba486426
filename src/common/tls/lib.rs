//! TLS for the server's two ports and for the client: loads, checks and reloads certificates,
//! performs handshakes, and explains their failures.
//!
//! A [`Group`] is a certificate with its key, and the CAs that verify the other side's certificate.
//! An [`Acceptor`] serves with a group, and a [`Connector`] connects with one. A cluster member
//! does both, with the same group.
//!
//! **Invariants.**
//!
//! - **Unusable files are reported at startup**, with the file, the problem and the fix
//!   ([`TlsError`]).
//! - **Files are reloaded** at handshakes, and by a server every few seconds. The next connection
//!   uses the new contents. If they are unusable, the old ones stay in force, and the problem is
//!   reported until it is fixed (`renewed`). Files aren't watched: editors, secret mounts and
//!   copies change them in ways that watches miss.
//! - **A member checks its own certificate** against its own CAs, in both directions, at the start
//!   and at each renewal. Otherwise the other members would be the first to notice, one by one.
//! - **TLS sessions are never resumed.** Each connection's certificates are verified afresh, so
//!   that an earlier connection never admits an expired or foreign one.
//! - **A connection counts as established only once both sides accept it.** In TLS 1.3 the client
//!   finishes its handshake before the server has checked its certificate. So the client here waits
//!   for the server's first bytes (`greeted`). If the connection fails before that, no request was
//!   sent.
//!
//! Read `group` and `material` for loading, then `renewed`, then [`Acceptor`] and [`Connector`].
//! `failures` and `reasons` have the messages. Builds with `--cfg madsim` omit this crate: the
//! simulated network has no bytes to encrypt.
//!
//! The crate uses rustls with ring, which needs only a C compiler to build. tonic's own TLS loads
//! certificates only at the start, and doesn't say why a handshake failed. Certificate revocation
//! lists aren't read: to exclude a certificate, move to another CA.

/// The default protocol (ALPN) of both sides: HTTP/2.
pub const HTTP: &[u8] = b"h2";

/// The ALPN name of HTTP/1.1, for ports that accept it [as well](Acceptor::also).
pub const HTTP1: &[u8] = b"http/1.1";

mod acceptor;
mod connector;
mod details;
mod error;
mod failures;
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

pub use acceptor::{Accepted, Acceptor, Served, served};
pub use connector::{ConnectFailure, Connector, Dialled};
pub use error::TlsError;
pub use group::{Group, Source};
pub use plain::TLS_ALONE;
