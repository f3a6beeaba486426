//! Finds the route of a request.
//!
//! Invariant: a request goes to a route only if both of these hold:
//!
//! - No common server could interpret the request's path as belonging to a more specific route.
//! - No invalid record might cover the request.
//!
//! `record` defines a route's settings, and `route` stores them in the cluster. `paths` normalizes
//! a path in every way that a server might. `cover` works out which paths a record covers, even if
//! the record is invalid. `index` finds the record for a request, and `table` pairs each route with
//! its running upstream.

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
