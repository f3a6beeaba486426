//! Restores a backup, or a stopped member's data, into the data directory of a new cluster's
//! member. [`crate::membership::restored`] describes the result, and how the members become one
//! cluster.
//!
//! The new cluster's name must differ from the old cluster's, because the cluster id derives from
//! the name. With a different id, the new members refuse any old members that still run. Clients
//! remember the first cluster id that they see, so they don't confuse the two clusters either.
//!
//! The restore first writes a marker file that keeps servers from starting, and removes the marker
//! last. So after a power cut, no server mistakes a half-restored directory for a usable one.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Seek},
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use ringfence_codec::{
    backup,
    backup_etcd::{self, Restored as Found},
};
use ringfence_consensus::Member;
use ringfence_core::{Command, Entry, KEY_HOLDER_TTL_MS_MAX, State, levels::LEVEL_NEWEST, query::Stats};
use ringfence_machine::page_cache;
use ringfence_proto::storage::{BackupHeader, Origin};

use crate::{
    StartError,
    membership::restored::{self, FirstDisk},
    storage::{
        backends::candidate::Candidate,
        disk::{self, directory},
        held::Held,
        paths::{LOCK, Paths, RESTORING},
        snapshots::{files::RealFiles, format},
        volumes,
    },
};

mod error;
pub(super) mod file_copy;
mod survivor;

pub use error::RestoreError;
use error::unreadable;
pub use file_copy::Missing;

/// The minimum jump beyond the backup's revision, if the clock is behind the backup. A cluster that
/// makes 20 000 changes a second needs 14 hours to use this many revisions.
pub const REVISION_JUMP: u64 = 1_000_000_000;
/// A revision that leads its backup's time by less doesn't count as ahead: file times are coarse,
/// and two members' clocks differ a little.
const LEAD_IGNORED_US: u64 = 1_000_000;
/// A backup may lack any sign of the locks with the usual TTLs, which this wait outlasts.
const LOCK_WAIT_MIN: Duration = Duration::from_secs(60);
/// The time that a holder gets to stop by default, as with `--grace` of `ringfence lock run`.
const GRACE: Duration = Duration::from_secs(5);
/// A longer TTL would make so long an outage that the operator must choose it.
const CHOSEN_ABOVE: Duration = Duration::from_millis(KEY_HOLDER_TTL_MS_MAX);

/// Describes the new cluster that a restore founds.
#[derive(Clone, Debug)]
pub struct Founding {
    pub cluster: u64,
    pub cluster_name: String,
    pub founder: Member,
    /// The other members, which are promoted to voters automatically.
    pub others: Vec<Member>,
    /// How far the revision jumps ahead of the backup's. If `None`, the jump is computed from the
    /// wall clock.
    pub revision_jump: Option<u64>,
    /// How long the new cluster grants no locks. If `None`, it outlasts the old cluster's holders.
    pub lock_wait: Option<Duration>,
    /// Whether the entries after a gap in a damaged log are applied too.
    pub skips_missing: bool,
}

#[derive(Clone, Debug)]
pub struct Restored {
    pub backup: BackupHeader,
    /// The revision that the new cluster begins with.
    pub revision: u64,
    /// The number of restored keys, including claims.
    pub keys: u64,
    pub sessions: u64,
    /// How long the new cluster grants no locks, from when it serves.
    pub lock_wait: Duration,
    /// Users who had a password in etcd, and need a new one here.
    pub without_password: Vec<String>,
    /// The entries that the restore couldn't read from a damaged or torn data directory.
    pub missing: Missing,
}

/// Creates a member's data directory from `file`. This call blocks.
///
/// `file` is a Ringfence backup, or a snapshot that etcd's tools saved from a Ringfence or etcd
/// cluster. `file` may be a pipe, and `-` means standard input. It may also be a stopped member's
/// data directory, or a snapshot file from that directory.
pub fn restore(file: &Path, directory: &Path, founding: &Founding) -> Result<Restored, RestoreError> {
    let input = open(file)?;
    let begun = Begun::in_directory(directory)?;
    let (Found { header, state, without_password }, origin, missing) = match read(file, input, directory, founding) {
        Ok(read) => read,
        Err(error) => {
            begun.take_back();
            return Err(error);
        }
    };
    let at = |error| RestoreError::Io { path: directory.to_owned(), error };
    write(directory, founding, origin, &state).map_err(at)?;
    begun.finish().map_err(at)?;
    let stats = state.read(&Stats).unwrap_or_default();
    let (revision, keys, sessions) = (stats.revision, stats.keys, stats.sessions);
    let lock_wait = Duration::from_millis(state.restore_wait_ms());
    Ok(Restored { backup: header, revision, keys, sessions, lock_wait, without_password, missing })
}

const STANDARD_INPUT: &str = "-";

/// Returns the backup's name for error messages.
fn name(file: &Path) -> PathBuf {
    if file == Path::new(STANDARD_INPUT) { "standard input".into() } else { file.to_owned() }
}

