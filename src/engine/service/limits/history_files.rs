//! Spills old versions of keys from memory to files, so that history takes little memory. See
//! [`ringfence_core::spill`] and `docs/decisions/history-leaves-memory.md`.
//!
//! The files are unnamed and vanish when the process exits. That is safe, because snapshots and the
//! log also hold the history. If the disk is full, the versions stay in memory.

use std::{collections::VecDeque, fs::File, io, os::unix::fs::FileExt, path::PathBuf, sync::Arc, time::Duration};

use ringfence_consensus::Membership;
use ringfence_core::{
    Revision,
    spill::{Spill, SpillLimits, SpilledBatch},
};
use ringfence_replica::{Replica, Stopping, blocking, tunable};
use tokio::time::sleep;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// The number of polls for which a replaced version stays in memory. Watches rarely lag further
/// than that. A watch that does must read the versions back from disk one by one.
const POLLS_IN_MEMORY: usize = 3;
/// Maximum number of revisions spilled per poll. While writes arrive faster than this, nothing is
/// spilled: history is compacted soon anyway, and the writes need the CPU.
const REVISIONS_MAX: usize = 4096;
/// Approximate maximum bytes spilled per poll. The limit bounds the buffer that they are copied
/// into.
const BYTES_MAX: usize = 4 << 20;
/// The number of versions dropped from memory per step. Each step keeps the replica from applying
/// entries for a tenth of a millisecond.
const VERSIONS_PER_STEP: usize = 64;
/// A version whose value has fewer bytes than this stays in memory, since a reference to the file
/// would take nearly as much memory. The simulation spills everything, because all its values are
/// small.
const VALUE_BYTES_MIN: usize = if cfg!(madsim) { 1 } else { 64 };
/// The history is split over about this many files. A file is closed once all its versions are
/// compacted.
const FILES: u64 = 16;

/// An append-only file with random reads.
#[derive(Debug)]
struct SpillFile(File);

impl Spill for SpillFile {
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let read = self.0.read_exact_at(bytes, offset);
        read.inspect_err(|error| tracing::error!(%error, "history can't be read back from its file"))
    }
}

#[derive(Default)]
struct Spills {
    /// The files' directory. `None` with a simulated disk, where the bytes stay in memory.
    directory: Option<PathBuf>,
    /// A new file is started once the newest has reached this size.
    file_bytes: u64,
    /// The open files, oldest first.
    files: Vec<Arc<SpillFile>>,
    /// The size of the newest file.
    written: u64,
}

impl Spills {
    /// Appends the bytes, and returns their file and offset. Blocks.
    fn write(&mut self, bytes: &[u8]) -> io::Result<(Arc<dyn Spill>, u64)> {
        let Some(directory) = &self.directory else { return Ok((Arc::new(bytes.to_vec()), 0)) };
        let newest = self.files.last().filter(|_| self.written < self.file_bytes).cloned();
        let file = match newest {
            Some(newest) => newest,
            None => {
                let file = Arc::new(SpillFile(tempfile::tempfile_in(directory)?));
                self.files.push(file.clone());
                self.written = 0;
                file
            }
        };
        let at = self.written;
        file.0.write_all_at(bytes, at)?;
        self.written += bytes.len() as u64;
        Ok((file, at))
    }

    /// Closes the files that no copy of the state refers to any more. Freeing a file's disk space
    /// is slow, so it must not happen while an entry is being applied.
    fn close_old(&mut self) {
        let newest = self.files.pop();
        self.files.retain(|file| Arc::strong_count(file) > 1);
        self.files.extend(newest);
    }

    /// Writes to disk the versions that were replaced at or before revision `upto`, if there are
    /// any. Blocks.
    fn spill(&mut self, replica: &Replica, upto: Revision) -> io::Result<Option<SpilledBatch>> {
        let limits = SpillLimits {
            upto,
            revisions_max: REVISIONS_MAX,
            bytes_max: tunable("spill-bytes", BYTES_MAX),
            value_bytes_min: VALUE_BYTES_MIN,
        };
        // Drop the clone of the state before waiting for the disk. While the clone exists, every
        // write must copy the map nodes that the state shares with the clone.
        let replaced = replica.state().1.replaced(&limits);
        let Some(replaced) = replaced else { return Ok(None) };
        let (spill, offset) = self.write(replaced.bytes())?;
        Ok(Some(replaced.written_to(spill, offset)))
    }
}

