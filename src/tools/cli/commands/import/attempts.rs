//! Connects to an import's source, and decides whether to try again after a failure.

use std::path::PathBuf;
use std::time::Duration;

use ringfence_tls::{Connector, Group, Source};
use tokio::time::sleep;

use super::error::ImportError;
use super::report::Report;
use crate::context::Done;
use crate::output::exit;
use crate::output::failure::Failure;

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of attempts for an import with `--switch`.
const SWITCHES_MAX: usize = 5;
const REPLACED: &str = "another `ringfence import` has taken over, or ended the import";

/// Repeats an attempt until the import has switched, another import has taken over, or it must give
/// up. An attempt fills its argument once the import has begun, and later attempts get that value.
pub async fn repeat<T>(
    is_switch: bool,
    report: &Report,
    switched: &str,
    attempt: impl AsyncFn(&mut Option<T>) -> Result<(), ImportError>,
) -> Done {
    // Remember the last reported error, so that a repeated error is printed only once.
    let (mut begun, mut attempts, mut reported) = (None, 0, String::new());
    let (event, words) = loop {
        attempts += 1;
        let why = match attempt(&mut begun).await {
            Ok(()) => break ("switched", switched),
            Err(ImportError::Replaced) => break ("replaced", REPLACED),
            Err(ImportError::Fatal(failure)) => return Err(failure),
            Err(ImportError::Transient(why)) => why,
        };
        if begun.is_none() || is_switch && attempts == SWITCHES_MAX {
            let step = "fix the cause and run the command again: the import resumes where it stopped";
            return Err(Failure::new(exit::UNAVAILABLE, "UNAVAILABLE", why).next(step));
        }
        if why != reported {
            report.begins_again(&why)?;
            reported = why;
        }
        sleep(PAUSE).await;
    };
    report.ends(event, words)?;
    Ok(exit::DONE)
}

pub fn connector(ca: Option<&PathBuf>, identity: Option<(&PathBuf, &PathBuf)>) -> Result<Option<Connector>, Failure> {
    let Some(ca) = ca else { return Ok(None) };
    let file = |path: &PathBuf| Source::File(path.clone());
    let identity = identity.map(|(cert, key)| (file(cert), file(key)));
    let group = Group { identity, ca: Some(file(ca)), member: None };
    Connector::new(group, None).map(Some).map_err(|error| Failure::usage(error.to_string()))
}
