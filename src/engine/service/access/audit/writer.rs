//! The thread that writes the audit trail to a file or to standard error.

use std::{
    fs::{File, Metadata, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    thread,
};

use super::{AuditLog, Event, Trail, line, queue::Batch};
use crate::proposer::wall_ms;

/// The name of the file that stores the index of the last log entry whose events were recorded. The
/// file is kept beside the member's data.
const PROGRESS_FILE: &str = ".audit-told";

#[derive(Debug, thiserror::Error)]
#[error("{} can't be written: {error}", path.display())]
pub struct AuditError {
    path: PathBuf,
    error: io::Error,
}

impl Trail {
    /// Starts this member's trail. Also returns the index of the last log entry whose events an
    /// earlier process recorded.
    ///
    /// # Errors
    /// [`AuditError`], if the file can't be opened.
    pub fn begin(log: &AuditLog, member: u64, directory: Option<&PathBuf>) -> Result<(Self, u64), AuditError> {
        let file = match log {
            AuditLog::Stderr => None,
            AuditLog::File(path) => Some(Opened::new(path).map_err(|error| AuditError { path: path.clone(), error })?),
        };
        let progress = directory.map(|directory| directory.join(PROGRESS_FILE));
        let before = progress.as_deref().and_then(read_progress).unwrap_or_default();
        let trail = Self::default();
        let (queue, mut writer) =
            (trail.queue(), Writer { member, file, progress, progress_file: None, is_broken: false });
        let thread = thread::Builder::new().name("audit".to_owned()).spawn(move || {
            while let Some(batch) = queue.next() {
                writer.write(&batch);
            }
            queue.ended();
        });
        thread.map_err(|error| AuditError { path: PathBuf::from("the audit trail"), error })?;
        Ok((trail, before))
    }
}

fn read_progress(path: &Path) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

struct Writer {
    member: u64,
    /// `None` for standard error.
    file: Option<Opened>,
    progress: Option<PathBuf>,
    /// Opened on first use, because a new member's directory doesn't exist yet at startup.
    progress_file: Option<File>,
    /// The last write failed, perhaps in the middle of a line.
    is_broken: bool,
}

impl Writer {
    fn write(&mut self, batch: &Batch) {
        let mut lines = String::new();
        if self.is_broken {
            // End a partly written line, so that it doesn't corrupt the next one.
            lines.push('\n');
        }
        for event in &batch.events {
            line::add(&mut lines, self.member, event);
        }
        if batch.dropped > 0 {
            let what = Some(format!("{} lines are missing here: the disk was too slow for them", batch.dropped));
            let dropped = Event { wall_ms: wall_ms(), event: "trail.dropped", what, ..Event::default() };
            line::add(&mut lines, self.member, &dropped);
        }
        let written = match &mut self.file {
            Some(file) => file.append(lines.as_bytes()),
            None => io::stderr().lock().write_all(lines.as_bytes()),
        };
        if let Err(error) = &written
            && !self.is_broken
        {
            tracing::error!(%error, "the audit trail can't be written, so events are being lost");
        }
        self.is_broken = written.is_err();
        if let Some(index) = batch.index
            && let Err(error) = self.save_progress(index)
        {
            tracing::debug!(%error, "after the next start the audit trail will repeat lines");
        }
    }

    fn save_progress(&mut self, index: u64) -> io::Result<()> {
        let Some(path) = &self.progress else { return Ok(()) };
        let file = match self.progress_file.take() {
            Some(file) => file,
            None => {
                let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
                ringfence_machine::owners::give_to_owner(path).map(|()| file)?
            }
        };
        // The index has a fixed width, so that one write overwrites the previous index completely.
        file.write_all_at(format!("{index:020}\n").as_bytes(), 0)?;
        self.progress_file = Some(file);
        Ok(())
    }
}

/// An open file with its device and inode numbers.
struct Opened {
    path: PathBuf,
    file: File,
    identity: (u64, u64),
}

impl Opened {
    fn new(path: &Path) -> io::Result<Self> {
        // Opening a pipe would block until it has a reader.
        if std::fs::metadata(path).is_ok_and(|found| found.file_type().is_fifo()) {
            return Err(io::Error::other("it is a pipe; name a file, or write to standard error"));
        }
        let file = OpenOptions::new().append(true).create(true).mode(0o640).open(path)?;
        let identity = identity(&file.metadata()?);
        Ok(Self { path: path.to_owned(), file, identity })
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if !std::fs::metadata(&self.path).is_ok_and(|found| identity(&found) == self.identity) {
            match Self::new(&self.path) {
                Ok(new) => *self = new,
                Err(error) => {
                    tracing::warn!(%error, "the audit trail can't be reopened, and continues in the file that was moved away")
                }
            }
        }
        self.file.write_all(lines)
    }
}

fn identity(found: &Metadata) -> (u64, u64) {
    (found.dev(), found.ino())
}
