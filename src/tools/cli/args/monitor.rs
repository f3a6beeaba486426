//! The arguments of `ringfence monitor`.

use std::time::Duration;

use clap::Subcommand;

use super::positive_duration;

/// Members ignore longer names.
const NAME_BYTES_MAX: usize = 256;

/// The subcommands of `monitor`.
#[derive(Debug, Subcommand)]
pub enum MonitorCommand {
    /// Show a job's last success, and the user of each lost lock, on the members' metrics port.
    #[command(after_help = "\
Examples:
  ringfence monitor add app/nightly --overdue-after 26h    alerts if the job hasn't succeeded for that long
  ringfence monitor add 'app/*'                            only names the user in the alert for lost locks

Anybody who reaches the metrics port can read the name and the users. You need the right to write the key NAME~monitor.")]
    Add {
        /// A lock's name, with the names below it. With `*` at its end, all that begin so.
        #[arg(value_parser = monitored)]
        name: String,
        /// The age of the last success at which the job is overdue.
        #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
        overdue_after: Option<Duration>,
    },
    /// Take a name off the metrics port; exit code 3 if it wasn't monitored.
    #[command(after_help = "\
Examples:
  ringfence monitor remove app/nightly")]
    Remove {
        /// The name, as it was added.
        #[arg(value_parser = monitored)]
        name: String,
    },
    /// List the names that were added.
    #[command(after_help = "\
Examples:
  ringfence monitor list app/")]
    List {
        /// List only the names that begin so. You need the right to read those keys.
        prefix: Option<String>,
    },
}

fn monitored(name: &str) -> Result<String, String> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(format!("a name has 1 to {NAME_BYTES_MAX} bytes"));
    }
    if name.strip_suffix('*').unwrap_or(name).contains('*') {
        return Err("a `*` may stand only at the end".to_owned());
    }
    Ok(name.to_owned())
}
