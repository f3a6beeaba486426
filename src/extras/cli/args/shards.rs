//! The arguments of `ringfence shards`.

use clap::{Args, Subcommand};

use crate::args::{RunArgs, TtlArgs, name, number};

/// The subcommands of `shards`.
#[derive(Debug, Subcommand)]
pub enum ShardsCommand {
    /// Take an equal portion of the shares, and run a command for each share taken.
    #[command(after_help = "\
Run the same command on each machine. Each share has one owner; shares move when machines join or leave.

The command gets RINGFENCE_SHARE (0 to N - 1), RINGFENCE_SHARES (N), and the variables of
`ringfence help lock run` for the share's lock. Its standard input is empty. If it ends, it is
started again after a pause of 1 to 30 s. When its share moves or is lost, it gets TERM, and KILL
after --grace or before its lease ends. Pass RINGFENCE_TOKEN to everything that it writes to.

If the commands of all its shares fail three times in a row, a machine leaves its shares to the
others for 30 s to 10 min. `shards show` lists it meanwhile.

INT, TERM, HUP and QUIT stop all commands and hand the shares over. USR1 and USR2 are forwarded.

Examples:
  ringfence shards run shop/reports --shares 32 -- node worker.js
  ringfence shards run crawl --shares 8 --ttl 30s -- sh -c 'exec ./crawl --part $RINGFENCE_SHARE'")]
    Run(ShardsRunArgs),
    /// Show the owner of each share; exit code 3 if the name was never used.
    #[command(after_help = "\
Examples:
  ringfence shards show shop/reports
  ringfence --json shards show shop/reports | jq 'select(.session == null) | .share'")]
    Show {
        /// Name of the work.
        #[arg(value_parser = name())]
        name: String,
    },
}

/// The arguments of `shards run`.
#[derive(Debug, Args)]
pub struct ShardsRunArgs {
    /// Name of the work, such as shop/reports.
    #[arg(value_parser = name())]
    pub name: String,
    /// Number of shares in the whole fleet, 1 to 1024. The number can't change after the name's
    /// first use.
    #[arg(long, value_name = "N", value_parser = number::<u32>(1..=1024))]
    pub shares: u32,
    #[command(flatten)]
    pub ttl: TtlArgs,
    #[command(flatten)]
    pub run: RunArgs,
}
