//! Opens the log's database without harming it, and checks it against the sync marker.
//!
//! sled's recovery erases whatever follows a message that is broken, or that it fails to read. So
//! it gets a copy. Before that, [our own reader](super::reader::replay) checks the same bytes,
//! because sled may panic or loop on a damaged tree. Where there is no room for a copy, that reader
//! alone protects the original.

use std::{
    cell::RefCell,
    fs::{self, File, Permissions},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::mpsc,
};

use ringfence_machine::{
    folder::Folder,
    page_cache::{self, Uncached},
};

use super::{
    Flaw, ReadLog, layout,
    reader::replay::Replay,
    replacement,
    rules::{Rule, kept},
    sled::{Database, SEGMENT_BYTES, create as create_database, segment_bytes},
    sync_marker::{self, Marked},
    tail::Tail,
};
use crate::storage::{
    held::Held,
    paths::{DB, DatabasePaths, Paths},
    snapshots::files::reload,
};

const COPY_PIECE_BYTES: usize = 4 << 20;

thread_local! {
    /// Set on the thread on which sled recovers a database.
    static RECOVERY: RefCell<Option<mpsc::Sender<Option<io::Result<Database>>>>> = const { RefCell::new(None) };
}

/// A database that has passed the checks, and is ready for writes.
pub struct Recovered {
    pub(super) database: Database,
    /// The marker that must be durable before this database becomes the log, because the database
    /// has just got its id.
    pub(super) first_marker: Option<Marked>,
}

impl Recovered {
    pub fn log(&self) -> &dyn ReadLog {
        &self.database
    }
}

/// Recovers a copy of the log in the empty folder `copy`. Changes none of the log's own files.
///
/// # Errors
/// A [`Flaw`] if data that was durable is missing, or an I/O error from the disk.
pub fn in_copy(paths: &Paths, copy: &Path) -> io::Result<Recovered> {
    layout::reload_beside(paths)?;
    layout::expect_complete(paths, None)?;
    let (original, copy) = (layout::current(paths)?, DatabasePaths::at(copy.to_owned()));
    let segment_bytes = segment_bytes(&original)?;
    if layout::exists(&original.db())? {
        let mut files = Vec::new();
        for name in layout::names(&original)? {
            copy_tree(&original.file(&name), &copy.file(&name), &mut files)?;
        }
        expect_readable(paths, &copy, segment_bytes)?;
        // sled syncs only the files that it writes. A damaged copy needn't reach the disk at all.
        files.iter().try_for_each(File::sync_all)?;
    }
    recover(paths, &copy, None)
}

/// Checks the log's own files without sled, and writes nothing. Fails like [`in_copy`].
pub fn expect_sound(paths: &Paths) -> io::Result<()> {
    layout::reload_all(paths)?;
    layout::expect_complete(paths, None)?;
    let log = layout::current(paths)?;
    if layout::exists(&log.db())? { expect_readable(paths, &log, segment_bytes(&log)?) } else { Ok(()) }
}

/// Recovers the log's own files, or creates them. Fails like [`in_copy`].
pub fn in_place(held: &Held) -> io::Result<Recovered> {
    expect_sound(&held.paths)?;
    let log = held.make_log()?;
    replacement::finish(&log)?;
    if kept(Rule::MadeAside) && !log.has(DB)? {
        create(&log, SEGMENT_BYTES)?;
    }
    held.expect_in_place()?;
    recover(&held.paths, &held.paths.log(), Some(&held.root))
}

/// Gives an empty folder `log` its first database.
pub(super) fn create(log: &Folder, segment_bytes: usize) -> io::Result<()> {
    create_database(replacement::begin(log)?.path(), segment_bytes)?;
    replacement::commit(log)?;
    replacement::finish(log)
}

/// For panic hooks. sled panics at some kinds of damage, and release builds can't catch a panic. So
/// if the panicking thread recovers a database, this reports the damage to the thread that waits
/// for the recovery, and never returns.
pub fn stay_if_recovering() {
    if let Some(waiting) = RECOVERY.take() {
        let _ = waiting.send(None);
        loop {
            std::thread::park();
        }
    }
}

/// `directory` is set if `place` is the log itself.
fn recover(paths: &Paths, place: &DatabasePaths, directory: Option<&Folder>) -> io::Result<Recovered> {
    let mut database = open_on_own_thread(paths, place)?;
    let (marked, tail) = (Marked::read(paths)?, Tail::open(paths, database.number)?);
    // Run these checks before writing any batch. Otherwise each refused start would raise the
    // database's batch number, and the checks would eventually pass although data was lost.
    expect_one_log(paths, database.batch(), tail.as_ref(), marked)?;
    expect_all_batches(paths, database.batch(), tail.as_ref(), marked)?;
    let first = || marked.unwrap_or(Marked { number: 0, ..database.batch() });
    let mut first_marker = database.id.is_none().then(first);
    if let Some(directory) = directory
        && let Some(marked) = first_marker.take()
    {
        sync_marker::write_durably(directory, marked)?;
    }
    if let Some(tail) = tail {
        database.replay(tail.writes(), tail.last)?;
    }
    database.prepare()?;
    Ok(Recovered { database, first_marker })
}

