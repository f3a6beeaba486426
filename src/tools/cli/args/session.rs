//! The arguments of `ringfence session`.

use clap::Subcommand;

use super::{ReadArgs, session_id};

/// The subcommands of `session`.
#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    /// List the sessions.
    #[command(after_help = "\
Examples:
  ringfence session list
  ringfence --json session list | jq -r 'select(.owner | startswith(\"web\")) | .session'")]
    List {
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Show one session and the keys bound to it; exit code 3 if there is no such session.
    #[command(after_help = "\
Examples:
  ringfence session show 1f0c9a7be23d4455")]
    Show {
        /// The session's id: hex digits as `session list` prints them, or 17 to 19 decimal digits.
        #[arg(value_parser = session_id)]
        id: u64,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// End a session, and delete its keys and claims in one revision.
    #[command(after_help = "\
Examples:
  ringfence session close 1f0c9a7be23d4455

The session's client loses its locks, and gets notified. Closing a ZooKeeper session needs an admin.")]
    Close {
        /// The session's id: hex digits as `session list` prints them, or 17 to 19 decimal digits.
        #[arg(value_parser = session_id)]
        id: u64,
    },
}
