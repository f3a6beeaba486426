//! The log's database, built on sled 0.34.7. No other file uses the sled crate.
//!
//! sled alone isn't durable: its `flush` calls `sync_file_range`, which doesn't guarantee
//! durability. The following six rules make the database survive power cuts. `tests/power` verifies
//! that. It also breaks rules on purpose (see [`super::rules`]), to prove that it detects the data
//! loss.
//!
//! 1. *Create the database in a temporary folder.* Then flush its trees, sync its files and
//!    directories, and [move it into place](super::replacement). sled never syncs its `conf` file,
//!    so a power cut during creation could otherwise leave a database that can't be opened.
//! 2. *Delete `snap.*.generating` before each open*, because sled can't open a database that
//!    contains such a half-written file. After each open, repeat the syncs from rule 1, because
//!    sled writes during recovery.
//! 3. *Split values into chunks of at most 1/128 of a segment*, so that a full leaf of 17 chunks
//!    stays well under a quarter of a segment. sled puts larger leaves into blob files, which it
//!    never syncs. A large record has chunks of four times that size, each among seven empty ones.
//! 4. *Call `flush`, then call `fdatasync` on our own handle to the file `db`.* Acknowledge a write
//!    only after both calls.
//! 5. *Write to at most two segments between two such syncs.* A third segment's header would
//!    declare earlier data durable before that data was synced. When the [budget](super::budget) is
//!    used up, sync as in rule 4, even in the middle of a batch, a truncation or a purge.
//! 6. *Turn off sled's background flusher*, so that sled writes only when we expect it to.
//!
//! A *batch* consists of all changes between two acknowledgements. The first change in a batch
//! stores the batch's number. After a crash, sled keeps a prefix of the changes. So if the stored
//! number belongs to an acknowledged batch, no part of a later batch has survived, and the database
//! must have the same digest as when that batch was acknowledged.
//!
//! Older releases must be able to open this database too, so don't change the format of its trees,
//! keys or values.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::FileExt,
    path::Path,
    time::Duration,
};

use bytes::Bytes;

use super::{
    Flaw, Kept, Mark, ReadLog, Write,
    budget::Budget,
    chunks::{self, ID, Joined, LENGTH_BYTES, NUMBER, key, parse_key},
    layout::exists,
    rules::{Rule, kept},
    sync_marker::Marked,
    zeros::Zeros,
};
use crate::{
    assertions::assert_in_tests,
    failure::is_full,
    storage::{paths::DatabasePaths, snapshots::files::sync_parent},
};

/// The segment size of a new database. Larger segments let one sync cover a larger batch (rule 5),
/// but sled keeps up to two segments in memory. An existing database keeps the segment size that it
/// was created with, which was 512 KiB or 2 MiB in older releases.
pub const SEGMENT_BYTES: usize = 4 << 20;
/// The segment size of a copy that is made because space is short.
pub const COPY_SEGMENT_BYTES: usize = 2 << 20;
/// Rule 3.
const CHUNKS_PER_SEGMENT: usize = 128;
/// The chunk size with the smallest segments that any release has created.
pub const CHUNK_BYTES_MIN: usize = (512 << 10) / CHUNKS_PER_SEGMENT;
/// Larger chunks cost less CPU time. But a copy keeps its chunks, also when an older release makes
/// it, so they must suit a copy's segments.
const CHUNK_BYTES_MAX: usize = COPY_SEGMENT_BYTES / CHUNKS_PER_SEGMENT;
/// When keys are inserted in order, sled leaves this many in each leaf.
const KEYS_PER_LEAF: u32 = 8;
/// A long chunk has the bytes of this many chunks. Empty ones fill the rest of its leaf, so a full
/// leaf is no larger than one of ordinary chunks (rule 3).
const LONG_CHUNK_FACTOR: usize = 4;
/// The minimum number of chunks that one step of a purge removes. A purge proceeds in small steps,
/// called slices, so that the next batch has to wait for at most one slice.
const SLICE_CHUNKS_MIN: usize = 16;
/// The size of sled's cache. This cache can be small, because the log store has its own cache of
/// the newest entries.
const CACHE_BYTES: u64 = 4 << 20;
/// How often opening a database tries to get its lock, 10 ms apart. If this process has just closed
/// the database, sled's threads hold the lock a little longer. This is a count and not a timeout,
/// because the simulation's clock stands still during the wait.
const LOCK_ATTEMPTS: u32 = 500;