fn open_on_own_thread(paths: &Paths, place: &DatabasePaths) -> io::Result<Database> {
    let (folder, (waiting, opened)) = (place.folder.clone(), mpsc::channel());
    std::thread::Builder::new().name("recovery".to_owned()).spawn(move || {
        RECOVERY.set(Some(waiting.clone()));
        let _ = waiting.send(Some(Database::open(&folder)));
    })?;
    let panicked = || Err(Flaw::new(&paths.log().db(), "it can't be opened: the database's own checks fail").into());
    opened.recv().ok().flatten().unwrap_or_else(panicked)
}

/// Checks the database at `place` against the marker, without sled.
fn expect_readable(paths: &Paths, place: &DatabasePaths, segment_bytes: usize) -> io::Result<()> {
    // With a tail, the marker doesn't describe the database.
    let has_tail = layout::exists(&paths.tail())?;
    let Some(marked) = Marked::read(paths)?.filter(|_| !has_tail) else { return Ok(()) };
    let mut replay = Replay::new(File::open(place.db())?, segment_bytes);
    if let Some(found) = replay.recover(layout::recovered_bytes(place)?, marked.number)? {
        // A database without an id has lost its beginning, which the next check says better.
        expect_one_log(paths, Marked { id: found.id.or(marked.id), ..found }, None, Some(marked))?;
        expect_all_batches(paths, found, None, Some(marked))?;
    }
    Ok(())
}

/// Checks that the tail and the marker belong to the database.
fn expect_one_log(paths: &Paths, database: Marked, tail: Option<&Tail>, marked: Option<Marked>) -> Result<(), Flaw> {
    let is_other = |id: u64| Some(id) != database.id;
    let file = if tail.is_some_and(|tail| tail.ids.iter().copied().any(is_other)) {
        paths.tail()
    } else if marked.and_then(|marked| marked.id).is_some_and(is_other) {
        paths.marker()
    } else {
        return Ok(());
    };
    let what = format!("it doesn't belong to {}: one of them was replaced or cut short", paths.log().db().display());
    Err(Flaw::new(&file, &what))
}

/// Checks that the log holds everything that was durable according to the marker.
fn expect_all_batches(
    paths: &Paths,
    database: Marked,
    tail: Option<&Tail>,
    marked: Option<Marked>,
) -> Result<(), Flaw> {
    let (marker, last) = (paths.marker(), tail.map_or(database.number, |tail| tail.last));
    let Some(Marked { number, digest, .. }) = marked else {
        // A missing marker is acceptable only in a new log. Releases that used `log.tail` wrote no
        // marker until their second batch, so a log with a tail may have one batch and no marker.
        if database.id.is_some() || last > u64::from(tail.is_some()) {
            return Err(Flaw::new(&marker, "it is missing or damaged, so a lost end of the log would go unnoticed"));
        }
        return Ok(());
    };
    let (file, marker) = (paths.log().db(), marker.display());
    if last < number {
        let lost = format!("the log ends with batch {last}, but {marker} says that batch {number} was durable");
        return Err(match tail {
            Some(tail) => Flaw::new(&tail.path, &format!("{lost}: this file or {} is damaged", file.display())),
            None => Flaw::new(&file, &format!("{lost}: this file is damaged, cut short or an older copy")),
        });
    }
    if last == number && tail.is_none() && digest != database.digest {
        return Err(Flaw::new(&file, &format!("it is damaged: its contents differ from those that {marker} recorded")));
    }
    Ok(())
}

/// Copies a file or a folder as the disk has it, and adds the new files to `unsynced`. The copy
/// keeps the permissions, except that its owner can always use it.
fn copy_tree(from: &Path, to: &Path, unsynced: &mut Vec<File>) -> io::Result<()> {
    let found = fs::metadata(from)?;
    let permissions = |added: u32| Permissions::from_mode(found.permissions().mode() | added);
    // A file system without permissions may refuse to set them.
    if !found.is_dir() {
        let mut copy = File::create(to)?;
        let _ = copy.set_permissions(permissions(0o600));
        return copy_file(from, &mut copy).map(|()| unsynced.push(copy));
    }
    fs::create_dir(to)?;
    let _ = fs::set_permissions(to, permissions(0o700));
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_tree(&from.join(&name), &to.join(&name), unsynced)?;
    }
    Ok(())
}

fn copy_file(from: &Path, to: &mut File) -> io::Result<()> {
    let copied = copy_directly(from, to)?;
    let mut original = File::open(from)?;
    if copied < original.metadata()?.len() {
        // A reload also copes with the remains of a failed sync, but it reads the file twice.
        reload(from)?;
        original.seek(SeekFrom::Start(copied))?;
        let mut buffer = vec![0; COPY_PIECE_BYTES];
        while let read @ 1.. = original.read(&mut buffer)? {
            to.write_all(&buffer[..read])?;
        }
    }
    Ok(())
}

/// Copies a file for as long as direct reads work. Returns the number of bytes copied.
fn copy_directly(from: &Path, to: &mut File) -> io::Result<u64> {
    let original = File::open(from)?;
    if page_cache::sync(&original).is_err() {
        return Ok(0);
    }
    let length = original.metadata()?.len();
    let mut original = Uncached::new(original, length.min(COPY_PIECE_BYTES as u64) as usize);
    let mut copied = 0;
    while copied < length
        && let Ok(piece @ [_, ..]) = original.read_directly(copied, COPY_PIECE_BYTES)
    {
        to.write_all(piece)?;
        copied += piece.len() as u64;
    }
    Ok(copied)
}
