//! Prints results and configuration errors, for the server and for the offline commands.

use std::{io::Write, process::ExitCode};

use ringfence_server::config::ConfigError;

use crate::exit::WRONG_CONFIGURATION;

/// Reports all problems in the configuration.
pub fn wrong_configuration(error: &ConfigError) -> ExitCode {
    eprintln!("ringfenced: the configuration is wrong:");
    error.problems().iter().for_each(|problem| eprintln!("  {problem}"));
    ExitCode::from(WRONG_CONFIGURATION)
}

/// Prints a line to standard output. Ignores write errors, so that a closed pipe doesn't end the
/// program.
pub fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}
