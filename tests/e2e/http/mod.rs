//! The HTTP API, the routes for the operators' web page, and proxies in front of them.

pub mod api;
mod history;
mod holding;
mod proxies;
mod streams;
