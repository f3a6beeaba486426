//! The HTTP API, the page's routes, and proxies in front of them.

pub mod api;
mod history;
mod holding;
mod proxies;
