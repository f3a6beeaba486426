//! Restores a backup into the data directory of a new cluster's first member.
//!
//! The directory looks as if its member had founded a cluster alone and its log had been purged up
//! to a snapshot: a snapshot of the restored state at the first index, with this member as the only
//! voter; the log, empty behind it; the vote with which it led then. So the member needs no special
//! code to start, and all others join it as they join any cluster: empty, as learners, and are
//! promoted. No second member can be made of the same backup, so none can disagree about the
//! committed state.
//!
//! Only one member is restored, and the others get the state from it. Restored one by one they
//! would be the same only if everybody used the same file, the same jump and the same list of
//! members; a mistake would give members of one cluster different states. The price is a time in
//! which the cluster stands on one disk, while the backup is still there. So a configuration that
//! names other founders is refused: they would found a cluster of the same name without this one.
//!
//! The cluster gets another name than the backup's, since its id is made of the name. So members of
//! the old cluster that still run are refused by the new ones, and clients, which hold on to the id
//! that they saw first, don't mix them up.
//!
//! The restore first writes a marker that keeps servers from starting, and removes it last. So
//! after a power cut at any point, no server mistakes the directory for a new member's.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, BufRead, BufReader, Seek},
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use prost::Message;
use ringfence_codec::{
    backup,
    backup_etcd::{self, Restored as Found},
};
use ringfence_consensus::Member;
use ringfence_core::{State, backup::BadJump, levels::file_format, query::Stats};
use ringfence_proto::storage::{self as pb, BackupHeader};

use super::{
    StartError, codec,
    disk::{self, directory},
    engine::{LogEngine, Mark, Write, disk::DiskEngine},
    log_store::record,
    snapshots::{Snapshots, files::RealFiles},
    types::{Addresses, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, Vote},
};

/// Term and index of what the new cluster begins with: those of the first entry after founding.
const FIRST: u64 = 1;

/// Why nothing is restored. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup can't be read.
    #[error("{file}: {error}; check that it exists and may be read", file = .file.display())]
    File {
        /// The backup.
        file: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The backup is damaged or incomplete.
    #[error("{file} is no whole backup: {error}; take another copy, or an earlier backup", file = .file.display())]
    Damaged {
        /// The backup.
        file: PathBuf,
        /// The damage.
        error: io::Error,
    },
    /// The backup is of a format that this version doesn't know.
    #[error("{file}: {error}; restore it with the version that wrote it, or a newer one", file = .file.display())]
    Format {
        /// The backup.
        file: PathBuf,
        /// The error that names the format.
        error: io::Error,
    },
    /// The backup comes from etcd, and holds data that Ringfence can't store.
    #[error("{file}: {error}; delete them in etcd, and take another snapshot", file = .file.display())]
    Unfit {
        /// The backup.
        file: PathBuf,
        /// The error that describes those data.
        error: io::Error,
    },
    /// The backup is of a cluster with this very name.
    #[error(
        "the backup is of the cluster {0:?} itself; name the new one otherwise, for example {0}-2: members of the old one that \
         still run, or come back, would take it for their own"
    )]
    SameCluster(String),
    /// The revision jump is invalid.
    #[error("{0}; give another --revision-jump")]
    Jump(#[from] BadJump),
    /// The directory holds something.
    #[error("{path} is not empty: it has {found}; name a directory that is, or isn't there yet", path = .path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// A name in it.
        found: String,
    },
    /// The new member can't be written.
    #[error("{path}: {error}; remove what was begun there, and try again", path = .path.display())]
    Io {
        /// The path that couldn't be written.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The directory can't be used.
    #[error(transparent)]
    Disk(#[from] StartError),
}

/// The cluster that is founded.
#[derive(Clone, Debug)]
pub struct Founding {
    /// Its id.
    pub cluster: u64,
    /// Its name.
    pub cluster_name: String,
    /// Its first member.
    pub founder: Member,
    /// How far the revision jumps ahead of the backup's.
    pub revision_jump: u64,
}

/// The summary of a restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The backup's header.
    pub backup: BackupHeader,
    /// The revision that the new cluster begins with.
    pub revision: u64,
    /// Its keys, claims included.
    pub keys: u64,
    /// Its sessions.
    pub sessions: u64,
    /// Users who had a password in etcd, and need a new one here.
    pub without_password: Vec<String>,
}

/// Makes the data directory of the founder. Blocks. The backup may be a pipe; `-` is standard
/// input. It is one of ours, or a snapshot that etcd's tools saved of this system or of an etcd.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(file: &Path, directory: &Path, founding: &Founding) -> Result<Restored, RestoreError> {
    let input = open(file)?;
    let begun = Begun::in_directory(directory)?;
    let Found { header, state, without_password } = match read(file, input, directory, founding) {
        Ok(read) => read,
        Err(error) => {
            begun.take_back();
            return Err(error);
        }
    };
    let at = |error| RestoreError::Io { path: directory.to_owned(), error };
    write(directory, founding, &state).map_err(at)?;
    begun.finish().map_err(at)?;
    let stats = state.read(&Stats).unwrap_or_default();
    let (revision, keys, sessions) = (stats.revision, stats.keys, stats.sessions);
    Ok(Restored { backup: header, revision, keys, sessions, without_password })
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
fn read(file: &Path, input: File, directory: &Path, founding: &Founding) -> Result<Found, RestoreError> {
    let file = name(file);
    let found = find(input, directory).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => RestoreError::Damaged { file, error },
        io::ErrorKind::Unsupported => RestoreError::Format { file, error },
        io::ErrorKind::InvalidInput => RestoreError::Unfit { file, error },
        _ => RestoreError::File { file, error },
    })?;
    if found.header.cluster == founding.cluster {
        return Err(RestoreError::SameCluster(founding.cluster_name.clone()));
    }
    Ok(Found { state: found.state.restored_from_backup(founding.revision_jump)?, ..found })
}

