//! The operators' searches and their JSON. Each search reads a
//! [`Visible`](ringfence_service::caller_view::Visible), so it finds only what the caller may see.
//!
//! A search visits all candidates without copying them, and builds rows for one page only.

pub mod changes;
pub mod client;
pub mod events;
pub mod holds;
pub mod keys;
pub mod lock;
pub mod locks;
pub mod search;
pub mod sessions;
pub mod timeline;
pub mod top;
