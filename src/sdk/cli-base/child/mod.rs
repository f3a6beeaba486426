//! Starts, supervises and stops a child command.
//!
//! The command is this program's child, and leads a process `group`. While this program runs, it
//! stops the command itself. A second process, the `guard`, takes over if this program is killed or
//! suspended. `lease` says when the command must stop. `job` passes keys and suspensions between
//! the command and its caller.

pub mod become_command;
pub mod enclosing;
pub mod environment;
pub mod group;
pub mod guard;
mod job;
mod job_signals;
mod lease;
pub mod orphans;
pub mod run;
pub mod terminal;
mod witness;
