//! The HTTP protocol, for `curl` and browsers.
//!
//! The client port serves the [`api`] under `/v1/` and the operators' [`page`] at `/`. The
//! [`guard`] blocks requests from other sites' pages. It runs before every HTTP route on that port,
//! including the routes of other protocols. [`monitoring`] has its own read-only port.
//!
//! **How a request is handled.** Each file in [`api`] has a table of routes. The API finds the
//! route by path and method, parses the name in the path and the query parameters, and passes an
//! [`Ask`](api::Ask) to the handler. The handler calls the [service](ringfence_service). It
//! responds with the same JSON [`shapes`] that `ringfence --json` prints, or with a [`Problem`].
//! `/v1/openapi.json` is generated from the route tables.
//!
//! Start with [`api`]. Then see `api/keys.rs` for a read and a write, and `api/hold.rs` for a lock
//! that lasts as long as its request. `browse/` has the operators' searches.

#![cfg(not(madsim))]

pub mod api;
mod browse;
pub mod fuzzing;
pub mod guard;
pub mod monitoring;
mod neighbours;
pub mod overview;
pub mod page;
pub mod problem;
mod reuse;
pub mod sagas;
mod shapes;

pub use api::Frontend;
pub use guard::Guard;
pub use problem::Problem;
