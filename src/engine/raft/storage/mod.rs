//! The member's disk: its identity, log and snapshots, and the state machine that they feed.

pub mod backends;
pub mod disk;
pub mod disk_records;
pub mod displaced;
pub mod evidence;
pub mod free_space;
pub mod growth;
pub mod held;
pub mod identity;
pub mod log_store;
pub mod pace;
pub mod paths;
pub mod progress;
#[cfg(madsim)]
pub mod read_log;
pub mod repair;
pub mod snapshots;
pub mod stall;
pub mod state_machine;
pub mod stored_file;
pub mod volumes;
