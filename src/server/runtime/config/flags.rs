//! Defines the command line, and loads settings from it.

use std::{net::SocketAddr, time::Duration};

use clap::{ArgMatches, Command, builder::styling::Styles};

use super::{
    ConfigError, Settings,
    arguments::{config_arg, found_alone, given, switch, with_keys},
    dev_data::DevData,
    free_ports,
    keys::KEYS,
    offline,
    origin::Origin,
    source::{Value, Values},
};

/// The default client address of `--dev`. It is also the first port of the local cluster.
pub const DEV_CLIENT_LISTEN: &str = "127.0.0.1:7601";

const AFTER_HELP: &str = "\
Every key of the file is also a flag and an environment variable (RINGFENCE_ plus the key in capitals). Flags override variables, and variables override the file.

Examples:
  ringfenced --dev                                  one member, temporary data, on 127.0.0.1:7601
  ringfenced --dev --client-listen 127.0.0.1:7700   the same on another port; 0 picks a free port
  ringfenced --config node1.toml                    a member of a cluster
  ringfenced --config node1.toml --check-config     print the effective configuration
  ringfenced restore FILE --config node1.toml       create the first member of a new cluster from a backup
  ringfenced readdress --config node1.toml          store new addresses in a stopped member's data
  ringfenced check DATA_DIR                         check a member's data for damage

Exit codes:
  0  stopped cleanly
  2  the command line or the configuration is wrong
  3  the server can't start now: unusable data directory, port or certificate, or damaged or foreign data
  4  the server can't go on: the disk failed while it ran";

/// Defines the server's command line.
pub fn command() -> Command {
    let command = Command::new("ringfenced")
        .version(env!("CARGO_PKG_VERSION"))
        .about("The Ringfence server: locks with fencing tokens, elections, sessions, watches, configuration.")
        .after_help(AFTER_HELP)
        .styles(Styles::plain())
        .max_term_width(110)
        .args_conflicts_with_subcommands(true)
        .subcommand(offline::restore())
        .subcommand(offline::readdress())
        .subcommand(offline::check())
        .arg(config_arg())
        .arg(
            switch("dev")
                .conflicts_with("config")
                .help("Run one member on 127.0.0.1:7601 with temporary data, for experiments"),
        )
        .arg(
            switch("stop-with-stdin")
                .conflicts_with("config")
                .help("Stop when standard input ends, so that the server can't outlive the test that started it"),
        )
        .arg(switch("check-config").help("Check the configuration, print the effective settings, and exit"));
    with_keys(command)
}

/// The configuration loaded at startup.
#[derive(Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: Settings,
    /// The values from which the settings were built.
    pub values: Values,
    /// Temporary data, deleted on drop.
    pub temporary: Option<DevData>,
    /// The keys that were given with port 0, each with the address that was chosen for it.
    pub chosen: Vec<(&'static str, SocketAddr)>,
}

/// Loads the settings from the command line, the environment and the file.
///
/// # Errors
/// A [`ConfigError`] if the file can't be read, or the configuration is invalid.
pub fn load(matches: &ArgMatches, variable: impl Fn(&str) -> Option<String>) -> Result<Loaded, ConfigError> {
    let mut values = Values::default();
    let dev = matches.get_flag("dev");
    if dev {
        add_dev(&mut values)?;
    }
    let mut values = given(values, matches, variable)?;
    values.is_only_checked = matches.get_flag("check-config");
    let given = KEYS.iter().any(|key| values.get(key.name).is_some());
    if !given {
        let nothing = "no configuration: name a file with --config FILE, or experiment with --dev; see --help";
        return Err(ConfigError::new(values.emptiness().unwrap_or_else(|| nothing.to_owned())));
    }
    let chosen = free_ports::choose(&mut values)?;
    let mut temporary = None;
    if dev {
        if values.get("data_dir").is_none() {
            let directory = DevData::within(&std::env::temp_dir());
            let directory = directory
                .map_err(|error| ConfigError::passing(format!("can't create a temporary directory: {error}")))?;
            values.set("data_dir", Value::Word(directory.path().display().to_string()), Origin::Dev);
            temporary = Some(directory);
        }
        found_alone(&mut values, Origin::Dev);
    }
    let mut settings = Settings::from_values(&values)?;
    settings.check_peer_port()?;
    if dev {
        settings.first_revision = Some(revision_for_dev);
    } else if listens_beyond_loopback(&settings) {
        settings.first_revision = Some(revision_of_now);
    }
    if temporary.is_some() {
        // A member with fresh temporary data can't belong to an existing cluster, so don't wait for
        // one.
        settings.node.listens_before_founding = Duration::ZERO;
    }
    Ok(Loaded { settings, values, temporary, chosen })
}

/// Whether other machines can reach this member, so that its tokens may be stored there.
fn listens_beyond_loopback(settings: &Settings) -> bool {
    let Settings { client_listen, node, zookeeper, redis, .. } = settings;
    let optional = [zookeeper.listen, zookeeper.tls_listen, redis.listen, redis.tls_listen].into_iter().flatten();
    optional.chain([*client_listen, node.peer_listen]).any(|address| !address.ip().to_canonical().is_loopback())
}

/// Returns the microseconds since 1970, so that a second founding lowers no token. A restore uses
/// the same scale, because a new cluster may follow a restored one. A double holds such numbers
/// exactly until the year 2255. The web page knows an unused cluster by the round number.
fn revision_of_now() -> u64 {
    (ringfence_replica::wall_ms() + 1) * 1000
}

/// Returns a revision above those of earlier `--dev` servers, whose tokens a developer's database
/// may still store. It grows by 100 000 a second from 2024 on: faster than a member writes, and
/// within the 14 digits that Lua prints. The web page knows an unused cluster by the round number.
fn revision_for_dev() -> u64 {
    let since = std::time::UNIX_EPOCH + Duration::from_secs(1_704_067_200);
    (since.elapsed().unwrap_or_default().as_millis() as u64 / 10 + 1) * 1000
}

/// Adds the defaults of `--dev`, which every other source overrides.
fn add_dev(values: &mut Values) -> Result<(), ConfigError> {
    let peer = free_ports::reserve(([127, 0, 0, 1], 0).into());
    let peer = peer.map_err(|error| ConfigError::passing(format!("no free port for peer_listen: {error}")))?;
    for (key, word) in [
        ("cluster", "dev".to_owned()),
        ("node_id", "1".to_owned()),
        ("client_listen", DEV_CLIENT_LISTEN.to_owned()),
        ("peer_listen", peer.to_string()),
        ("trusted_network", "all".to_owned()),
    ] {
        values.set(key, Value::Word(word), Origin::Dev);
    }
    Ok(())
}
