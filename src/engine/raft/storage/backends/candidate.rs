//! The log during a start: readable, but in a directory that isn't accepted yet.

use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use ringfence_machine::folder::Folder;

use super::{
    Flaw, ReadLog,
    disk::{DiskEngine, hold_around},
    layout,
    recovery::{self, Recovered},
    replacement,
    sled::{SEGMENT_BYTES, lock},
    sync_marker,
};
use crate::{
    failure::is_full,
    storage::{
        free_space::free_at,
        held::Held,
        paths::{BLOBS, NEW, Paths},
    },
};

/// A recovered log. Dropping it deletes its copy.
pub struct Candidate {
    held: Arc<Held>,
    recovered: Recovered,
    /// `None` if sled has opened the log's own files. This is dropped after the database.
    copy: Option<Copy>,
}

struct Copy {
    log: Arc<Folder>,
    /// sled's lock still detects a running server if the file named `lock` was deleted.
    _original: File,
}

impl Drop for Copy {
    fn drop(&mut self) {
        // If this fails, the next start deletes the copy.
        let _ = replacement::discard(&self.log);
    }
}

impl Candidate {
    /// Recovers a copy of this directory's log. Recovers the log itself if the copy doesn't fit,
    /// and creates it if it doesn't exist.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if data that was durable is missing, or an I/O error from the
    /// disk.
    pub fn open(held: &Arc<Held>) -> io::Result<Self> {
        Self::open_with(held, recovery::in_copy)
    }

    pub(super) fn open_with(held: &Arc<Held>, in_copy: fn(&Paths, &Path) -> io::Result<Recovered>) -> io::Result<Self> {
        let current = layout::current(&held.paths)?;
        if let Some(file) = layout::look_up(&current.db())? {
            let (_original, log) = (lock(&current)?, held.make_log()?);
            // The last reading has found damage, or was cut off. A supervisor repeats a refused
            // start for ever, and each would write a whole copy.
            if log.has(NEW)? {
                recovery::expect_sound(&held.paths)?;
            }
            replacement::discard(&log)?;
            if free_at(&current.folder)? >= file.len() + 2 * SEGMENT_BYTES as u64 {
                let copy = Copy { log: log.clone(), _original };
                match replacement::begin(&log).and_then(|new| in_copy(&held.paths, new.path())) {
                    Ok(recovered) => return Ok(Self { held: held.clone(), recovered, copy: Some(copy) }),
                    Err(error) if is_full(&error) => {}
                    Err(error) => {
                        drop(copy);
                        if Flaw::of(&error, &current.db()).is_some() {
                            let _ = replacement::begin(&log);
                        }
                        return Err(error);
                    }
                }
            }
            tracing::warn!("the disk has no room for a copy of the log, so the log is recovered in place");
        }
        Ok(Self { held: held.clone(), recovered: recovery::in_place(held)?, copy: None })
    }

    pub fn log(&self) -> &dyn ReadLog {
        self.recovered.log()
    }

    /// Makes the recovered database the log. An older release's `log.tail` stays until
    /// [`DiskEngine::remove_tail`].
    pub fn accept(self) -> io::Result<DiskEngine> {
        let Self { held, mut recovered, copy } = self;
        held.expect_in_place()?;
        if let Some(marked) = recovered.first_marker {
            sync_marker::write_durably(&held.root, marked)?;
        }
        if let Some(copy) = copy {
            // sled looks for blobs under the copy's name.
            let has_blobs = fs::read_dir(copy.log.path().join(NEW).join(BLOBS))?.next().is_some();
            if has_blobs || !replacement::is_possible(&copy.log)? {
                drop((recovered, copy));
                recovered = recovery::in_place(&held)?;
            } else {
                replacement::commit(&copy.log)?;
                replacement::finish(&copy.log)?;
            }
        }
        DiskEngine::of(held, recovered.database)
    }
}

impl DiskEngine {
    /// Opens or creates the log at `path`, which is `log` in a data directory, and accepts it
    /// without a look at the directory's other files. Fails like [`Candidate::open`].
    pub fn open(path: &Path) -> io::Result<Self> {
        Candidate::open(&hold_around(path)?)?.accept()
    }
}
