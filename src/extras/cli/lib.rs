//! The commands of `ringfence` for the patterns and the gateway. The program parses an [`Extra`]
//! beside its own commands, and passes it to [`run`]. This crate's API isn't stable.
//!
//! Each folder is a *room*, and imports only from the rooms below it:
//!
//! | Room | Job |
//! |---|---|
//! | `commands` | Runs each command, in a file or folder of its name |
//! | `args` | Parses the commands, and holds their help texts |

mod args;
mod commands;
mod errors;

use ringfence_cli_base::{child, context, options, output, owner, signals, values};

pub use args::Extra;
pub use commands::run;
