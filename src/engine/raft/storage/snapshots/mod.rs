//! Writes, verifies and prunes snapshot files while the state machine keeps running.
//!
//! A file counts as a snapshot only after four steps: write it under a temporary name, sync it,
//! rename it, and sync the directory. The newest two snapshots are kept. If the newer one turns out
//! to be damaged, the older one plus the log still give the same state, because the log is never
//! purged beyond the older snapshot ([`super::log_store::LogStore::keep_above`]). Only a
//! member that runs out of space gives the older one up.
//!
//! A file is verified at startup, by the member's regular checks, and before it is sent. A damaged
//! file is never used. When the next snapshot is written, the damaged file is set aside under
//! another name. The repair then moves it into the [evidence](super::evidence), or deletes it.

use std::{
    io::{self, Read},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use ringfence_core::{State, query::Stats};
use ringfence_replica::blocking;

pub mod files;
pub mod format;

use files::{FileWriter, Files};

use super::{
    backends::{
        Flaw,
        checking::finding,
        rules::{Rule, kept},
    },
    growth::Growth,
    pace::Pace,
    progress::Progress,
};
use crate::{
    runtime::bulky::discard,
    types::{LeaderId, LogId, SnapshotMeta, TypeConfig},
};

const KEEP: usize = 2;
/// About the bytes of a key's record beside its key and value.
const RECORD_BYTES: u64 = 64;
/// The suffix of files that are still being written.
const UNFINISHED: &str = ".tmp";
/// The suffix of damaged snapshots that were set aside.
pub const DAMAGED: &str = ".damaged";
pub const SUFFIX: &str = super::paths::SNAPSHOT_SUFFIX;

/// The snapshots that are damaged, or that the disk has failed to read, the newest first.
pub type Skipped = Vec<(String, io::Error)>;

/// A snapshot's metadata and file, as openraft passes them around.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, Box<SnapshotFile>>;

/// A complete snapshot file. It is passed in a box, because openraft preallocates thousands of
/// commands, and each would otherwise reserve space for this whole struct.
pub struct SnapshotFile {
    /// The file's directory.
    home: Snapshots,
    name: String,
    /// The decoded state, if the file was just read.
    state: Option<State>,
    /// Set if the file was received but isn't installed yet. Dropping this guard removes the file.
    received: Option<Unfinished>,
}

impl SnapshotFile {
    /// The instance id of the cluster, if the file was just read.
    pub fn instance(&self) -> Option<u64> {
        self.state.as_ref().map(State::instance)
    }
}

impl Drop for SnapshotFile {
    /// A received snapshot that isn't installed has a whole state to free, and a file to remove.
    fn drop(&mut self) {
        if let Some(received) = self.received.take() {
            discard((received, self.state.take()));
        }
    }
}

/// The snapshot directory. Clones share it. Its calls block.
#[derive(Clone)]
pub struct Snapshots {
    inner: Arc<Inner>,
}

/// The newest snapshot file. Unlike a `SnapshotFile`, it has no handle to its directory, because
/// such a handle would form a reference cycle.
struct Current {
    meta: SnapshotMeta,
    name: String,
    bytes: u64,
    /// See [`Snapshots::plain_bytes`].
    plain_bytes: u64,
    state: Option<State>,
}

struct Inner {
    files: Arc<dyn Files>,
    cluster: u64,
    current: Mutex<Option<Current>>,
    /// The names of damaged files. They are renamed when the next snapshot is written.
    refused: Mutex<Vec<String>>,
    /// The damage that [`Snapshots::take_findings`] hasn't returned yet.
    findings: Mutex<Vec<Flaw>>,
    /// The log's growth counter, through which a replacement for a damaged snapshot is requested.
    growth: OnceLock<Arc<Growth>>,
    /// The counter for temporary file names.
    unfinished: AtomicU64,
}

impl Snapshots {
    /// Opens the directory, reads the newest intact snapshot, and caches its decoded state. Also
    /// returns the name and the error of each newer file. Changes nothing on disk.
    pub fn open(files: Arc<dyn Files>, cluster: u64, progress: &Progress) -> io::Result<(Self, Skipped)> {
        let mut names = files.list()?;
        let set_aside = names.iter().filter(|name| name.ends_with(DAMAGED));
        let findings = set_aside.map(|name| Flaw::new(name.as_ref(), "it was found damaged earlier")).collect();
        names.retain(|name| name.ends_with(SUFFIX));
        names.sort();
        let mut refused = Vec::new();
        let inner = Inner {
            files: files.clone(),
            cluster,
            current: Mutex::default(),
            refused: Mutex::default(),
            findings: Mutex::new(findings),
            growth: OnceLock::new(),
            unfinished: AtomicU64::new(0),
        };
        let snapshots = Self { inner: Arc::new(inner) };
        for name in names.into_iter().rev() {
            let reloaded = files.reload(&name);
            let (input, bytes) = files.open(&name)?;
            match reloaded.and_then(|()| format::read(&mut progress.reading(input, bytes), cluster)) {
                Ok((meta, state)) => {
                    let current = Current { meta, name, bytes, plain_bytes: plain_bytes(&state), state: Some(state) };
                    *snapshots.inner.current.lock() = Some(current);
                    break;
                }
                Err(error) => {
                    snapshots.note_damage(&name, &error.to_string());
                    refused.push((name, error));
                }
            }
        }
        Ok((snapshots, refused))
    }

    /// Removes the files of interrupted writes. Call it before the first write.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        self.remove_ending_with(UNFINISHED)
    }

    /// Sets the growth counter, through which this directory requests a replacement for a damaged
    /// snapshot.
    pub(crate) fn replace_through(&self, growth: Arc<Growth>) {
        self.inner.growth.get_or_init(|| growth);
    }

    pub fn current(&self) -> Option<(SnapshotMeta, Box<SnapshotFile>)> {
        let current = self.inner.current.lock();
        let current = current.as_ref()?;
        let (name, state) = (current.name.clone(), current.state.clone());
        Some((current.meta.clone(), Box::new(SnapshotFile { home: self.clone(), name, state, received: None })))
    }

    /// Records a file as the newest. If the file is already the newest, drops its cached state to
    /// free the memory, and returns false.
    fn set_current(&self, meta: &SnapshotMeta, name: &str, state: &State) -> io::Result<bool> {
        // The runtime's workers take this lock, so open the file and drop the old state outside it.
        let (_, bytes) = self.inner.files.open(name)?;
        let new =
            Current { meta: meta.clone(), name: name.to_owned(), bytes, plain_bytes: plain_bytes(state), state: None };
        let old = self.inner.current.lock().replace(new);
        Ok(old.is_none_or(|old| old.name != name))
    }

    /// Writes a snapshot, which is durable when this returns. Removes all older snapshots but the
    /// previous one.
    ///
    /// # Errors
    /// Any I/O error from the disk. The node can continue, because the log is kept.
    pub fn write(&self, meta: &SnapshotMeta, state: &State) -> io::Result<Box<SnapshotFile>> {
        let mut unfinished = self.begin()?;
        format::write(&mut unfinished.out, self.inner.cluster, meta, state)?;
        let name = unfinished.finish(meta)?;
        self.set_current(meta, &name, state)?;
        self.prune(KEEP)?;
        Ok(Box::new(SnapshotFile { home: self.clone(), name, state: None, received: None }))
    }

    /// Creates a temporary file for a snapshot, such as one that another member sends.
    pub fn begin(&self) -> io::Result<Unfinished> {
        let number = self.inner.unfinished.fetch_add(1, Ordering::Relaxed);
        let name = format!("{number}{UNFINISHED}");
        let out = self.inner.files.create(&name)?;
        Ok(Unfinished { snapshots: self.clone(), name, out, bytes: 0, finished: false })
    }

    /// Makes a file the newest snapshot, and returns its state. Removes all other snapshots, unless
    /// the file was already the newest.
    pub fn install(&self, meta: &SnapshotMeta, mut file: Box<SnapshotFile>) -> io::Result<State> {
        if !Arc::ptr_eq(&file.home.inner, &self.inner) {
            file = self.copy(&file)?;
        }
        let state = match file.state.take() {
            Some(state) => state,
            None => self.read(&file)?.1,
        };
        if let Some(mut received) = file.received.take() {
            file.name = received.finish(meta)?;
        }
        if self.set_current(meta, &file.name, &state)? {
            self.prune(1)?;
        }
        Ok(state)
    }

    fn copy(&self, file: &SnapshotFile) -> io::Result<Box<SnapshotFile>> {
        let (mut input, _) = file.home.bytes(file)?;
        let mut unfinished = self.begin()?;
        io::copy(&mut input, &mut unfinished.out)?;
        unfinished.receive().map(|(_, file)| file)
    }

    /// Reads a file's metadata and state.
    pub fn read(&self, file: &SnapshotFile) -> io::Result<(SnapshotMeta, State)> {
        let (mut input, _) = self.inner.files.open(&file.name)?;
        format::read(&mut *input, self.inner.cluster)
    }

    /// Verifies a file and opens it for sending. Returns a reader and the file's length.
    ///
    /// # Errors
    /// If the file is missing or damaged. If that file is the newest snapshot, a replacement is
    /// requested too.
    pub fn bytes(&self, file: &SnapshotFile) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let name = &file.name;
        if self.inner.refused.lock().contains(name) {
            return Err(self.refuse(name, &"it is damaged"));
        }
        let verified = match self.inner.files.open(name) {
            Ok((mut input, _)) => format::verify(&mut *input, self.inner.cluster),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(error),
            // Other errors, such as a lack of file handles, don't mean that the file is damaged.
            Err(error) => return Err(error),
        };
        verified.map_err(|error| self.refuse(name, &error))?;
        self.inner.files.open(name)
    }

    /// Returns the error for a file that can't be sent. Requests a replacement if that file is the
    /// newest snapshot.
    fn refuse(&self, name: &str, why: &dyn std::fmt::Display) -> io::Error {
        if self.inner.current.lock().as_ref().is_some_and(|current| current.name == name) {
            self.note_damage(name, &why.to_string());
            self.inner.growth.get().inspect(|growth| growth.request_snapshot());
        }
        io::Error::new(io::ErrorKind::InvalidData, format!("snapshot file {name}: {why}"))
    }

    fn note_damage(&self, name: &str, what: &str) {
        let mut refused = self.inner.refused.lock();
        if !refused.iter().any(|known| known == name) {
            refused.push(name.to_owned());
            self.inner.findings.lock().push(Flaw::new(name.as_ref(), what));
        }
    }

    /// Reads the snapshots from the disk, and notes the damaged ones. This call blocks.
    ///
    /// # Errors
    /// If the check couldn't finish.
    pub fn check(&self, pace: &Pace<'_>) -> io::Result<()> {
        let newest = || self.inner.current.lock().as_ref().map(|current| current.name.clone());
        let mut names = self.inner.files.list()?;
        names.extend(newest().filter(|newest| !names.contains(newest)));
        for name in names.iter().filter(|name| name.ends_with(SUFFIX)) {
            let verify = || match self.inner.files.open_stored(name, pace) {
                // A newer snapshot has replaced it.
                Err(error) if error.kind() == io::ErrorKind::NotFound && newest().as_ref() != Some(name) => Ok(()),
                opened => format::verify(&mut *opened?, self.inner.cluster),
            };
            if !self.inner.refused.lock().contains(name)
                && let Some(flaw) = finding(name.as_ref(), verify)?
            {
                self.note_damage(name, &flaw.what);
            }
        }
        Ok(())
    }

    /// Notes the newest snapshot as damaged if it is missing. This reads nothing, but blocks.
    pub fn look_for_newest(&self) {
        let Some(name) = self.inner.current.lock().as_ref().map(|current| current.name.clone()) else { return };
        if self.inner.files.open(&name).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            self.refuse(&name, &"it is missing");
        }
    }

    /// Returns the damage that was found since the last call. The files have no directory.
    pub fn take_findings(&self) -> Vec<Flaw> {
        std::mem::take(&mut self.inner.findings.lock())
    }

    /// Whether a damaged file awaits the next snapshot.
    pub fn has_damage(&self) -> bool {
        !self.inner.refused.lock().is_empty()
    }

    /// Renames damaged files, so that they aren't overwritten or pruned when a new snapshot is
    /// written.
    fn set_damaged_aside(&self) -> io::Result<()> {
        let refused = self.inner.refused.lock().clone();
        if refused.is_empty() {
            return Ok(());
        }
        let names = self.inner.files.list()?;
        for name in refused.iter().filter(|name| names.contains(name)) {
            let mut asides = (1..=names.len()).map(|number| format!("{name}.{number}{DAMAGED}"));
            if let Some(aside) = asides.find(|aside| !names.contains(aside)) {
                self.inner.files.rename(name, &aside)?;
            }
        }
        // Only now, because the repair looks for the renamed files once no damage is left.
        self.inner.refused.lock().retain(|name| !refused.contains(name));
        Ok(())
    }

    /// The size of the damaged files that were set aside. This call blocks.
    pub fn set_aside_bytes(&self) -> u64 {
        self.bytes_of(|name| name.ends_with(DAMAGED))
    }

    /// Deletes those files. This call blocks.
    pub fn remove_set_aside(&self) -> io::Result<()> {
        self.remove_ending_with(DAMAGED)
    }

    fn remove_ending_with(&self, suffix: &str) -> io::Result<()> {
        let names = self.inner.files.list()?;
        names.iter().filter(|name| name.ends_with(suffix)).try_for_each(|name| self.inner.files.remove(name))
    }

    fn bytes_of(&self, counts: impl Fn(&String) -> bool) -> u64 {
        let names = self.inner.files.list().unwrap_or_default().into_iter().filter(counts);
        names.map(|name| self.inner.files.open(&name).map_or(0, |(_, bytes)| bytes)).sum()
    }

    /// The size of the newest snapshot in bytes. The previous one isn't counted.
    pub fn disk_bytes(&self) -> u64 {
        self.inner.current.lock().as_ref().map_or(0, |current| current.bytes)
    }

    /// The size of the older snapshots, and of those that are being written. This call blocks.
    pub fn other_bytes(&self) -> u64 {
        let newest = self.inner.current.lock().as_ref().map(|current| current.name.clone());
        self.bytes_of(|name| Some(name) != newest.as_ref() && !name.ends_with(DAMAGED))
    }

    /// About the size of the newest snapshot before compression, which decides what writing it
    /// costs.
    pub fn plain_bytes(&self) -> u64 {
        self.inner.current.lock().as_ref().map_or(0, |current| current.plain_bytes.max(current.bytes))
    }

    /// Removes all intact snapshots but the newest `keep`.
    fn prune(&self, keep: usize) -> io::Result<()> {
        let current = self.inner.current.lock().as_ref().map(|current| current.name.clone());
        let Some(current) = current else { return Ok(()) };
        let refused = self.inner.refused.lock().clone();
        let mut names = self.inner.files.list()?;
        names.retain(|name| name.ends_with(SUFFIX) && *name != current && !refused.contains(name));
        names.sort();
        let removed = names.len().saturating_sub(keep.saturating_sub(1));
        names.iter().take(removed).try_for_each(|name| self.inner.files.remove(name))
    }

    /// Verifies the newest snapshot, and removes the older ones to free their space. Returns the
    /// last index that it covers.
    ///
    /// # Errors
    /// If the newest snapshot is damaged, or the directory can't be written.
    pub fn keep_only_newest(&self) -> io::Result<Option<u64>> {
        let Some((_, newest)) = self.current() else { return Ok(None) };
        drop(self.bytes(&newest)?);
        // A newer file may appear meanwhile, and must stay.
        let names = self.inner.files.list()?;
        for older in names.iter().filter(|name| name.ends_with(SUFFIX) && **name < newest.name) {
            self.inner.files.remove(older)?;
        }
        Ok(covered(&newest.name))
    }

    /// The last index in the previous snapshot, if there is one. The log is kept above that index.
    pub fn previous_covered(&self) -> Option<u64> {
        let mut names = self.inner.files.list().ok()?;
        let refused = self.inner.refused.lock();
        names.retain(|name| name.ends_with(SUFFIX) && !refused.contains(name));
        let mut covered: Vec<u64> = names.iter().filter_map(|name| covered(name)).collect();
        covered.sort_unstable_by(|a, b| b.cmp(a));
        covered.get(1).copied()
    }

    /// Like [`Snapshots::previous_covered`], but doesn't block.
    pub async fn read_previous_covered(&self) -> Option<u64> {
        let snapshots = self.clone();
        blocking(move || snapshots.previous_covered()).await.ok()?
    }
}