/// How often a change is repeated after sled has met a damaged page on the way.
const DAMAGED_PAGES_MAX: u32 = 16;

#[derive(Clone, Copy)]
enum Tree {
    Log,
    Marks,
}

/// A sled database that holds the log. It can't be used after a write or a sync has failed.
pub struct Database {
    db: sled::Db,
    log: sled::Tree,
    marks: sled::Tree,
    /// Our own handle on sled's file, for `fdatasync` (rule 4).
    file: File,
    budget: Budget,
    /// The log's id. `None` if the database is new, or was created by a release that stored no id.
    pub id: Option<u64>,
    /// The number of the last batch that was begun.
    pub number: u64,
    /// Whether a batch has begun and isn't durable yet.
    in_batch: bool,
    /// The sum of the checksums of all keys and values. The key that stores the batch number is
    /// left out.
    pub digest: u64,
    /// The number of chunks that the last call of [`Database::write`] appended.
    appended: usize,
    /// The position in sled's own log at the last sync.
    synced_to: i64,
    zeros: Zeros,
    /// Whether the file began with a segment header at the last check.
    had_header: bool,
    /// Whether a change has met a damaged page. The digest may be wrong from then on.
    pub has_met_damage: bool,
}

impl Database {
    /// Opens or creates the database in this directory, and reads all its contents. Only one that
    /// [`create`] has made follows rule 1. Call [`Database::prepare`] before the first write.
    ///
    /// The files may be moved afterwards, because sled then only uses its open file.
    ///
    /// # Errors
    /// If the directory can't be used, or sled finds damage.
    ///
    /// # Panics
    /// sled panics at some kinds of damage.
    pub fn open(path: &Path) -> io::Result<Self> {
        if kept(Rule::LeftoversDeleted) && exists(path)? {
            remove_half_written(path)?;
        }
        let db = open_with_retries(path)?;
        let (log, marks) = (db.open_tree("log")?, db.open_tree("marks")?);
        let number = |key| marks.get(key).map(|value| Some(u64::from_be_bytes(value?.as_ref().try_into().ok()?)));
        let mut database = Self {
            file: File::options().read(true).write(true).open(path.join("db"))?,
            budget: Budget::new(db.context.segment_size),
            id: number(ID)?,
            number: number(NUMBER)?.unwrap_or(0),
            in_batch: false,
            digest: 0,
            appended: 0,
            synced_to: 0,
            zeros: Zeros::default(),
            had_header: false,
            has_met_damage: false,
            db,
            log,
            marks,
        };
        for chunk in &database.log {
            let (key, value) = chunk?;
            database.budget.stored(parse_key(&key)?.0, value.len());
            database.digest = database.digest.wrapping_add(checksum(&key, Some(&value)));
        }
        for mark in &database.marks {
            let (key, value) = mark?;
            database.digest = database.digest.wrapping_add(checksum(&key, Some(&value)));
        }
        database.db.flush()?;
        if kept(Rule::OpenSynced) {
            sync_all(path)?;
        }
        (database.synced_to, database.had_header) = (database.position(), database.has_header());
        Ok(database)
    }

    /// Replays the batches from an older release's `log.tail`. `last` is the number of the final
    /// batch. The database may already hold some of the batches. The database's batch number is
    /// updated only at the end, so if the replay is interrupted, the next start replays all batches
    /// again.
    pub fn replay(&mut self, mut batches: impl Iterator<Item = io::Result<Vec<Write>>>, last: u64) -> io::Result<()> {
        self.in_batch = true;
        batches.try_for_each(|writes| self.write(&writes?))?;
        (self.number, self.in_batch) = (last, false);
        self.checking_space(Self::begin_batch)
    }

