//! Configuration errors, which name the value's origin and the acceptable values.

use std::fmt;

use super::origin::Origin;

/// All problems of an invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.join("\n"))]
pub struct ConfigError {
    problems: Vec<String>,
    may_pass: bool,
}

impl ConfigError {
    /// Creates an error with one problem.
    pub fn new(problem: impl Into<String>) -> Self {
        Self { problems: vec![problem.into()], may_pass: false }
    }

    /// Creates an error with one problem that [may pass](Self::may_pass).
    pub fn passing(problem: impl Into<String>) -> Self {
        Self { may_pass: true, ..Self::new(problem) }
    }

    /// Whether every problem may pass without a person: a disk gets mounted, an agent renews a
    /// certificate, or the clock is set.
    pub fn may_pass(&self) -> bool {
        self.may_pass
    }

    /// The problems, one sentence each, in the order of the keys.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }
}

/// Gathers problems, so that the user sees all of them at once.
#[derive(Default)]
pub struct Problems {
    found: Vec<String>,
    /// How many of them may pass.
    passing: usize,
}

impl Problems {
    /// Records a problem with a key's value, together with the value's origin.
    pub fn at(&mut self, origin: &Origin, key: &str, what: impl fmt::Display) {
        self.found.push(format!("{origin}: {key} {what}"));
    }

    /// Records a problem that isn't tied to the origin of one value.
    pub fn general(&mut self, what: impl Into<String>) {
        self.found.push(what.into());
    }

    /// Notes that the problem which was just recorded [may pass](ConfigError::may_pass).
    pub fn last_may_pass(&mut self) {
        self.passing += 1;
    }

    /// Whether no problem has been recorded.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Converts the problems to a result.
    ///
    /// # Errors
    /// All recorded problems, if there are any.
    pub fn into_result(self) -> Result<(), ConfigError> {
        let may_pass = self.passing == self.found.len();
        if self.found.is_empty() { Ok(()) } else { Err(ConfigError { problems: self.found, may_pass }) }
    }
}
