//! `ringfence cluster …`.

use clap::Subcommand;

use super::{ReadArgs, any_number, number};

/// The verbs of `cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the leader and the status of each member.
    #[command(after_help = "\
Examples:
  ringfence cluster status
  ringfence --json cluster status | jq .leader       the leader's node id, null if there is none

This command also works without a leader. The exit code is 0 if at least one member answers.")]
    Status,
    /// List the members.
    #[command(after_help = "\
Examples:
  ringfence cluster members")]
    Members {
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Add a member that receives the log and doesn't vote yet.
    #[command(after_help = "\
Examples:
  ringfence cluster add 4 --client 10.0.0.4:7601 --peer 10.0.0.4:7701
  ringfence cluster promote 4                        once it has caught up")]
    Add {
        /// Node id, never one that this cluster had before.
        #[arg(value_parser = number::<u64>(1..=i64::MAX as u64))]
        id: u64,
        /// Its address for clients.
        #[arg(long, value_name = "HOST:PORT")]
        client: String,
        /// Its address for members.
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
        /// Even if it lags, or doesn't answer.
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
        /// Even if the remaining voters don't answer. The cluster may then stop taking writes.
        #[arg(long)]
        force: bool,
    },
    /// Hand leadership over.
    #[command(after_help = "\
Examples:
  ringfence cluster transfer-leader                  to the most up-to-date voter
  ringfence cluster transfer-leader 2")]
    TransferLeader {
        /// Node id.
        #[arg(value_parser = any_number)]
        id: Option<u64>,
    },
}
