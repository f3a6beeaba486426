//! The reasons why a restore fails.

use std::{io, path::PathBuf};

use ringfence_core::backup::BadJump;

use crate::{StartError, offline::check::CheckError};

/// The reason why a restore failed. The message says what to do.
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
    #[error("{file} is not an intact backup: {error}; take another copy, or an earlier backup", file = .file.display())]
    Damaged {
        /// The backup.
        file: PathBuf,
        /// The damage.
        error: io::Error,
    },
    /// The backup has a format that this version doesn't know.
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
        /// The error that describes the unsupported data.
        error: io::Error,
    },
    /// The directory to restore from can't be read.
    #[error(transparent)]
    Unreadable(#[from] CheckError),
    /// The directory to restore from is damaged or empty.
    #[error(
        "{file}: {what}; nothing is restored. Take another member's directory, or a backup. As a last resort, name a file \
         in this directory's snapshots/, which lacks all later writes", file = .file.display()
    )]
    Incomplete {
        /// The damaged file.
        file: PathBuf,
        /// The damage.
        what: String,
    },
    /// The backup comes from a cluster with the same name as the new one.
    #[error(
        "the backup's cluster is also named {0:?}; give the new one another name, for example {0}-2: members of the \
         old one that still run, or come back, would mistake it for their own"
    )]
    SameCluster(String),
    /// The revision jump is invalid.
    #[error("{0}; give another --revision-jump")]
    Jump(#[from] BadJump),
    /// The target directory isn't empty.
    #[error("{path} is not empty: it has {found}; choose a directory that is empty or doesn't exist yet", path = .path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// The name of an entry in the directory.
        found: String,
    },
    /// The new member's data can't be written.
    #[error("{path}: {error}; remove the partly restored files, and try again", path = .path.display())]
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

/// Classifies an error from reading the source of a restore.
pub fn unreadable(file: PathBuf, error: io::Error) -> RestoreError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => RestoreError::Damaged { file, error },
        io::ErrorKind::Unsupported => RestoreError::Format { file, error },
        io::ErrorKind::InvalidInput => RestoreError::Unfit { file, error },
        _ => RestoreError::File { file, error },
    }
}
