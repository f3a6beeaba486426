//! Configuration errors, which name the value's origin and the acceptable values.

use std::fmt;

use super::origin::Origin;

/// All problems of an invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.join("\n"))]
pub struct ConfigError {
    problems: Vec<String>,
}

impl ConfigError {
    /// Creates an error with one problem.
    pub fn new(problem: impl Into<String>) -> Self {
        Self { problems: vec![problem.into()] }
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

    /// Whether no problem has been recorded.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Converts the problems to a result.
    ///
    /// # Errors
    /// All recorded problems, if there are any.
    pub fn into_result(self) -> Result<(), ConfigError> {
        if self.found.is_empty() { Ok(()) } else { Err(ConfigError { problems: self.found }) }
    }
}
