//! TLS for the server's two ports and for the client: loads, checks and reloads certificates,
//! performs handshakes, and explains their failures.
//!
//! A [`Group`] is a certificate with its key, and the CAs that verify the other side's certificate.
//! An [`Acceptor`] serves with a group, and a [`Connector`] connects with a group. A cluster member
//! does both, with the same group.
//!
//! **Invariants.**
//!
//! - **Unusable files are reported at startup**, with the file, the problem and the fix
//!   ([`TlsError`]).
//! - **Files are reloaded** at handshakes, and by a server every few seconds. The next connection
//!   uses the new contents. If the new contents are unusable, the old certificates stay in use, and
//!   the problem is reported until it is fixed (see the module `renewed`). The crate polls because
//!   file system notifications miss some changes made by editors, secret mounts and copying.
//! - **A member checks its own certificate** against its own CAs, for both server and client use,
//!   at startup and whenever the files change. Otherwise a bad certificate would show up only when
//!   other members refuse it.
//! - **TLS sessions are never resumed.** Each connection's certificates are verified afresh, so
//!   that a peer can't use an earlier session to get in with an expired or untrusted certificate.
//! - **A connection counts as established only once both sides accept it.** In TLS 1.3 the client
//!   finishes its handshake before the server has checked the client's certificate. So our client
//!   waits for the server's first bytes (see the module `greeted`). If the connection fails before
//!   those bytes arrive, no request was sent.
//!
//! Read `group` and `material` for loading, then `renewed`, then [`Acceptor`] and [`Connector`].
//! `failures` and `reasons` have the messages. Builds with `--cfg madsim` omit this crate: the
//! simulated network has no bytes to encrypt.
//!
//! The crate uses rustls with ring, which needs only a C compiler to build. We don't use tonic's
//! own TLS, because it loads certificates only at startup, and doesn't say why a handshake failed.
//! Certificate revocation lists aren't read: to exclude a certificate, switch to a new CA.

/// The default protocol (ALPN) of both sides: HTTP/2.
pub const HTTP: &[u8] = b"h2";

/// The ALPN name of HTTP/1.1, for ports that accept it [as well](Acceptor::also).
pub const HTTP1: &[u8] = b"http/1.1";

mod acceptor;
mod authorities;
mod connector;
mod details;
mod error;
mod expected;
mod failures;
mod greeted;
mod group;
pub mod lookup;
mod material;
mod plain;
mod reasons;
mod renewed;
pub mod subject;
#[cfg(test)]
mod tests;
mod verifiers;
mod wrapping;

pub use acceptor::{Accepted, Acceptor, Served, served};
pub use connector::{ConnectFailure, Connector, Dialled};
pub use error::TlsError;
pub use expected::Expected;
pub use group::{Group, Source};
pub use plain::TLS_ALONE;
pub use wrapping::Wrapping;
