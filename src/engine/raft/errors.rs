//! The errors that can occur when starting a node or bootstrapping a cluster.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use crate::{
    failure::{is_disks_fault, is_full},
    storage::{backends::Flaw, paths::UNMOUNTED},
};

/// The advice that is included in errors about a damaged disk. It explains what may be lost, and
/// what the operator should do next.
pub const REMEDY: &str = "This member may have lost writes that it acknowledged, so it doesn't start. Move its data \
    directory away, and keep it. If the other members are a majority with sound disks, start this one with an empty \
    directory: they send it everything, and nothing is lost. Otherwise don't, but run `ringfenced restore` with a backup, \
    or with the data directory of this member or another";

/// The reason why a node can't start. The error's message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the settings of the node are not usable: {0}")]
    Settings(String),
    #[cfg(not(madsim))]
    #[error("can't set up TLS on the peer port: {0}")]
    Tls(#[from] ringfence_tls::TlsError),
    #[error("{path}: {error}; {advice}", path = .path.display(), advice = advice_for(.error))]
    Io { path: PathBuf, error: std::io::Error },
    #[error("{path} is in use by another process; stop it, or name another data directory", path = .path.display())]
    InUse { path: PathBuf },
    #[error(
        "{link}: it links to {target}, which is missing; mount that volume, or remove the link if the volume is lost",
        link = .link.display(), target = .target.display()
    )]
    DanglingLink { link: PathBuf, target: PathBuf },
    #[error(transparent)]
    Unmounted(#[from] Unmounted),
    #[error(
        "{path} holds the data of another cluster (id {found:016x}, and this node is configured for {expected:016x}); name \
         this cluster's data directory, or correct the cluster's name in the configuration", path = .path.display()
    )]
    OtherCluster { path: PathBuf, found: u64, expected: u64 },
    #[error(
        "{path} holds the data of node {found}, and this node is configured as {expected}; name this node's data \
         directory, or correct the node's id in the configuration", path = .path.display()
    )]
    OtherNode { path: PathBuf, found: u64, expected: u64 },
    #[error(
        "{path} holds sound files of another cluster than the rest of the data directory, and the member has changed \
         none of them; mount or link the right folder there", path = .path.display()
    )]
    OtherHistory { path: PathBuf },
    #[error(
        "{path} has format {found}, and this version reads up to {newest}; run the newer version",
        path = .path.display()
    )]
    NewerFormat { path: PathBuf, found: u32, newest: u32 },
    #[error(
        "{path} holds no data, but {found} holds a member's files; correct data_dir, or move the files so that log and \
         snapshots are directly in {path}. To start empty, move them elsewhere", path = .path.display(), found = .found.display()
    )]
    Misplaced { path: PathBuf, found: PathBuf },
    #[error(
        "{path} holds no member's data, but is not empty: it has {found}, and only an empty directory founds a cluster; \
         correct data_dir, or move that file elsewhere. To use a backup or a snapshot from etcd, run `ringfenced restore`",
        path = .path.display(), found = .found.display()
    )]
    NotEmpty { path: PathBuf, found: PathBuf },
    #[error("a restore into {path} was cut off; empty the directory, and restore the backup again", path = .path.display())]
    HalfRestored { path: PathBuf },
    #[error("{place}: {what}. {REMEDY}")]
    Damaged {
        /// The location of the damage: either a file, or a database tree and a log index.
        place: String,
        what: String,
    },
    #[error("the peer port {address} can't be opened: {error}; another process may have it")]
    Listen { address: std::net::SocketAddr, error: std::io::Error },
    #[error("raft can't start: {0}")]
    Raft(String),
}

/// A mount point lacks the volume for a member's data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Unmounted {
    pub point: PathBuf,
    /// Whether `/etc/fstab` lists it.
    pub is_listed: bool,
}

impl fmt::Display for Unmounted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (proof, line) = match self.is_listed {
            true => ("/etc/fstab lists it", "remove its line from /etc/fstab, "),
            false => ("a member has run on a volume there", ""),
        };
        write!(
            out,
            "{} isn't mounted, although {proof}. Mount that volume. Only to do without it for good, stop the member, \
             {line}delete {} if it exists, and start again",
            self.point.display(),
            self.point.join(UNMOUNTED).display()
        )
    }
}

fn advice_for(error: &std::io::Error) -> &'static str {
    if is_disks_fault(error) {
        "read the kernel's log, and start the member again once its disk works. The data may be whole, so keep it. If \
         the disk keeps failing, give the member another disk"
    } else if error.kind() == std::io::ErrorKind::ReadOnlyFilesystem {
        "mount the file system for writing. If it has made itself read-only, the kernel's log says why"
    } else {
        "check that the directory exists and that this user may write to it"
    }
}

impl StartError {
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { error, .. } if is_full(error))
    }

    /// Returns the damage that this error reports.
    pub(crate) fn flaw(&self) -> Option<Flaw> {
        let Self::Damaged { place, what } = self else { return None };
        Some(Flaw::new(place.as_ref(), what))
    }
}

impl From<Flaw> for StartError {
    fn from(Flaw { file, what }: Flaw) -> Self {
        Self::Damaged { place: file.display().to_string(), what }
    }
}

/// Converts an error from reading or writing `path`.
pub(crate) fn start_error(path: &Path, error: std::io::Error) -> StartError {
    Flaw::of(&error, path).map_or_else(|| StartError::Io { path: path.to_owned(), error }, StartError::from)
}

/// Why bootstrapping a new cluster failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// The list of initial members is empty, repeats an id, or lacks this node.
    #[error("the list of initial members is not usable: {0}")]
    Members(String),
    #[error("the node has stopped")]
    Stopped,
}
