//! Connections to members, which carry the messages of `ringfence.v1`.
//!
//! A [`Member`] is reached in two ways. [Links](links) carry the frequent traffic: short calls,
//! waits, and a few watches. All other calls use gRPC, as do all calls to a member that doesn't
//! support links. This module neither retries calls nor interprets answers.
//!
//! Only [`dial`] deals with TLS, and with how gRPC differs in the simulation. Links work the same
//! in the simulation, where they run over byte streams that the simulator delays, stalls and
//! breaks.

mod address;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated clients send no credentials"))]
mod credentials;
#[cfg_attr(madsim, path = "simulated.rs")]
mod dial;
mod failure;
mod header;
mod links;
mod member;
mod millis;
#[cfg_attr(madsim, allow(dead_code, reason = "simulated clients send no credentials"))]
mod password;
mod pool;
mod progress;
mod remark;
mod requests;
mod traces;
mod tunable;

pub(crate) use address::Address;
pub use credentials::Credentials;
pub use dial::TlsOptions;
pub(crate) use dial::{Dialer, is_untrusted, wants_tls};
pub(crate) use failure::{NO_ANSWER, describe};
pub(crate) use header::HasHeader;
pub(crate) use links::is_unsent;
pub(crate) use member::{LongCall, Member};
pub(crate) use millis::millis;
pub(crate) use password::PasswordFile;
pub(crate) use pool::Pool;
pub(crate) use progress::Progress;
pub(crate) use remark::Remark;
pub(crate) use requests::{MESSAGE_BYTES_MAX, UnaryRequest};
pub(crate) use traces::Traces;
pub(crate) use tunable::tunable;
