//! Finds the route of a request.
//!
//! Invariant: a request goes to a route only if no common server could read its path as that of a
//! more specific route, and no invalid record may cover it.
//!
//! `route` stores each `record` in the cluster. `paths` normalizes a path in every way that a
//! server might, and `cover` says which paths a record covers, even an invalid one. `index`
//! searches those, and `table` adds the running upstreams.

mod cover;
pub mod fuzzing;
mod index;
mod paths;
mod record;
mod route;
mod table;
#[cfg(test)]
mod tests;

pub(super) use self::{
    index::Stored,
    table::{Active, Table},
};
pub use self::{
    record::RouteRecord,
    route::{Route, Routes},
};
