//! The door for HTTP: whatever `curl` and a browser can do with Ringfence.
//!
//! On the client port stand the [`api`] under `/v1/`, the operators' [`page`] at `/`, and before
//! both, and before what other doors say over HTTP, the [`guard`] against foreign pages. On a port
//! of its own, which can change nothing, stands [`monitoring`].
//!
//! **The way of a request.** [`api`] finds the route by path and method in the tables of its rooms,
//! reads the path's name and the parameters that the route knows, and gives the handler an
//! [`Ask`](api::Ask). The handler gives the question to the [service](ringfence_service), and says
//! the answer in the [`shapes`] that `ringfence --json` prints, or a [`Problem`]. The description
//! in `/v1/openapi.json` is made from the same tables.
//!
//! Read [`api`], then `api/keys.rs` for a read and a write, and `api/hold.rs` for a lock that lasts
//! as long as its request. `browse/` has the operators' searches.

#![cfg(not(madsim))]

pub mod api;
mod browse;
pub mod guard;
pub mod inlets;
pub mod monitoring;
mod neighbours;
pub mod overview;
pub mod page;
pub mod problem;
pub mod sagas;
mod shapes;

pub use api::Door;
pub use guard::Guard;
pub use problem::Problem;
