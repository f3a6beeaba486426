//! The native gRPC API and the Rust client.

mod client;
mod elections;
mod keys;
mod lock_entries;
mod locks;
mod members;
mod pipeline;
mod preconditions;
mod refusals;
mod sessions;
mod transactions;
mod unary;
mod watches;
