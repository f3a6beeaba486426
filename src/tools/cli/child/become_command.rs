//! Starts the child command of `lock run` and similar commands. `ringfence` spawns a second copy of
//! itself with the subcommand [`VERB`], and that copy execs the child command.
//!
//! Before the exec, the copy asks the kernel to kill it if its parent `ringfence` dies. A process
//! can request that only for itself, and the request survives `exec`. Without the request, the
//! command would keep running after a killed `ringfence` has lost the lock.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::output::exit;
use crate::output::failure::Failure;
use crate::owner;

/// The hidden subcommand with which `ringfence` spawns a copy of itself. Its first argument is the
/// expected parent's process id, and the rest is the command to exec.
pub const VERB: &str = "__become";

/// Execs the command if the arguments (without the program's name) begin with `VERB`. Returns
/// `None` for any other arguments. Returns a failure if the exec fails.
pub fn asked(mut arguments: impl Iterator<Item = OsString>) -> Option<Failure> {
    if arguments.next()? != VERB {
        return None;
    }
    let parent = arguments.next().and_then(|parent| parent.to_str()?.parse().ok());
    let (Some(parent), Some(program)) = (parent, arguments.next()) else {
        return Some(Failure::usage(format!("{VERB} is an internal command of ringfence")));
    };
    Some(become_command(parent, program, arguments))
}

fn become_command(parent: u32, program: OsString, arguments: impl Iterator<Item = OsString>) -> Failure {
    if let Err(failure) = die_with(parent) {
        return failure;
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

#[cfg(target_os = "linux")]
fn die_with(parent: u32) -> Result<(), Failure> {
    use nix::sys::{prctl, signal::Signal};
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(|error| Failure::io("prctl", &error.into()))?;
    // The parent may have died before the parent-death signal was set, so check that the parent is
    // still alive.
    if std::os::unix::process::parent_id() != parent {
        return Err(Failure::new(exit::LOST, "PARENT_GONE", "ringfence was killed before the command started")
            .next("run it again; the command was not started"));
    }
    Ok(())
}

/// On other systems, the parent starts a [watchdog](super::watchdog).
#[cfg(not(target_os = "linux"))]
fn die_with(_parent: u32) -> Result<(), Failure> {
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