fn open(file: &Path) -> Result<File, RestoreError> {
    let opened = match file == Path::new(STANDARD_INPUT) {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(file),
    };
    opened.map_err(|error| RestoreError::File { file: name(file), error })
}

/// Reads the new cluster's initial state from the backup.
fn read(
    file: &Path,
    input: File,
    directory: &Path,
    founding: &Founding,
) -> Result<(Found, Origin, Missing), RestoreError> {
    let file = name(file);
    let (found, missing) = match input.metadata().map_err(|error| unreadable(file.clone(), error))?.is_dir() {
        true => survivor::read_directory(&file, directory, founding.skips_missing)?,
        false => (find(input, directory).map_err(|error| unreadable(file.clone(), error))?, Missing::default()),
    };
    if found.header.cluster == founding.cluster {
        return Err(RestoreError::SameCluster(founding.cluster_name.clone()));
    }
    let now_us = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64);
    let jump = founding.revision_jump.unwrap_or_else(|| jump_by_clock(&found.header, now_us));
    let origin = restored::origin(&file.display().to_string(), &found.header, &found.state);
    let holder_ttl_ms = found.header.holder_ttl_ms.max(found.state.holder_ttl_ms());
    let lock_wait = founding.lock_wait.map_or_else(|| outlasting(Duration::from_millis(holder_ttl_ms)), Ok)?;
    let mut state = found.state.restored_from_backup(jump)?;
    // Raise the feature level now, because a backup has an older one. The leader would raise it
    // too, but only after all members have answered.
    state.apply(&Entry { requests: vec![Command::RaiseLevel { level: LEVEL_NEWEST }.into()], ..Entry::default() });
    state.await_unknown_holders(holder_ttl_ms, u64::try_from(lock_wait.as_millis()).unwrap_or(u64::MAX));
    Ok((Found { state, ..found }, origin, missing))
}

/// Returns the wait after which all holders with up to this TTL have stopped.
fn outlasting(ttl: Duration) -> Result<Duration, RestoreError> {
    let wait = (ttl + GRACE).max(LOCK_WAIT_MIN);
    if ttl > CHOSEN_ABOVE { Err(RestoreError::LongTtl { ttl, wait }) } else { Ok(wait) }
}

/// Returns a jump that raises the revision to the current time in microseconds since 1970. No
/// cluster makes half a million changes a second, so a later restore begins above all tokens that
/// an earlier restored cluster has issued. Until the year 2255, such revisions stay below 2^53, so
/// JavaScript represents them exactly.
///
/// A revision beyond the clock would break that for the next restore. So [`REVISION_JUMP`] applies
/// only if the clock says nothing about the old cluster's later tokens. Half of the backup's age is
/// added then: a later restore of that backup still begins higher, and the clock catches up.
fn jump_by_clock(backup: &BackupHeader, now_us: u64) -> u64 {
    let taken_us = backup.taken_wall_ms.saturating_mul(1000);
    // A snapshot from etcd doesn't say when it was taken.
    let age_us = if taken_us == 0 { 0 } else { now_us.saturating_sub(taken_us) };
    let is_clock_behind =
        taken_us == 0 || now_us < taken_us || taken_us.saturating_add(LEAD_IGNORED_US) < backup.revision;
    let least = if is_clock_behind { REVISION_JUMP } else { 1 };
    now_us.saturating_sub(backup.revision).max(least + age_us / 2)
}

/// Reads a backup or snapshot file, and detects its format from the first bytes.
fn find(input: File, directory: &Path) -> io::Result<Found> {
    page_cache::reload(&input)?;
    let is_file = input.metadata()?.is_file();
    let mut input = BufReader::new(input);
    if input.fill_buf()?.starts_with(format::MAGIC) {
        return survivor::read_snapshot(input);
    }
    // etcd's database begins with its first page's number, which is 0. Anything else is read as one
    // of our backups.
    if input.fill_buf()?.first() != Some(&0) {
        let (header, state) = backup::read(input)?;
        return Ok(Found { header, state, without_password: Vec::new() });
    }
    let mut database = match is_file {
        true => input.into_inner(),
        // etcd's database needs random access, so copy piped input into a temporary file. The file
        // has no name, and disappears with this process.
        false => {
            let mut copy = tempfile::tempfile_in(directory)?;
            io::copy(&mut input, &mut copy)?;
            copy
        }
    };
    database.rewind()?;
    backup_etcd::read(database)
}

/// A data directory in which a restore has begun: its marker file is durable.
struct Begun<'a> {
    directory: &'a Path,
    /// The directories that this restore created, innermost first.
    made: Vec<PathBuf>,
    /// True if this restore created the marker, and false if an earlier restore left it behind.
    marked: bool,
    _lock: File,
}

