//! The HTTP parts of the patterns: an API gateway, and saga steps that call HTTP services.

#![warn(missing_docs)]

mod outgoing;
mod proxy;
mod readiness;
mod socket;
pub mod steps;

pub use outgoing::{Body, HttpClient, HttpError, full, uri};
#[doc(hidden)]
pub use proxy::fuzzing;
pub use proxy::{Gateway, GatewayOptions, Route, RouteRecord, Routes};
pub use readiness::ReadinessCheck;
pub use ringfence_jwt::Issuer;

/// Compiles the example in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/patterns/gateway.md")]
struct Manual;
