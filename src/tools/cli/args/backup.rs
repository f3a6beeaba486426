//! The arguments of `ringfence backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Writes a backup, or inspects one.
#[derive(Debug, Args)]
#[command(
    subcommand_negates_reqs = true,
    after_help = "\
Examples:
  ringfence backup ringfence.backup                  the whole state, as it is now
  ringfence --json backup ringfence.backup | jq .revision
  ringfence backup - | gzip > ringfence.backup.gz    to standard output; or backup >(gzip > x)
  ringfence --endpoints host1:7601 backup --stale last.backup    from a member without a leader
  ringfence backup inspect ringfence.backup          check the file, and show its contents

The file holds the state at one revision, with every write that was acknowledged before. It is written to FILE.partial,
verified, synced, and then renamed. If FILE is a symbolic link, its target is replaced. `ringfenced restore` builds a new cluster from it.
The backup is streamed to standard output (-), pipes and devices, so there the backup is complete only if the exit code is 0.
For a file named inspect, write ./inspect."
)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    /// The file to write; `-` is standard output.
    #[arg(required = true, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Replace an existing file once the new one is complete. Not needed for pipes and devices.
    #[arg(long)]
    pub force: bool,
    /// Save the state of the member that answers, even without a leader. The backup may then lack
    /// acknowledged writes.
    #[arg(long)]
    pub stale: bool,
}

/// The commands for a backup file. They need no server.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Check a whole backup file and show its contents.
    #[command(after_help = "\
Examples:
  ringfence backup inspect ringfence.backup
  ringfence --json backup inspect ringfence.backup | jq .taken_wall_ms
  gzip -dc ringfence.backup.gz | ringfence backup inspect -

Exit code 0: the file is intact. 3: it is damaged, was cut off, or must be unpacked first.")]
    Inspect {
        /// The file; `-` is standard input.
        file: PathBuf,
    },
}
