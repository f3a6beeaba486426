//! The arguments that the server and `ringfenced restore` share: `--config`, and a flag for each
//! configuration key.

use std::path::PathBuf;

use clap::{
    Arg, ArgMatches, Command,
    builder::{OsStringValueParser, TypedValueParser},
};
use ringfence_input::typed;

use super::{error::ConfigError, keys::KEYS, source::Values};

/// Maximum size of a configuration file. A larger file was surely named by mistake.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Defines the flag `--config`.
pub fn config_arg() -> Arg {
    Arg::new("config")
        .long("config")
        .value_name("FILE")
        .value_parser(OsStringValueParser::new().try_map(|name| typed::file(&name)))
        .help("The configuration, a TOML file; - is standard input")
}

/// Adds a flag for each configuration key.
pub fn with_keys(command: Command) -> Command {
    KEYS.iter().fold(command, |command, key| {
        let arg = Arg::new(key.name)
            .long(key.flag())
            .aliases(key.old().map(|old| old.flag()))
            .value_name(key.form)
            .help(key.help)
            .help_heading("Configuration keys");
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
            ConfigError::new(format!("{}: the configuration can't be read: {error}", path.display()))
        })?;
        let text = ringfence_input::text(&bytes);
        values.add_file(path, &text.map_err(|why| ConfigError::new(format!("{} {why}", path.display())))?)?;
    }
    values.add_environment(&variable);
    values.add_flags(|key| matches.get_one::<String>(key).cloned());
    values.clear(variable);
    Ok(values)
}
