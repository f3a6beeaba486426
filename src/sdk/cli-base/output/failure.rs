//! Failures as users and scripts see them: a one-line message, a suggested next step and an exit
//! code.

use super::exit;

/// An error that ends the program, with its exit code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The exit code, from [`crate::output::exit`].
    pub code: u8,
    /// A stable upper-case name, for `--json`.
    pub reason: String,
    /// The message, on one line.
    pub message: String,
    /// A hint about what the user can do next.
    pub next: String,
    /// The name of the cluster's limit that the request has exceeded, if that is the failure.
    pub limit: Option<Box<str>>,
    /// Whether another system has refused, so that the login at the cluster explains nothing.
    pub is_foreign: bool,
}

impl Failure {
    /// Creates a failure with this exit code, stable name and message. The failure gets the default
    /// hint for the exit code.
    pub fn new(code: u8, reason: &str, message: impl Into<String>) -> Self {
        Self {
            code,
            reason: reason.to_owned(),
            message: message.into(),
            next: usual_step(code).to_owned(),
            limit: None,
            is_foreign: false,
        }
    }

    /// The command line or the input is wrong.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(exit::USAGE, "USAGE", message)
    }

    /// A negative answer, such as a missing key or a failed comparison.
    pub fn no(reason: &str, message: impl Into<String>) -> Self {
        Self::new(exit::NO, reason, message)
    }

    /// Input or output failed.
    pub fn io(what: &str, error: &std::io::Error) -> Self {
        Self::new(exit::IO, "IO", format!("{what}: {error}"))
    }

    /// Replaces the suggested next step.
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = next.into();
        self
    }

    /// Whether standard output was closed by its reader. That isn't an error, so the program exits
    /// silently.
    pub fn is_closed_output(&self) -> bool {
        self.reason == CLOSED_OUTPUT
    }

    /// Writing to standard output failed.
    pub fn output(error: &std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            return Self::new(exit::DONE, CLOSED_OUTPUT, "standard output was closed");
        }
        Self::io("standard output", error)
    }
}

/// The default hint for an exit code.
fn usual_step(code: u8) -> &'static str {
    match code {
        exit::USAGE => "`ringfence help NOUN VERB` shows the usage, with examples",
        exit::IO => "check that the file or the pipe exists, is accessible, and has space",
        exit::INTERNAL => "please report it, with the command and the output of `ringfence cluster status`",
        _ => "`ringfence cluster status` shows the cluster's health, and `ringfence exit-codes` explains the exit code",
    }
}

const CLOSED_OUTPUT: &str = "CLOSED_OUTPUT";
