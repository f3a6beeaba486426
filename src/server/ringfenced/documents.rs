//! The commands that describe the program: completion scripts and man pages.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Arg, ArgMatches, Command, value_parser};
use clap_complete::Shell;
use ringfence_server::config::path_arg;

use crate::exit::CANNOT_START;

/// Adds `completions` and `man-pages` to the command line.
pub fn with_commands(command: Command) -> Command {
    let shell = Arg::new("shell").value_name("SHELL").required(true).value_parser(value_parser!(Shell));
    let completions = Command::new("completions")
        .about("Print a completion script for a shell")
        .after_help("Examples:\n  ringfenced completions bash > /etc/bash_completion.d/ringfenced")
        .arg(shell.help("The shell to print the script for"));
    let directory = path_arg("directory", "DIRECTORY").required(true);
    let man_pages = Command::new("man-pages")
        .about("Write a man page for each command")
        .after_help("Examples:\n  ringfenced man-pages /usr/local/share/man/man1")
        .arg(directory.help("The directory for the pages; created if missing"));
    command.subcommands([completions, man_pages])
}

/// Runs `ringfenced completions`.
pub fn completions(mut command: Command, matches: &ArgMatches) -> ExitCode {
    let shell = *matches.get_one::<Shell>("shell").expect("clap requires the shell");
    // Generate into a buffer, because `generate` panics if a write fails, for example on a closed
    // pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "ringfenced", &mut script);
    match std::io::stdout().write_all(&script) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            eprintln!("ringfenced: can't write the script: {error}");
            ExitCode::from(CANNOT_START)
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Runs `ringfenced man-pages`.
pub fn man_pages(command: Command, matches: &ArgMatches) -> ExitCode {
    let directory: &Path = matches.get_one::<PathBuf>("directory").expect("clap requires the directory");
    match std::fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(command, directory)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("ringfenced: can't write the man pages to {}: {error}", directory.display());
            ExitCode::from(CANNOT_START)
        }
    }
}
