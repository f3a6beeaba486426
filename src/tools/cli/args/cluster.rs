//! The arguments of `ringfence cluster`.

use clap::{Args, Subcommand, ValueEnum};

use super::{ReadArgs, any_number, number};

/// The subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the leader and the status of each member.
    #[command(after_help = "\
Examples:
  ringfence cluster status
  ringfence --json cluster status | jq .leader       the leader's node id, null if there is none

This command also works without a leader. The exit code is 0 if at least one member answers.")]
    Status,
    /// Check that the cluster serves, and show the members' disks and links.
    #[command(after_help = "\
Examples:
  ringfence cluster health
  ringfence cluster health >/dev/null && ./deploy

The check opens and closes a session. The exit code is 0 only if that commits and a fresh read
works, even if a minority of the members has problems. It is 69 if the cluster doesn't serve.")]
    Health,
    /// Show the busiest callers of the last minute, on all members.
    #[command(after_help = "\
Examples:
  ringfence cluster top                              updates every 2 s in a terminal
  ringfence cluster top --sort bytes --once
  ringfence --json cluster top | jq '.callers[0]'    the busiest caller

A caller is one user at one address. Its calls and prefixes are estimated from a sample.
This command also works without a leader. With roles on, only an admin may use it.")]
    Top(TopArgs),
    /// List the members.
    #[command(after_help = "\
Examples:
  ringfence cluster members")]
    Members {
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Add a learner: a member that receives the log but doesn't vote yet.
    #[command(after_help = "\
Examples:
  ringfence cluster add 4 --client 10.0.0.4:7601 --peer 10.0.0.4:7701
  ringfence cluster promote 4                        once it has caught up")]
    Add {
        /// Node id of the new member. The cluster must never have used this id before.
        #[arg(value_parser = number::<u64>(1..=i64::MAX as u64))]
        id: u64,
        /// The new member's address for clients.
        #[arg(long, value_name = "HOST:PORT")]
        client: String,
        /// The new member's address for other members.
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
    },
    /// Make a learner a voter.
    #[command(after_help = "\
Examples:
  ringfence cluster promote 4")]
    Promote {
        /// Node id.
        #[arg(value_parser = any_number)]
        id: u64,
        /// Promote the learner even if it lags or doesn't answer, or if a member's settings could
        /// found a second cluster.
        #[arg(long)]
        force: bool,
    },
    /// Remove a member.
    #[command(after_help = "\
Examples:
  ringfence cluster remove 4
  ringfence cluster remove 4 --force                 even if other members are down

Stop its process afterwards. A removed node id can't be reused: to add the machine again, give it a new id.
A leader hands its leadership over first.

The cluster refuses (QUORUM_AT_RISK) unless a majority of the remaining voters answers, so remove dead members first.
With --force it tries anyway. Writes then stop until enough of the remaining voters are back; if they
aren't within a few seconds, the command ends with exit code 76, and the change is finished once they are.")]
    Remove {
        /// Node id.
        #[arg(value_parser = any_number)]
        id: u64,
        /// Remove the member even if the remaining voters don't answer. The cluster may then stop
        /// taking writes.
        #[arg(long)]
        force: bool,
    },
    /// Transfer the leadership to another voter.
    #[command(after_help = "\
Examples:
  ringfence cluster transfer-leader                  to the most up-to-date voter
  ringfence cluster transfer-leader 2")]
    TransferLeader {
        /// Node id of the new leader. By default, the most up-to-date voter.
        #[arg(value_parser = any_number)]
        id: Option<u64>,
    },
}

/// The arguments of `cluster top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// The figure to sort by.
    #[arg(long, value_enum, default_value = "requests")]
    pub sort: TopSort,
    /// Maximum number of callers.
    #[arg(long, value_name = "N", default_value = "20", value_parser = number::<u32>(1..=500))]
    pub limit: u32,
    /// Print once, also in a terminal.
    #[arg(long)]
    pub once: bool,
}

/// The figures that `cluster top` can sort by.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum TopSort {
    Requests,
    Refusals,
    Bytes,
    Watches,
    Sessions,
}
