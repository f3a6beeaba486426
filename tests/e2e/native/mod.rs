//! The native gRPC API and the Rust client.

mod client;
mod elections;
mod gzip;
mod heartbeats;
mod holds;
mod keys;
pub mod lock_entries;
pub mod lock_sets;
mod locks;
mod manual;
mod members;
mod pipeline;
mod preconditions;
mod priorities;
mod refusals;
mod sessions;
mod transactions;
mod unary;
mod watches;
mod whole_reads;
mod work;
