//! Connects to an import's source, and decides whether to try again after a failure.

use std::path::PathBuf;
use std::time::Duration;

use ringfence_tls::{Connector, Group, Source};
use tokio::time::sleep;

use super::error::ImportError;
use super::report::Report;
use crate::exit;
use crate::failure::Failure;

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of attempts for an import with `--switch`.
const SWITCHES_MAX: usize = 5;

/// Decides whether an import tries again after a failure.
pub struct Retries {
    is_switch: bool,
    failures: usize,
    /// The last reported error, so that a repeated error is printed only once.
    reported: String,
}

impl Retries {
    pub fn new(is_switch: bool) -> Self {
        Self { is_switch, failures: 0, reported: String::new() }
    }

    /// Handles a failed attempt. If the import should retry, pauses and returns true. If another
    /// import has taken over, returns false. If the import must give up, returns the failure.
    pub async fn again(&mut self, error: ImportError, has_begun: bool, report: &Report) -> Result<bool, Failure> {
        self.failures += 1;
        match error {
            ImportError::Replaced => {
                report.ends("replaced", "another `ringfence import` has taken over, or ended the import")?;
                Ok(false)
            }
            ImportError::Fatal(failure) => Err(failure),
            ImportError::Transient(why) if !has_begun || self.is_switch && self.failures == SWITCHES_MAX => {
                let step = "fix the cause and run the command again: the import resumes where it stopped";
                Err(Failure::new(exit::UNAVAILABLE, "UNAVAILABLE", why).next(step))
            }
            ImportError::Transient(why) => {
                if why != self.reported {
                    report.begins_again(&why)?;
                    self.reported = why;
                }
                sleep(PAUSE).await;
                Ok(true)
            }
        }
    }
}

pub fn connector(ca: Option<&PathBuf>, identity: Option<(&PathBuf, &PathBuf)>) -> Result<Option<Connector>, Failure> {
    let Some(ca) = ca else { return Ok(None) };
    let file = |path: &PathBuf| Source::File(path.clone());
    let identity = identity.map(|(cert, key)| (file(cert), file(key)));
    let group = Group { identity, ca: Some(file(ca)), member: None };
    Connector::new(group, None).map(Some).map_err(|error| Failure::usage(error.to_string()))
}