    /// Drops the last record if a crash left it incomplete. Such a record was never acknowledged.
    /// Also generates a random id if the log has no id. Both changes are durable when this method
    /// returns.
    pub fn prepare(&mut self) -> io::Result<()> {
        if let Some((_, last)) = self.bounds()? {
            match self.read(last..last + 1, usize::MAX) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    self.write(&[Write::Truncate { from: last }])?;
                }
                read => drop(read?),
            }
        }
        if self.id.is_none() {
            let id = *self.id.insert(rand::random());
            self.checking_space(|database| database.change(Tree::Marks, ID, Some(&id.to_be_bytes())))?;
        }
        self.end_batch()
    }

    /// Whether a copy of the records from index `first` on would take at most `bytes_max`.
    pub fn copy_fits(&self, first: u64, bytes_max: u64) -> io::Result<bool> {
        let mut bytes = 2 * COPY_SEGMENT_BYTES as u64;
        for chunk in self.chunks(first..u64::MAX) {
            // sled writes each chunk about four times, with its key and a header.
            bytes += 4 * (chunk?.1.len() as u64 + 64);
            if bytes > bytes_max {
                break;
            }
        }
        Ok(bytes <= bytes_max)
    }

    /// Creates a durable database in an empty folder, with the marks and the kept records. The
    /// copy counts as this log's next batch, so the present sync marker fits both.
    pub fn copy_to(&self, path: &Path, records: &Kept, segment_bytes: usize) -> io::Result<Self> {
        assert!(self.is_durable(), "the log is copied in the middle of a batch");
        config(path, segment_bytes).open()?.flush()?;
        let mut copy = Self::open(path)?;
        copy.id = self.id;
        copy.number = self.number;
        for mark in &self.marks {
            let (key, value) = mark?;
            if key != NUMBER {
                copy.change(Tree::Marks, &key, Some(&value))?;
            }
        }
        // sled would read a page even for an empty range, and that page may be damaged.
        for chunk in Some(records.copied()).filter(|it| !it.is_empty()).into_iter().flat_map(|it| self.chunks(it)) {
            let (key, value) = chunk?;
            copy.budget.stored(parse_key(&key)?.0, value.len());
            copy.change(Tree::Log, &key, Some(&value))?;
        }
        copy.write(&records.appends())?;
        copy.end_batch().map(|()| copy)
    }

    /// Adds writes to the current batch. Reads see the writes immediately.
    pub fn write(&mut self, writes: &[Write]) -> io::Result<()> {
        self.appended = 0;
        self.checking_space(|database| {
            writes.iter().try_for_each(|write| match write {
                Write::Append { index, record } => database.append(*index, record),
                Write::Mark { mark, value } => database.change(Tree::Marks, mark.name().as_bytes(), Some(value)),
                Write::Truncate { from } => database.truncate(*from),
                Write::Remove { indexes } => database.remove(indexes.clone(), usize::MAX).map(drop),
            })
        })
    }

    /// See [`LogEngine::remove_some`](super::LogEngine::remove_some). Each call may remove more
    /// chunks than the last batch appended, so that purges keep up with any write load.
    pub fn remove_some(&mut self, indexes: Range<u64>) -> io::Result<u64> {
        let chunks_max = SLICE_CHUNKS_MIN + std::mem::take(&mut self.appended);
        self.checking_space(|database| database.remove(indexes, chunks_max))
    }

    /// Makes the current batch durable, if a batch has begun.
    ///
    /// # Errors
    /// Any I/O error from the disk. After an error, it is unknown which data is durable.
    pub fn end_batch(&mut self) -> io::Result<()> {
        if self.in_batch {
            self.checking_space(Self::sync)?;
            self.budget.refill();
            self.in_batch = false;
        }
        Ok(())
    }

    /// Whether the last batch has ended.
    pub fn is_durable(&self) -> bool {
        !self.in_batch
    }

    /// Describes the contents as the sync marker does.
    pub fn batch(&self) -> Marked {
        Marked { number: self.number, id: self.id, digest: Some(self.digest) }
    }

    /// The number of bytes that sled had written to its internal log at the last sync.
    pub fn synced_bytes(&self) -> u64 {
        u64::try_from(self.synced_to + 1).unwrap_or(0)
    }

    pub fn segment_bytes(&self) -> usize {
        self.db.context.segment_size
    }

    /// Whether another program has emptied the file. The file's length doesn't reveal that, because
    /// sled's next write extends the file again. So this method checks whether the first segment's
    /// header has disappeared. sled itself erases headers only while it opens the database.
    pub fn was_emptied(&mut self) -> bool {
        let has_header = self.has_header();
        std::mem::replace(&mut self.had_header, has_header) && !has_header
    }

    fn has_header(&self) -> bool {
        let mut header = [0; 20];
        self.file.read_at(&mut header, 0).map_or(self.had_header, |_| header != [0; 20])
    }

    fn chunks(&self, indexes: Range<u64>) -> sled::Iter {
        self.log.range(key(indexes.start, 0)..key(indexes.end, 0))
    }

    fn chunk_bytes(&self) -> usize {
        (self.db.context.segment_size / CHUNKS_PER_SEGMENT).min(CHUNK_BYTES_MAX)
    }

    fn append(&mut self, index: u64, record: &[u8]) -> io::Result<()> {
        let length = u32::try_from(record.len()).map_err(|_| io::Error::other("a record exceeds 4 GiB"))?;
        let chunk_bytes = if kept(Rule::Chunks) { self.chunk_bytes() } else { usize::MAX };
        if record.len() >= chunk_bytes.saturating_mul(LONG_CHUNK_FACTOR) {
            return self.append_spaced(index, length, record);
        }
        let (head, rest) = record.split_at(record.len().min(chunk_bytes - LENGTH_BYTES));
        let first = [&length.to_be_bytes(), head].concat();
        self.budget.stored(index, first.len());
        let mut chunks = std::iter::once(&first[..]).chain(rest.chunks(chunk_bytes)).zip(0..);
        chunks.try_for_each(|(chunk, number)| self.append_chunk(index, number, chunk))
    }

    /// Appends a large record so that sled writes most of its bytes only once.
    ///
    /// sled rewrites a leaf when it splits it, and after ten changes. So all of the record's keys
    /// are inserted first, with empty values, and the leaves split while they are small. Then one
    /// key in each leaf gets a long chunk. A record that a crash cuts short lacks bytes either way.
    fn append_spaced(&mut self, index: u64, length: u32, record: &[u8]) -> io::Result<()> {
        let long_chunks = record.chunks(self.chunk_bytes() * LONG_CHUNK_FACTOR);
        self.budget.stored(index, self.chunk_bytes());
        self.append_chunk(index, 0, &length.to_be_bytes())?;
        // The last leaf has up to 16 keys, and the next record will split it.
        let keys = (long_chunks.len() as u32 + 2) * KEYS_PER_LEAF;
        (1..keys).try_for_each(|number| self.append_chunk(index, number, &[]))?;
        long_chunks.zip(1..).try_for_each(|(chunk, leaf)| self.append_chunk(index, leaf * KEYS_PER_LEAF - 1, chunk))
    }

    fn append_chunk(&mut self, index: u64, number: u32, chunk: &[u8]) -> io::Result<()> {
        self.change(Tree::Log, &key(index, number), Some(chunk))?;
        self.appended += 1;
        Ok(())
    }

    /// Removes the records at index `from` and above. Works backwards from the last chunk, so that
    /// a crash leaves no gap.
    fn truncate(&mut self, from: u64) -> io::Result<()> {
        let keys: Vec<_> = self.chunks(from..u64::MAX).keys().collect::<Result<_, _>>()?;
        keys.iter().rev().try_for_each(|key| self.change(Tree::Log, key, None))
    }

    /// Removes up to `chunks_max` chunks, and returns the lowest index that may still be stored.
    fn remove(&mut self, indexes: Range<u64>, chunks_max: usize) -> io::Result<u64> {
        for (removed, key) in self.chunks(indexes.clone()).keys().enumerate() {
            let key = key?;
            let (index, _) = parse_key(&key)?;
            if removed == chunks_max {
                return Ok(index);
            }
            self.change(Tree::Log, &key, None)?;
        }
        self.budget.purged(indexes.end);
        Ok(indexes.end)
    }

    fn begin_batch(&mut self) -> io::Result<()> {
        (self.number, self.in_batch) = (self.number + 1, true);
        self.change(Tree::Marks, NUMBER, Some(&self.number.to_be_bytes()))
    }

    /// Sets or removes a key. Every change of the database goes through here.
    fn change(&mut self, tree: Tree, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        if !self.in_batch {
            self.begin_batch()?;
        }
        let bytes = value.map_or(0, <[u8]>::len);
        if !self.budget.covers(bytes) {
            self.budget.correct(self.unsynced_bytes()?);
        }
        if !self.budget.spend(bytes) && kept(Rule::Bounded) {
            self.sync()?;
        }
        let tree = match tree {
            Tree::Log => &self.log,
            Tree::Marks => &self.marks,
        };
        // A change also moves old pages, and sled gives up on each one that it can't read.
        let mut damaged_pages = 0;
        let old = loop {
            match value.map_or_else(|| tree.remove(key), |value| tree.insert(key, value)) {
                Err(error) if is_damage(&error) && damaged_pages < DAMAGED_PAGES_MAX => damaged_pages += 1,
                changed => break changed?,
            }
        };
        self.has_met_damage |= damaged_pages > 0;
        self.digest = self.digest.wrapping_add(checksum(key, value)).wrapping_sub(checksum(key, old.as_deref()));
        Ok(())
    }

    /// Flushes sled, and then syncs its file (rule 4).
    fn sync(&mut self) -> io::Result<()> {
        self.db.flush()?;
        let written = self.position() - self.synced_to;
        self.zeros.write_ahead(&self.file, self.synced_bytes(), written as u64, self.segment_bytes() as u64);
        if kept(Rule::RealSync) {
            // Never report a failed sync as a full disk. A member may resume after a full disk, but
            // must not resume after a failed sync, because the kernel may have dropped the
            // unwritten pages.
            self.sync_file().map_err(|error| io::Error::other(format!("a sync failed: {error}")))?;
        }
        assert_in_tests!(written <= self.db.context.segment_size as i64 || !kept(Rule::Bounded), "rule 5: {written}");
        self.synced_to += written;
        Ok(())
    }

    /// The total number of bytes that sled has ever written to its internal log.
    fn position(&self) -> i64 {
        self.db.context.pagecache.log.stable_offset()
    }

    /// The bytes that sled has added to its internal log since the last sync. sled reveals its
    /// position only in a reservation, and its recovery skips a cancelled one. A flush would reveal
    /// it too, but the next segment's header would then declare unsynced data durable.
    fn unsynced_bytes(&self) -> io::Result<usize> {
        let log = &self.db.context.pagecache.log;
        let (position, _) = log.reserve(sled::LogKind::Link, 0, &0_u8, &sled::pin())?.abort()?;
        usize::try_from(position - self.synced_to).map_err(io::Error::other)
    }

    fn sync_file(&self) -> io::Result<()> {
        // The kernel reports a failed sync once to each file handle, including sled's handle. sled
        // would see that error when closing the database, and would panic. So after a failure,
        // never close the database.
        self.file.sync_data().inspect_err(|_| self.leave_open())
    }

    /// Leaks the database, so that sled never closes it. sled syncs when it closes a database, and
    /// panics if that sync fails.
    fn leave_open(&self) {
        std::mem::forget(self.db.clone());
    }

    /// Runs `work`. If the disk is full, returns the "disk full" error only if the earlier writes
    /// can still be synced. If they can't, returns a different error, because it is then unknown
    /// what the disk holds and the member must not resume.
    fn checking_space<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        match work(self) {
            Err(error) if is_full(&error) => match self.sync_file() {
                Ok(()) => Err(error),
                Err(sync) => Err(io::Error::other(format!("{error}, and a sync failed: {sync}"))),
            },
            result => result,
        }
    }
}

