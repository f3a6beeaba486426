//! The HTTP protocol, for `curl` and browsers.
//!
//! The client port serves the [`api`] under `/v1/` and the operators' [`page`] at `/`. The
//! [`guard`] against foreign pages runs before both, and before other protocols' HTTP routes.
//! [`monitoring`] has its own read-only port.
//!
//! **The path of a request.** [`api`] finds the route by path and method in its files' tables,
//! parses the name in the path and the route's parameters, and passes an [`Ask`](api::Ask) to the
//! handler. The handler calls the [service](ringfence_service), and responds with the [`shapes`]
//! that `ringfence --json` prints, or with a [`Problem`]. `/v1/openapi.json` is generated from the
//! same tables.
//!
//! Read [`api`], then `api/keys.rs` for a read and a write, and `api/hold.rs` for a lock that lasts
//! as long as its request. `browse/` has the operators' searches.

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
pub mod sagas;
mod shapes;

pub use api::Frontend;
pub use guard::Guard;
pub use problem::Problem;

// Earlier releases exported these names.
#[doc(hidden)]
pub use api::Frontend as Door;
#[doc(hidden)]
pub use fuzzing as inlets;
