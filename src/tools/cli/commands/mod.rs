//! The commands, with one file or folder for each.

pub mod access;
pub mod backup;
pub mod bench;
pub mod cluster;
pub mod elect;
pub mod fence;
pub mod import;
pub mod kv;
pub mod lock;
mod lock_history;
mod lock_keys;
pub mod monitor;
mod names;
pub mod once;
mod roles;
mod rules;
pub mod session;
mod user_list;
pub mod watch;
pub mod zookeeper;
