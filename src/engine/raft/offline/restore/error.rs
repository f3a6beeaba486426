//! The reasons why a restore fails.

use std::{io, path::PathBuf, time::Duration};

use ringfence_core::backup::BadJump;
use ringfence_proto::backup::Packed;

use crate::{StartError, offline::check::CheckError};

/// The reason why a restore failed. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("{file}: {error}; check that it exists and may be read", file = .file.display())]
    File { file: PathBuf, error: io::Error },
    #[error("{file} is not an intact backup: {error}; take another copy, or an earlier backup", file = .file.display())]
    Damaged { file: PathBuf, error: io::Error },
    #[error("{file}: {error}; restore it with the version that wrote it, or a newer one", file = .file.display())]
    Format { file: PathBuf, error: io::Error },
    #[error("{file}: {packed}; {advice}", file = .file.display(), advice = .packed.advice())]
    Packed { file: PathBuf, packed: Packed },
    #[error("{file}: {error}; change or delete them in etcd, and take another snapshot", file = .file.display())]
    Unfit { file: PathBuf, error: io::Error },
    #[error(transparent)]
    Unreadable(#[from] CheckError),
    #[error(
        "{file}: {what}; nothing is restored. Take another member's directory, or a backup. As a last resort, add \
         --skip-missing, which takes the newest intact snapshot and the readable part of the log", file = .file.display()
    )]
    Incomplete { file: PathBuf, what: String },
    #[error(
        "{file}: {what}; nothing is restored, because the directory has neither an intact snapshot nor a usable log. Take \
         another member's directory, or a backup", file = .file.display()
    )]
    NothingLeft { file: PathBuf, what: String },
    #[error(
        "the backup's cluster is also named {0:?}; give the new one another name, for example {0}-2: members of the \
         old one that still run, or come back, would mistake it for their own"
    )]
    SameCluster(String),
    #[error(
        "a lock of the old cluster had a TTL of {ttl:?}, so a holder that the backup lacks may work on for that long. Choose \
         how long the new cluster grants no locks: --lock-wait {seconds}s outlasts such a holder. Less is safe by the time \
         that has passed since the old cluster stopped, and 0 if all its holders have stopped too",
        seconds = .wait.as_millis().div_ceil(1000)
    )]
    LongTtl { ttl: Duration, wait: Duration },
    #[error("{0}; give another --revision-jump")]
    Jump(#[from] BadJump),
    #[error("{path} is not empty: it has {found}; choose a directory that is empty or doesn't exist yet", path = .path.display())]
    NotEmpty { path: PathBuf, found: String },
    #[error("{path}: {error}; remove the partly restored files, and try again", path = .path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Disk(#[from] StartError),
}

/// Classifies an error from reading the source of a restore.
pub fn unreadable(file: PathBuf, error: io::Error) -> RestoreError {
    if let Some(packed) = Packed::of(&error) {
        return RestoreError::Packed { file, packed };
    }
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => RestoreError::Damaged { file, error },
        io::ErrorKind::Unsupported => RestoreError::Format { file, error },
        io::ErrorKind::InvalidInput => RestoreError::Unfit { file, error },
        _ => RestoreError::File { file, error },
    }
}
