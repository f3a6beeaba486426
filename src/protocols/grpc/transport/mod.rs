//! The layers between the port and the gRPC services. They enforce deadlines, start responses to
//! writes early, send large responses in pieces, and add gRPC's health and reflection services.
//!
//! Calls on links bypass these layers, and work the same in the simulation. Simulated gRPC passes
//! messages instead of bytes, so it runs the services without these layers.

#[cfg(not(madsim))]
mod calls;
#[cfg(not(madsim))]
mod chunks;
#[cfg(not(madsim))]
mod deadline;
#[cfg(not(madsim))]
mod delivery;
#[cfg(not(madsim))]
mod early;
#[cfg(not(madsim))]
mod health;
pub mod links;
#[cfg(not(madsim))]
mod per_caller;
#[cfg(not(madsim))]
mod reflection;
#[cfg(not(madsim))]
mod refusals;
mod router;
#[cfg(not(madsim))]
mod unary;
#[cfg(not(madsim))]
mod width;

#[cfg(not(madsim))]
pub use calls::{calls, is_unary, kind};
#[cfg(not(madsim))]
pub use deadline::interest as interest_of;
#[cfg(not(madsim))]
pub use delivery::{deliver, deliver_response};
#[cfg(madsim)]
pub use ringfence_listen::attended::noted;
#[cfg(madsim)]
pub use router::routes;
#[cfg(not(madsim))]
pub use width::check;

/// Passes every message, because simulated clients send no wide ones.
#[cfg(madsim)]
pub(crate) fn check(_path: &str, _message: &[u8]) -> Result<(), tonic::Status> {
    Ok(())
}
