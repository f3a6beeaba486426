//! The arguments of `ringfence watch`.

use std::ffi::OsString;

use clap::Args;

use super::number;

/// The arguments of `watch`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringfence watch config/                     changes from now on
  ringfence watch config/ --snapshot          the current keys, then changes
  ringfence watch config/ --from 120          everything since revision 120, then new changes
  ringfence watch config/rate --key --count 1 wait for the next change of one key
  ringfence watch ''                          every key
  ringfence --json watch jobs/ | jq .key

Every event arrives once and in order, even across reconnections. The watch ends at Ctrl-C, after --count events, or with exit code 1
if the revisions that are needed next were compacted away.")]
pub struct WatchArgs {
    /// The prefix to watch; with --key, a single key.
    pub prefix: OsString,
    /// Watch a single key instead of a prefix.
    #[arg(long)]
    pub key: bool,
    /// First revision to print.
    #[arg(long, value_name = "REV", conflicts_with = "snapshot", allow_negative_numbers = true, value_parser = number::<u64>(1..=u64::MAX))]
    pub from: Option<u64>,
    /// First print the current keys.
    #[arg(long)]
    pub snapshot: bool,
    /// Don't print deletions.
    #[arg(long, conflicts_with = "no_put")]
    pub no_delete: bool,
    /// Don't print puts.
    #[arg(long)]
    pub no_put: bool,
    /// Also print the previous version.
    #[arg(long)]
    pub prev: bool,
    /// Print the current revision periodically while nothing changes.
    #[arg(long)]
    pub progress: bool,
    /// Exit after this many events. A snapshot's keys don't count.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number::<u64>(1..=u64::MAX))]
    pub count: Option<u64>,
    /// PREFIX is base64.
    #[arg(long)]
    pub base64: bool,
}
