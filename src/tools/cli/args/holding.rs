//! Options for holding a claim, shared by `lock`, `elect` and `once`.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use ringfence_client::LockMode;

use crate::values::{duration, name, positive_duration};

/// How long a claim may last.
#[derive(Debug, Clone, Copy, Args)]
pub struct LeaseArgs {
    /// Session TTL: if `ringfence` dies, the cluster frees the lock after this time; at least
    /// 500ms. More than 100 years counts as 100 years.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub ttl: Duration,
    /// Maximum time to hold the lock, counted from the grant. After that, the lock counts as lost.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub max_hold: Option<Duration>,
}

/// How long to wait for a claim, and how long it may last.
#[derive(Debug, Clone, Copy, Args)]
pub struct HoldArgs {
    #[command(flatten)]
    pub lease: LeaseArgs,
    /// Maximum time to wait for the grant, including outages; 0s tries once. By default there is no
    /// limit.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub wait: Option<Duration>,
}

/// The locks that `--and` and `--and-shared` add, in the order of the command line. Parsed by hand,
/// because clap's derived parser would lose the order between the two options.
#[derive(Debug, Clone)]
pub struct OtherLocks(pub Vec<(String, LockMode)>);

const OTHER_LOCKS: [(&str, LockMode, &str); 2] = [
    ("and", LockMode::Exclusive, "Also take this exclusive lock, all or none; may be repeated"),
    ("and-shared", LockMode::Shared, "Also take this shared lock, all or none; may be repeated"),
];

impl Args for OtherLocks {
    fn augment_args(command: Command) -> Command {
        command.args(OTHER_LOCKS.map(|(option, _, help)| {
            Arg::new(option).long(option).value_name("NAME").action(ArgAction::Append).value_parser(name()).help(help)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for OtherLocks {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut locks = Vec::new();
        for (option, mode, _) in OTHER_LOCKS {
            let names = matches.get_many::<String>(option).into_iter().flatten();
            let places = matches.indices_of(option).into_iter().flatten();
            locks.extend(places.zip(names).map(|(place, name)| (place, (name.clone(), mode))));
        }
        locks.sort_by_key(|(place, _)| *place);
        Ok(Self(locks.into_iter().map(|(_, lock)| lock).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