/// Spills the replica's history to files in this directory, until the server stops. `history_bytes`
/// is the history's size limit.
pub async fn run(
    replica: Arc<Replica>,
    node: Arc<dyn Membership>,
    directory: Option<PathBuf>,
    history_bytes: u64,
    stopping: Stopping,
) {
    let mut spills = Spills { directory, file_bytes: history_bytes / FILES, ..Spills::default() };
    let mut polled = VecDeque::new();
    while stopping.run(sleep(POLL_EVERY)).await.is_some() {
        let newest = replica.revision();
        let is_busy = polled.back().is_some_and(|last| newest.saturating_sub(*last) > REVISIONS_MAX as u64);
        polled.push_back(newest);
        let Some(upto) = (polled.len() > POLLS_IN_MEMORY).then(|| polled.pop_front()).flatten() else { continue };
        if is_busy || node.status().disk_full {
            continue;
        }
        let work = {
            let replica = replica.clone();
            move || {
                spills.close_old();
                let spilled = spills.spill(&replica, upto);
                (spills, spilled)
            }
        };
        // `blocking` fails only when the runtime shuts down.
        let Ok((back, spilled)) = blocking(work).await else { return };
        spills = back;
        match spilled {
            Ok(Some(mut spilled)) => {
                while replica.spill(&mut spilled, tunable("spill-versions", VERSIONS_PER_STEP)) {
                    tokio::task::yield_now().await;
                }
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "history stays in memory: it can't be written to a file"),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::{Op, Put, query::KeyHistory};

    use super::*;
    use crate::fake::{entry, txn};

    #[test]
    fn history_that_was_spilled_is_read_as_before() {
        let (replica, directory) = (Replica::new(), tempfile::tempdir().expect("a directory"));
        for index in 1..=50 {
            let value = vec![index; 100 + usize::from(index)];
            replica.apply(index.into(), Some(&entry(0, [txn([Op::Put(Put::new("key", value))])])));
        }
        let history = || replica.read(&KeyHistory { key: "key".into(), limit: 100 }).expect("history").versions;
        let before = history();
        let mut spills = Spills { directory: Some(directory.path().to_owned()), file_bytes: 1000, ..Spills::default() };
        for upto in [10, 30, 50] {
            let mut spilled = spills.spill(&replica, upto).expect("disk space").expect("something to write");
            while replica.spill(&mut spilled, 3) {}
            assert!(spills.spill(&replica, upto).expect("disk space").is_none(), "nothing is left");
            assert_eq!(history(), before);
        }
        assert_eq!(spills.files.len(), 3);
        drop(spills);
        assert_eq!(history(), before, "the state holds the files that it needs");
    }

    #[test]
    fn spill_files_read_back_and_are_closed_when_unused() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut spills = Spills { directory: Some(directory.path().to_owned()), file_bytes: 5, ..Spills::default() };
        let mut written = Vec::new();
        for text in ["one", "three", "two", "four"] {
            let (spill, offset) = spills.write(text.as_bytes()).expect("disk space");
            let mut read = vec![0; text.len()];
            spill.read_at(offset, &mut read).expect("it is there");
            assert_eq!(read, text.as_bytes());
            assert!(spill.read_at(offset + 100, &mut read).is_err());
            written.push((spill, offset));
        }
        assert!(written.iter().map(|(_, offset)| *offset).eq([0, 3, 0, 3]));
        assert_eq!(std::fs::read_dir(directory.path()).expect("a list").count(), 0, "they have no names");
        spills.close_old();
        assert_eq!(spills.files.len(), 2);
        written.clear();
        spills.close_old();
        assert_eq!(spills.files.len(), 1, "the newest file is still appended to");
    }
}
