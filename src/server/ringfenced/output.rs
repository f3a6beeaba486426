//! Prints results and configuration errors, for the server and for the offline commands.

use std::{io::Write, process::ExitCode};

use ringfence_console::{STDERR, STDOUT, escape};
use ringfence_server::config::ConfigError;

use crate::exit::WRONG_CONFIGURATION;

/// Reports all problems in the configuration.
pub fn wrong_configuration(error: &ConfigError) -> ExitCode {
    complain("ringfenced: the configuration is wrong:");
    error.problems().iter().for_each(|problem| complain(&format!("  {problem}")));
    ExitCode::from(WRONG_CONFIGURATION)
}

/// Prints a line to standard error, whatever the log level. Never waits for the reader.
pub fn complain(line: &str) {
    STDERR.push(escape::lines(line) + "\n");
}

/// Prints a line of the running server to standard output. Never waits for the reader.
pub fn inform(line: &str) {
    STDOUT.push(escape::lines(line) + "\n");
}

/// Prints a line of a command's result to standard output, and waits for the reader. Ignores write
/// errors, so that a closed pipe doesn't end the program.
pub fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{}", escape::lines(line)).and_then(|()| out.flush());
}
