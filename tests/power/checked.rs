//! Runs `ringfenced check` on the disk image that a power cut leaves. The check's verdict must
//! agree with what happens when a server starts on that image.

use std::path::Path;

use anyhow::{Result, ensure};
use ringfence_raft::check::{self, CheckError};

use crate::work::DATA;

/// The result of `ringfenced check` for a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The directory holds no data to check.
    Nothing,
    /// The check found no damage.
    Sound,
    /// The check found this damage.
    Damaged(String),
}

/// Checks the data directory in an image, and verifies that the check leaves the image unchanged.
///
/// # Errors
/// If the check can't run, or changes the image.
pub fn verdict(image: &Path) -> Result<Verdict> {
    let before = crate::recording::Tree::read(image)?;
    let copies = tempfile::tempdir_in(image.parent().unwrap_or(image))?;
    let verdict = match check::check(&image.join(DATA), copies.path()) {
        Ok(report) if report.damage.is_empty() => Verdict::Sound,
        Ok(report) => Verdict::Damaged(report.damage.iter().map(|damage| damage.what.as_str()).collect()),
        Err(CheckError::NotData { .. }) => Verdict::Nothing,
        Err(error) => return Err(error.into()),
    };
    ensure!(crate::recording::Tree::read(image)?.contents() == before.contents(), "the check changed something");
    Ok(verdict)
}