/// Reads a backup of either kind.
fn find(input: File, directory: &Path) -> io::Result<Found> {
    let is_file = input.metadata()?.is_file();
    let mut input = BufReader::new(input);
    // A database begins with the number of its first page.
    if input.fill_buf()?.first() != Some(&0) {
        let (header, state) = backup::read(input)?;
        return Ok(Found { header, state, without_password: Vec::new() });
    }
    let mut database = match is_file {
        true => input.into_inner(),
        // Its pages aren't read in their order. The copy has no name, and is gone with this
        // process.
        false => {
            let mut copy = tempfile::tempfile_in(directory)?;
            io::copy(&mut input, &mut copy)?;
            copy
        }
    };
    database.rewind()?;
    backup_etcd::read(database)
}

/// A directory whose restore marker is durable.
struct Begun<'a> {
    directory: &'a Path,
    /// Directories that weren't there, the innermost first.
    made: Vec<PathBuf>,
    /// There was no marker of an earlier restore.
    marked: bool,
    _lock: File,
}

impl<'a> Begun<'a> {
    fn in_directory(directory: &'a Path) -> Result<Self, RestoreError> {
        let at = |error| StartError::Io { path: directory.to_owned(), error };
        let made = directory::create(directory).map_err(at)?;
        let marker = directory.join(directory::RESTORING);
        let marked = !marker.exists();
        if marked {
            refuse_contents(directory, marked)?;
        }
        // Sync the marker before the parent directories, or the directory could survive without it.
        let synced = File::create(&marker)
            .and_then(|marker| marker.sync_all())
            .and_then(|()| sync(directory))
            .and_then(|()| directory::sync_names(directory));
        let locked = synced.map_err(at).and_then(|()| disk::lock(directory));
        // A server may have started meanwhile.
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

    /// Undoes the preparation, if no data were written yet.
    fn take_back(self) {
        if !self.made.is_empty() {
            let _ = fs::remove_file(self.directory.join(directory::LOCK));
        }
        take_back(self.directory, &self.made, self.marked);
    }

    /// Completes the restore by removing the marker.
    fn finish(self) -> io::Result<()> {
        directory::give_all_to_owner(self.directory)?;
        fs::remove_file(self.directory.join(directory::RESTORING))?;
        sync(self.directory)
    }
}

/// Undoes the preparation. A marker that can't be removed keeps a server from starting, and the
/// server says so.
fn take_back(directory: &Path, made: &[PathBuf], marked: bool) {
    if marked {
        let _ = fs::remove_file(directory.join(directory::RESTORING)).and_then(|()| sync(directory));
    }
    made.iter().all(|made| fs::remove_dir(made).is_ok());
}

/// Refuses a directory with contents. Ignores an unheld lock, and an earlier restore that ended
/// before it wrote anything.
fn refuse_contents(path: &Path, marked: bool) -> Result<(), RestoreError> {
    let (own, other) = directory::contents(path).map_err(|error| StartError::Io { path: path.to_owned(), error })?;
    let written = own.iter().find(|name| ![directory::RESTORING, directory::LOCK].contains(name));
    if written.is_some() && !marked {
        return Err(StartError::HalfRestored { path: path.to_owned() }.into());
    }
    match other.or(written.map(|name| (*name).to_owned())) {
        Some(found) => Err(RestoreError::NotEmpty { path: path.to_owned(), found }),
        None => Ok(()),
    }
}

fn write(directory: &Path, founding: &Founding, state: &State) -> io::Result<()> {
    let Founding { cluster, founder, .. } = founding;
    let first = LogId { leader_id: LeaderId { term: FIRST, node_id: founder.id }, index: FIRST };
    let addresses = Addresses { client: founder.client_address.clone(), peer: founder.peer_address.clone() };
    let voters = vec![BTreeSet::from([founder.id])];
    let members = Membership::new(voters, BTreeMap::from([(founder.id, addresses)])).map_err(io::Error::other)?;
    let meta = SnapshotMeta { last_log_id: Some(first), last_membership: StoredMembership::new(Some(first), members) };
    let open = || -> io::Result<Snapshots> {
        let files = RealFiles::open(&directory.join("snapshots"))?;
        Ok(Snapshots::open(Arc::new(files), *cluster)?.0)
    };
    open()?.write(&meta, state)?;
    // Reopen the snapshots as a start would, to verify them.
    let found = open()?.current().map(|(found, _)| found);
    if found.as_ref() != Some(&meta) {
        return Err(io::Error::other("the snapshot that was written can't be read back"));
    }
    let engine = DiskEngine::open(&directory.join("log"), 0)?;
    let format = file_format(state.read(&Stats).map_err(io::Error::other)?.level);
    let identity =
        pb::Identity { format, cluster: *cluster, node: founder.id, takes_part: true, ..pb::Identity::default() };
    let place = codec::log_id_to(&first).encode_to_vec();
    let vote = codec::vote_to(&Vote::new_committed(FIRST, founder.id)).encode_to_vec();
    let marks = [
        (Mark::Identity, identity.encode_to_vec()),
        (Mark::Vote, vote),
        (Mark::Committed, place.clone()),
        (Mark::Purged, place),
    ];
    let marks = marks.map(|(mark, value)| Write::Mark { mark, value: record::seal_mark(mark, &value) });
    engine.write(&marks)?;
    engine.sync()
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
