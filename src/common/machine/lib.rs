//! Asks the operating system about this machine, on Linux and on macOS.
//!
//! Where macOS needs another way, that way also works on Linux, so that tests can run it there.

pub mod descendants;
pub mod file_id;
pub mod folder;
pub mod kill_switch;
pub mod memory;
pub mod owners;
pub mod page_cache;
pub mod processes;
pub mod signals;
pub mod socket_user;
pub mod threads;
