//! Starts the child command of `lock run` and similar commands. `ringfence` spawns a second copy of
//! itself with the subcommand [`VERB`], and that copy execs the child command.
//!
//! Before the exec, the copy can ask the kernel to kill it if its parent `ringfence` dies. A
//! process can request that only for itself, and the request survives `exec`.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::output::exit;
use crate::output::failure::Failure;
use crate::owner;

/// The hidden subcommand with which `ringfence` spawns a copy of itself. Its arguments are the
/// expected parent's process id, whether to die with that parent, and the command to exec.
pub const VERB: &str = "__become";

/// Prepares a copy of this program that execs `command`.
pub fn prepare(command: &[OsString], dies_with_parent: bool) -> std::io::Result<Command> {
    let mut copy = this_program()?;
    copy.args([VERB, &std::process::id().to_string(), &dies_with_parent.to_string()]).args(command);
    Ok(copy)
}

/// Prepares a copy of this program. On Linux, that works even after the program's file has been
/// replaced on disk.
pub fn this_program() -> std::io::Result<Command> {
    let link = Path::new("/proc/self/exe");
    let path = match link.exists() {
        true => link.into(),
        // A chroot may lack `/proc`, which `current_exe` needs on Linux.
        false => std::env::current_exe().or_else(|error| std::env::args_os().next().map(Into::into).ok_or(error))?,
    };
    let mut copy = Command::new(path);
    copy.arg0("ringfence");
    Ok(copy)
}

/// Execs the command, given the arguments after [`VERB`]. Returns only if that fails.
pub fn run(mut arguments: impl Iterator<Item = OsString>) -> Failure {
    let parent = arguments.next().and_then(|parent| parent.to_str()?.parse::<u32>().ok());
    let dies_with_parent = arguments.next().and_then(|dies| dies.to_str()?.parse().ok());
    let (Some(parent), Some(dies_with_parent), Some(program)) = (parent, dies_with_parent, arguments.next()) else {
        return Failure::usage(format!("{VERB} is an internal command of ringfence"));
    };
    if dies_with_parent && let Err(failure) = die_with_parent() {
        return failure;
    }
    // The parent may have died before it could name this process to the guard.
    if std::os::unix::process::parent_id() != parent {
        return Failure::new(exit::LOST, "PARENT_GONE", "ringfence was killed before the command started")
            .next("run it again; the command was not started");
    }
    let error = Command::new(&program).args(arguments).exec();
    if error.kind() == std::io::ErrorKind::NotFound {
        return not_found(&program);
    }
    not_executable(&program, &error)
}

/// Checks that a command's program exists and is executable, without starting it.
pub fn check(command: &[OsString]) -> Result<(), Failure> {
    let Some(program) = command.first() else { return Ok(()) };
    let file = owner::file(program).ok_or_else(|| not_found(program))?;
    if file.metadata().is_ok_and(|file| file.permissions().mode() & 0o111 == 0) {
        return Err(not_executable(program, &std::io::ErrorKind::PermissionDenied.into()));
    }
    Ok(())
}

fn not_executable(program: &OsStr, error: &std::io::Error) -> Failure {
    let name = crate::output::escape(program.as_encoded_bytes());
    Failure::new(exit::NOT_EXECUTABLE, "COMMAND_NOT_EXECUTABLE", format!("the command `{name}` can't be run: {error}"))
        .next("check that it is a program and may be executed")
}

fn not_found(program: &OsStr) -> Failure {
    let failed = |message: String| Failure::new(exit::NOT_FOUND, "COMMAND_NOT_FOUND", message);
    let text = program.to_string_lossy();
    if owner::file(program).is_some() {
        let name = crate::output::escape(text.as_bytes());
        return failed(format!("the interpreter that `{name}` names in its first line was not found"))
            .next("fix that line; if the file has Windows line ends, save it with Unix line ends");
    }
    // Print only the text before the first `=` or space. The rest may be secret, and this message
    // ends up in logs.
    let end = text.find(|letter: char| letter == '=' || letter.is_whitespace()).unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    let (more, next) = match rest.chars().next() {
        None => ("", "check its name and PATH, or give its path"),
        Some('=') => ("=…", "set variables before `ringfence`, or with `-- env NAME=VALUE CMD`"),
        Some(_) => (" …", "give the command and its arguments as separate words, without quotes around the whole line"),
    };
    let name = crate::output::escape(name.as_bytes());
    failed(format!("the command `{name}{more}` was not found")).next(next)
}

/// Only Linux offers this, and a change of user cancels it.
fn die_with_parent() -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)
        .map_err(|error| Failure::io("prctl", &error.into()))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_command_is_reported_without_its_arguments() {
        for (typed, expected) in [
            ("no-such-program", "`no-such-program`"),
            ("./job.sh --password=hunter2", "`./job.sh …`"),
            ("PASSWORD=hunter2", "`PASSWORD=…`"),
        ] {
            let message = not_found(OsStr::new(typed)).message;
            assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
        }
    }
}
