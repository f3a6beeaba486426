//! The commands that need no running server: `ringfenced restore`, `ringfenced check`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command};
use ringfence_input::typed;
#[cfg(not(madsim))]
pub use ringfence_raft::restore::REVISION_JUMP;

use super::{
    ConfigError, Settings,
    arguments::{self, config_arg, path_arg, switch, with_keys},
    keys::KEYS,
    origin::Origin,
    read::Reader,
    source::Values,
};

/// The minimum number of revisions that a restore skips: about a minute's worth at 20 000 changes a
/// second. With a smaller jump, the new cluster could repeat fencing tokens that the old cluster
/// issued after the backup.
pub const REVISION_JUMP_MIN: u64 = 1_000_000;
/// The maximum number of revisions that a restore skips. The limit leaves enough revisions for
/// another restore.
const REVISION_JUMP_MAX: u64 = 1 << 61;

/// The hidden flag that tells the child process of `ringfenced check` where to copy the log.
pub const COPIES: &str = "copies";

const AFTER_RESTORE: &str = "\
Creates the data directory of one member of a new cluster, whose name must differ from the old cluster's. Pass the settings that the
server will run with. If members lists others, give them the same list, and leave their directories empty or restore the same
backup there. Start them together: they form one cluster, and become voters by themselves. A member with a different backup refuses
to serve. None serves until most listed members are voters, so a lone survivor must list only itself.
The directory must be missing or empty; lost+found and the like don't count. If root restores, the directory's owner gets the files.

FILE may also be the data directory of a stopped member, or a copy of a running member's. It isn't changed. Its log is applied up to the
first entry that can't be read, committed or not. A warning names the missing entries.

The revision jumps ahead, so that all new fencing tokens are greater than those of the old cluster and of earlier restores: to the
microseconds since 1970, or by at least 1000000000 if the clock is behind the backup. Check the clock first. Earlier history counts as
compacted, holders keep their locks, and waiters ask again. ZooKeeper's sessions end, and all others get their whole TTL.

Locks that were taken after the backup may still be held. So the new cluster accepts no new locks or values for the longest TTL that
a holder has had, plus 5s, and for at least 60s. For a TTL above 5m you must choose that time with --lock-wait. Give every member the
same one.

FILE may also be a snapshot from `etcdctl snapshot save`, taken from Ringfence or from etcd. Users restored from etcd need new passwords.

Examples:
  ringfenced restore ringfence.backup --config node1.toml
  ringfenced restore /var/lib/ringfence.old --config node1.toml
  gunzip -c ringfence.backup.gz | ringfenced restore - --config node1.toml
  ringfenced restore ringfence.backup --data-dir /var/lib/ringfence --cluster prod-2 --node-id 1 \\
      --client-listen 10.0.0.1:7601 --peer-listen 10.0.0.1:7611

Exit codes:
  0  restored
  2  the command line or the configuration is wrong
  3  not restored: the backup is damaged or of a newer format, --lock-wait is needed, or the directory isn't empty or can't be written";

const AFTER_READDRESS: &str = "\
Replaces the members' addresses in this member's data directory with those in the setting members. Keys, sessions, locks and tokens stay.
Stop all members, give all the same new list, run this command on each, and start them. It adds and removes no member, and is safe to repeat.

Examples:
  ringfenced readdress --config node1.toml

Exit codes:
  0  the directory has the listed addresses
  2  the command line or the configuration is wrong
  3  the directory is in use, missing, damaged or another member's, or can't be written";

const AFTER_CHECK: &str = "\
Reads the member and cluster ids, every record of the log, the vote and the marks, and every snapshot. No server may run on the directory. Nothing in
it is changed: the log is copied into a temporary directory first (under TMPDIR), and the copy is opened.

Examples:
  ringfenced check /var/lib/ringfence
  ringfenced check /var/lib/ringfence --json

Exit codes:
  0  no damage was found, or nothing is stored yet
  2  the command line is wrong
  3  something is damaged, or the directory can't be checked: it is in use, or isn't a data directory";