impl ReadLog for Database {
    fn read(&self, indexes: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        let (mut records, mut bytes, mut joined) = (Vec::new(), 0, Joined::default());
        for chunk in self.chunks(indexes) {
            let (key, value) = chunk?;
            let place = parse_key(&key)?;
            if place.1 == 0
                && let Some(record) = joined.take()?
            {
                bytes += record.1.len();
                records.push(record);
                if bytes >= bytes_max {
                    return Ok(records);
                }
            }
            joined.add(place, &value)?;
        }
        records.extend(joined.take()?);
        Ok(records)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        let end = || self.chunks(0..u64::MAX).keys();
        let Some((first, last)) = end().next().zip(end().next_back()) else { return Ok(None) };
        Ok(Some((parse_key(&first?)?.0, parse_key(&last?)?.0)))
    }

    fn mark(&self, mark: Mark) -> io::Result<Option<Bytes>> {
        Ok(self.marks.get(mark.name())?.map(|value| Bytes::copy_from_slice(&value)))
    }
}

impl Drop for Database {
    /// Syncs the file before sled does, because sled panics if its own sync fails. If the thread is
    /// already panicking, leaks the database instead, because a second panic would abort the
    /// process.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.leave_open();
        } else if let Err(error) = self.db.flush().map_err(io::Error::from).and_then(|_| self.sync_file()) {
            tracing::warn!(%error, "the log was not closed cleanly");
        }
    }
}

