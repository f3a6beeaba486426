//! Connections to members, and the messages of `ringfence.v1` on them.
//!
//! A [`Member`] is reached in two ways. [Links](links) carry what is said all the time: short
//! calls, waits, and the first watches. All other calls use gRPC, as do all calls to a member
//! without links. Nothing here repeats a call, and nothing knows what an answer means.
//!
//! [`dial`] alone knows TLS, and how gRPC differs in the simulated world. Links are the same there,
//! over streams of bytes that the world delays, stalls and breaks.

mod address;
#[cfg_attr(madsim, allow(dead_code, reason = "nobody says a name in the simulated world"))]
mod credentials;
#[cfg_attr(madsim, path = "simulated.rs")]
mod dial;
mod failure;
mod header;
mod links;
mod member;
mod millis;
mod pool;
mod requests;
mod traces;

pub(crate) use address::Address;
pub use credentials::Credentials;
pub use dial::TlsOptions;
pub(crate) use dial::{Dialer, is_untrusted, wants_tls};
pub(crate) use failure::{NO_ANSWER, describe};
pub(crate) use header::HasHeader;
pub(crate) use links::is_unsent;
pub(crate) use member::{LongCall, Member};
pub(crate) use millis::millis;
pub(crate) use pool::Pool;
pub(crate) use requests::{Answers, MESSAGE_BYTES_MAX, UnaryRequest};
pub(crate) use traces::Traces;