/// Defines the command `ringfenced restore`.
pub fn restore() -> Command {
    let command = Command::new("restore")
        .about("Make a member of a new cluster from a backup or a data directory")
        .after_help(AFTER_RESTORE)
        .arg(
            path_arg("file", "FILE")
                .required(true)
                .help("A file from `ringfence backup` or `etcdctl snapshot save`, - for standard input, or a stopped member's data directory"),
        )
        .arg(config_arg())
        .arg(
            Arg::new("revision-jump")
                .long("revision-jump")
                .value_name("NUMBER")
                .value_parser(revision_jump)
                .help("Jump exactly this far ahead of the backup's revision, regardless of the clock"),
        )
        .arg(
            Arg::new("lock-wait")
                .long("lock-wait")
                .value_name("DURATION")
                .value_parser(ringfence_input::values::duration)
                .help("Grant no locks for exactly this long, regardless of the old cluster's TTLs"),
        )
        .arg(
            Arg::new("skip-missing")
                .long("skip-missing")
                .action(clap::ArgAction::SetTrue)
                .help("Also apply a damaged log's intact entries after a gap, and do without log.synced, or without any log"),
        )
        .arg(json());
    with_keys(command)
}

/// Defines the command `ringfenced readdress`.
pub fn readdress() -> Command {
    let command =
        Command::new("readdress").about("Store the members' new addresses in a stopped member's data directory");
    with_keys(command.after_help(AFTER_READDRESS).arg(config_arg()))
}

/// Defines the command `ringfenced check`.
pub fn check() -> Command {
    Command::new("check")
        .about("Check a member's data directory for damage, without changing it")
        .after_help(AFTER_CHECK)
        .arg(path_arg("directory", "DATA_DIR").required(true).help("The directory that data_dir names"))
        .arg(json())
        .arg(
            Arg::new(COPIES)
                .long(COPIES)
                .hide(true)
                .value_parser(clap::value_parser!(PathBuf))
                .help("Set by the program itself"),
        )
}

fn revision_jump(text: &str) -> Result<u64, String> {
    let number = typed::value(text, typed::variable).ok().and_then(|digits| digits.parse().ok());
    number.filter(|number| (REVISION_JUMP_MIN..=REVISION_JUMP_MAX).contains(number)).ok_or_else(|| {
        format!("it must be a whole number from {REVISION_JUMP_MIN} to {REVISION_JUMP_MAX}, in plain digits")
    })
}

fn json() -> Arg {
    switch("json").help("Print one JSON object")
}

/// Returns the given values without the TLS keys. These commands open no connections, and may be
/// unable to read the TLS files: with systemd's credentials, only the running service can.
fn without_tls(given: &Values) -> Values {
    let mut values = Values::default();
    for key in KEYS.iter().filter(|key| !key.name.contains("_tls_")) {
        if let Some((value, origin)) = given.get(key.name) {
            values.set(key.name, value.clone(), origin.clone());
        }
    }
    values
}

/// Loads the settings for `ringfenced readdress`, which needs `members` even with `join`.
///
/// # Errors
/// See [`ConfigError`].
pub fn load_readdress(
    matches: &ArgMatches,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Settings, ConfigError> {
    let given = arguments::given(Values::default(), matches, variable)?;
    let settings = Settings::from_values(&without_tls(&given))?;
    if settings.members.is_empty() {
        return Err(ConfigError::new("members is missing; list all members with their new addresses"));
    }
    Ok(settings)
}

/// Loads the settings of the member to restore. They are the server's settings, except that
/// `members` is optional.
///
/// # Errors
/// See [`ConfigError`].
pub fn load_restore(matches: &ArgMatches, variable: impl Fn(&str) -> Option<String>) -> Result<Settings, ConfigError> {
    let given = arguments::given(Values::default(), matches, variable)?;
    let mut values = without_tls(&given);
    arguments::found_alone(&mut values, Origin::Default);
    let mut settings = Settings::from_values(&values)?;
    // The files' names are enough to tell whether the peer port is protected.
    let mut reader = Reader::new(&given);
    settings.node.peer_tls = reader.tls("peer", true);
    settings.check_peer_port()?;
    if !settings.node.found_without.is_empty() {
        return Err(ConfigError::new(
            "found_without is set; remove it on all members: a restored cluster doesn't wait for founders, and the setting could let \
             the other members found a second cluster",
        ));
    }
    Ok(settings)
}
