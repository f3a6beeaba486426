//! `ringfenced check` must predict how a server starts on a disk image after a power cut.

use std::path::Path;

use anyhow::{Result, ensure};
use ringfence_raft::check::{self, CheckError};

use crate::work::DATA;

/// What a check says of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is nothing to check.
    Nothing,
    /// All of it is sound.
    Sound,
    /// This is wrong.
    Damaged(String),
}

/// Checks the data directory in an image, and that nothing in the image changes by it.
///
/// # Errors
/// If it can't be checked, or is changed.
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