impl<'a> Begun<'a> {
    fn in_directory(directory: &'a Path) -> Result<Self, RestoreError> {
        let at = |error| StartError::Io { path: directory.to_owned(), error };
        volumes::expect_mounted(&Paths::new(directory), &[]).map_err(StartError::from)?;
        let made = directory::create(directory).map_err(at)?;
        let marker = directory.join(RESTORING);
        let marked = !marker.try_exists().map_err(at)?;
        if marked {
            refuse_contents(directory, marked)?;
        }
        // Sync the marker before the parent directories, or a power cut could leave the data
        // directory without the marker.
        let synced = File::create(&marker)
            .and_then(|marker| marker.sync_all())
            .and_then(|()| sync(directory))
            .and_then(|()| directory::sync_names(directory));
        let locked = synced.map_err(at).and_then(|()| disk::lock(directory));
        // Check the contents again under the lock, because a server may have started meanwhile.
        let locked =
            locked.map_err(RestoreError::from).and_then(|lock| refuse_contents(directory, marked).map(|()| lock));
        match locked {
            Ok(lock) => Ok(Self { directory, made, marked, _lock: lock }),
            Err(error) => {
                take_back(directory, &made, marked);
                Err(error)
            }
        }
    }

    /// Undoes the preparation. Call this only before any data has been written.
    fn take_back(self) {
        if !self.made.is_empty() {
            let _ = fs::remove_file(self.directory.join(LOCK));
        }
        take_back(self.directory, &self.made, self.marked);
    }

    /// Completes the restore by removing the marker.
    fn finish(self) -> io::Result<()> {
        directory::give_all_to_owner(self.directory)?;
        fs::remove_file(self.directory.join(RESTORING))?;
        sync(self.directory)
    }
}

/// Undoes the preparation. Errors are ignored: if the marker can't be removed, a server refuses to
/// start and names the reason.
fn take_back(directory: &Path, made: &[PathBuf], marked: bool) {
    if marked {
        let _ = fs::remove_file(directory.join(RESTORING)).and_then(|()| sync(directory));
    }
    made.iter().all(|made| fs::remove_dir(made).is_ok());
}

/// Refuses a directory that isn't empty. Ignores a lock file, and the marker of an earlier restore
/// that ended before it wrote anything.
fn refuse_contents(path: &Path, marked: bool) -> Result<(), RestoreError> {
    let (own, other) = directory::contents(path).map_err(|error| StartError::Io { path: path.to_owned(), error })?;
    // `log` and `snapshots` may be fresh volumes of their own.
    let is_fresh = |name: &str| marked && directory::is_fresh(&path.join(name));
    let written = own.iter().find(|name| ![RESTORING, LOCK].contains(name) && !is_fresh(name));
    if written.is_some() && !marked {
        return Err(StartError::HalfRestored { path: path.to_owned() }.into());
    }
    match other.or(written.map(|name| (*name).to_owned())) {
        Some(found) => Err(RestoreError::NotEmpty { path: path.to_owned(), found }),
        None => Ok(()),
    }
}

fn write(directory: &Path, founding: &Founding, origin: Origin, state: &State) -> io::Result<()> {
    let held = Held::open(directory).map_err(io::Error::other)?;
    let files = Arc::new(RealFiles::open(&held)?);
    let disk =
        FirstDisk { cluster: founding.cluster, member: &founding.founder, others: &founding.others, origin, state };
    disk.write(files, &Candidate::open(&held)?.accept()?)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;
    const NOW_US: u64 = 1_800_000_000 * SECOND_US;

    fn first_revision(revision: u64, taken_us: u64, now_us: u64) -> u64 {
        let backup = BackupHeader { revision, taken_wall_ms: taken_us / 1000, ..BackupHeader::default() };
        revision + jump_by_clock(&backup, now_us)
    }

    #[test]
    fn the_wait_outlasts_the_longest_ttl_unless_the_operator_must_choose() {
        let wait_s = |ttl_s| outlasting(Duration::from_secs(ttl_s)).ok().map(|wait| wait.as_secs());
        assert_eq!([0, 55, 56, 300, 301].map(wait_s), [Some(60), Some(60), Some(61), Some(305), None]);
    }

    #[test]
    fn a_restore_of_any_backup_begins_at_the_clock() {
        let taken_us = NOW_US - 5 * SECOND_US;
        // The backups come from a normally founded cluster, from etcd, from a cluster that was
        // restored a second earlier, and from a restored directory whose file times lag.
        for (revision, taken_us) in
            [(7, taken_us), (7, 0), (taken_us - SECOND_US, taken_us), (taken_us + 4000, taken_us)]
        {
            for now_us in [NOW_US, NOW_US + SECOND_US] {
                assert_eq!(first_revision(revision, taken_us, now_us), now_us, "{revision}");
            }
            assert!(first_revision(revision, taken_us, 0) >= revision + REVISION_JUMP, "the clock is unset");
        }
    }

    #[test]
    fn a_backup_that_is_ahead_of_the_clock_gets_the_minimum_jump_until_the_clock_has_caught_up() {
        let revision = NOW_US + 1000 * SECOND_US;
        let first = |seconds| first_revision(revision, NOW_US, NOW_US + seconds * SECOND_US);
        assert_eq!(first(0), revision + REVISION_JUMP);
        assert!((0..5000).all(|seconds| first(seconds + 1) >= first(seconds) + SECOND_US / 2));
        assert_eq!(first(4000), NOW_US + 4000 * SECOND_US);
    }
}
