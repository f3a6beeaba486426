//! Starts, supervises and stops a child command.

pub mod become_command;
pub mod descendants;
pub mod environment;
pub mod group;
pub mod orphans;
pub mod run;
pub mod terminal;
mod watchdog;
