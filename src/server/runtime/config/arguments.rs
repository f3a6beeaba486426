//! The arguments that the server and `ringfenced restore` share: `--config`, and a flag for each
//! configuration key.

use std::path::PathBuf;

use clap::{
    Arg, ArgAction, ArgMatches, Command,
    builder::{OsStringValueParser, TypedValueParser},
};
use ringfence_input::typed;

use super::{
    error::ConfigError,
    keys::KEYS,
    origin::Origin,
    source::{Value, Values},
};

/// Maximum size of a configuration file. A larger file was surely named by mistake.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Defines the flag `--config`.
pub fn config_arg() -> Arg {
    path_arg("config", "FILE").long("config").help("The configuration, a TOML file; - is standard input")
}

/// Adds a flag for each configuration key.
pub fn with_keys(command: Command) -> Command {
    KEYS.iter().fold(command, |command, key| {
        let arg =
            Arg::new(key.name).long(key.flag()).value_name(key.form).help(key.help).help_heading("Configuration keys");
        // `--join` without a value means true.
        let arg = if key.form == "BOOL" {
            arg.num_args(0..=1).require_equals(true).default_missing_value("true")
        } else {
            arg
        };
        command.arg(arg)
    })
}

/// Adds the values from the file, the environment and the flags.
pub fn given(
    mut values: Values,
    matches: &ArgMatches,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Values, ConfigError> {
    if let Some(path) = matches.get_one::<PathBuf>("config") {
        let bytes = ringfence_input::read(path, FILE_BYTES_MAX).map_err(|error| {
            use std::io::ErrorKind::{FileTooLarge, IsADirectory, NotADirectory, NotFound, PermissionDenied};
            let problem = format!("{}: the configuration can't be read: {error}", path.display());
            match error.kind() {
                NotFound | PermissionDenied | IsADirectory | NotADirectory | FileTooLarge => ConfigError::new(problem),
                _ => ConfigError::passing(problem),
            }
        })?;
        let text = ringfence_input::text(&bytes);
        values.add_file(path, &text.map_err(|why| ConfigError::new(format!("{} {why}", path.display())))?)?;
    }
    values.add_environment(&variable);
    // An unknown variable is ignored, which would close the port that health checks ask.
    if variable("RINGFENCE_HTTP_LISTEN").is_some() && variable("RINGFENCE_METRICS_LISTEN").is_none() {
        return Err(ConfigError::new(
            "rename the variable RINGFENCE_HTTP_LISTEN to RINGFENCE_METRICS_LISTEN".to_owned(),
        ));
    }
    values.add_flags(|key| matches.get_one::<String>(key).cloned());
    values.clear(variable);
    Ok(values)
}

/// Makes this member the only founder, unless `members` or `join` is set. With `--dev`, a
/// member that listens on all interfaces advertises the loopback address.
pub fn found_alone(values: &mut Values, origin: Origin) {
    let word = |key: &str| match values.get(key) {
        Some((Value::Word(word) | Value::Text(word) | Value::Number(word), _)) => word.clone(),
        _ => String::new(),
    };
    if values.get("members").is_some() || values.get("join").is_some() {
        return;
    }
    let host = if origin == Origin::Dev { "127.0.0.1" } else { "0.0.0.0" };
    let or =
        |address: String, listen: String| if address.is_empty() { listen.replace("0.0.0.0", host) } else { address };
    let client = or(word("client_address"), word("client_listen"));
    let peer = or(word("peer_address"), word("peer_listen"));
    let node_id = word("node_id");
    if [&client, &peer, &node_id].iter().any(|word| word.is_empty()) {
        // Leave `members` unset, so that validation reports the missing key rather than a malformed
        // list.
        return;
    }
    values.set("members", Value::Word(format!("{node_id}={client}/{peer}")), origin);
}

/// A flag without a value.
pub fn switch(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

/// An argument that names a file or a directory.
pub fn path_arg(name: &'static str, form: &'static str) -> Arg {
    let parser = OsStringValueParser::new().try_map(|path| typed::file(&path));
    Arg::new(name).value_name(form).value_parser(parser)
}