fn checksum(key: &[u8], value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| chunks::checksum(key, value).into())
}

fn is_damage(error: &sled::Error) -> bool {
    match error {
        sled::Error::Io(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        other => matches!(other, sled::Error::Corruption { .. }),
    }
}

/// Reads the segment size that a database was created with from its `conf` file. If that file were
/// empty, sled itself wouldn't notice, and would accept any segment size.
pub fn segment_bytes(database: &DatabasePaths) -> io::Result<usize> {
    if !exists(&database.db())? {
        return Ok(SEGMENT_BYTES);
    }
    let conf = database.conf();
    let text = if exists(&conf)? { fs::read(&conf)? } else { Vec::new() };
    let text = String::from_utf8_lossy(&text);
    let size = text.lines().find_map(|line| line.strip_prefix("segment_size: ")?.parse().ok());
    // These are sled's own limits.
    let size = size.filter(|bytes: &usize| bytes.is_power_of_two() && (256..=1 << 24).contains(bytes));
    size.ok_or_else(|| Flaw::new(&conf, "it doesn't state the log's segment size").into())
}

/// Builds sled's configuration, with its background flusher turned off (rule 6).
fn config(path: &Path, segment_bytes: usize) -> sled::Config {
    sled::Config::new()
        .path(path)
        .segment_size(segment_bytes)
        .cache_capacity(CACHE_BYTES)
        .mode(sled::Mode::HighThroughput)
        .flush_every_ms(if kept(Rule::NoFlusher) { None } else { Some(1) })
}

/// Creates an empty, durable database in a temporary folder (rule 1).
pub fn create(path: &Path, segment_bytes: usize) -> io::Result<()> {
    {
        let db = config(path, segment_bytes).open()?;
        db.open_tree("log")?;
        db.open_tree("marks")?;
        db.flush()?;
    }
    sync_all(path)
}

/// Rules 1 and 2: syncs everything that sled created.
fn sync_all(path: &Path) -> io::Result<()> {
    for file in ["db", "conf", "blobs"] {
        File::open(path.join(file))?.sync_all()?;
    }
    File::open(path)?.sync_all()?;
    sync_parent(path)
}

/// Deletes the `snap.*.generating` files that an interrupted open left behind (rule 2).
fn remove_half_written(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn open_with_retries(path: &Path) -> io::Result<sled::Db> {
    let segment_bytes = segment_bytes(&DatabasePaths::at(path.to_owned()))?;
    until_unlocked(|| match config(path, segment_bytes).open() {
        Err(sled::Error::Io(error)) if error.to_string().contains("could not acquire lock") => {
            Err(io::Error::new(io::ErrorKind::WouldBlock, error))
        }
        opened => Ok(opened?),
    })
}

/// Keeps sled from opening this database, and returns the locked file. The lock is shared, because
/// NFS gives an exclusive one only on a file that is open for writing.
pub fn lock(database: &DatabasePaths) -> io::Result<File> {
    let file = File::open(database.db())?;
    until_unlocked(|| Ok(file.try_lock_shared()?)).map(|()| file)
}

fn until_unlocked<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..LOCK_ATTEMPTS {
        match attempt() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::sleep(Duration::from_millis(10)),
            done => return done,
        }
    }
    attempt()
}

#[cfg(test)]
#[path = "sled_tests.rs"]
mod tests;
