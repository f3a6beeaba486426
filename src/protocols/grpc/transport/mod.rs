//! What a call goes through between the port and its service: deadlines, early responses to writes,
//! large answers, and the services that gRPC's own tools ask for. On links calls go without it, and
//! those are the same in simulation. Its gRPC has messages for connections, and only the services
//! themselves run on it.

#[cfg(not(madsim))]
mod asked;
#[cfg(not(madsim))]
mod calls;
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
mod reflection;
#[cfg(not(madsim))]
mod refusals;
mod router;
#[cfg(not(madsim))]
mod unary;

#[cfg(not(madsim))]
pub use calls::{LASTING, calls};
#[cfg(not(madsim))]
pub use delivery::deliver;
#[cfg(madsim)]
pub use ringfence_listen::attended::noted;
#[cfg(madsim)]
pub use router::routes;
