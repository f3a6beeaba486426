//! The parts that all commands of `ringfence` are built from, whether they are in the program's own
//! crate or among the extras. Its API isn't stable.
//!
//! Each folder is a *room*, and imports only from the rooms below it:
//!
//! | Room | Job |
//! |---|---|
//! | `child` | Starts, supervises and stops a child command |
//! | `args` | Parses the options that commands share |
//! | `output` | Prints results and failures, and chooses the exit code |
//!
//! All rooms share the files beside this one. `context` creates the client, `tokens` stores the
//! token from `ringfence login`, and `values` parses durations, numbers and session ids.

pub mod args;
pub mod child;
pub mod cluster_status;
pub mod context;
pub mod options;
pub mod output;
pub mod owner;
pub mod signals;
pub mod tokens;
pub mod values;