/// A file that is being written. Dropping it unfinished removes the file.
pub struct Unfinished {
    snapshots: Snapshots,
    name: String,
    out: Box<dyn FileWriter>,
    pub bytes: u64,
    finished: bool,
}

impl Unfinished {
    /// Adds bytes that another member sent.
    pub fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes += bytes.len() as u64;
        io::Write::write_all(&mut self.out, bytes)
    }

    /// Syncs, reads and verifies a received file. The file keeps its temporary name until
    /// [`Snapshots::install`] renames it.
    pub fn receive(mut self) -> io::Result<(SnapshotMeta, Box<SnapshotFile>)> {
        self.out.sync()?;
        let home = self.snapshots.clone();
        let (mut input, _) = home.inner.files.open(&self.name)?;
        let (meta, state) = format::read(&mut *input, home.inner.cluster)?;
        let (name, state) = (self.name.clone(), Some(state));
        Ok((meta, Box::new(SnapshotFile { home, name, state, received: Some(self) })))
    }

    fn finish(&mut self, meta: &SnapshotMeta) -> io::Result<String> {
        if kept(Rule::SnapshotSynced) {
            self.out.sync()?;
        } else {
            io::Write::flush(&mut self.out)?;
        }
        let name = name(meta.last_log_id.as_ref());
        self.snapshots.set_damaged_aside()?;
        self.snapshots.inner.files.rename(&self.name, &name)?;
        self.finished = true;
        Ok(name)
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.finished {
            // If removal fails, the next start removes the file.
            let _ = self.snapshots.inner.files.remove(&self.name);
        }
    }
}

fn plain_bytes(state: &State) -> u64 {
    state.read(&Stats).map_or(0, |stats| stats.bytes + stats.keys * RECORD_BYTES)
}

/// The file name for a snapshot. Names sort by the last index that they cover.
fn name(last: Option<&LogId>) -> String {
    let (index, term) = last.map_or((0, 0), |last| (last.index, last.leader_id.term));
    format!("{index:020}-{term:020}{SUFFIX}")
}

/// Parses a snapshot's file name. The name lacks the id of the entry's leader, so that is 0.
pub fn last_entry(name: &str) -> Option<LogId> {
    let (index, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    Some(LogId { leader_id: LeaderId { term: term.parse().ok()?, node_id: 0 }, index: index.parse().ok()? })
}

fn covered(name: &str) -> Option<u64> {
    last_entry(name).map(|last| last.index)
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
