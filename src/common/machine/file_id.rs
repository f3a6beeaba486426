//! Finds out which file a path names, and its size.

use std::{io, path::Path};

pub struct Found {
    /// The device and the inode.
    pub id: (u64, u64),
    pub bytes: u64,
}

/// Doesn't ask for the file's times. Once somebody has seen them, Linux stores new ones with the
/// next write, and that write's sync then has more to do.
#[cfg(target_os = "linux")]
pub fn look_up(path: &Path) -> io::Result<Found> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
    match statx(CWD, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::SIZE) {
        Ok(found) => {
            Ok(Found { id: (makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino), bytes: found.stx_size })
        }
        // Old kernels and sandboxes lack this call.
        Err(rustix::io::Errno::NOSYS) => look_up_all(path),
        Err(error) => Err(error.into()),
    }
}

#[cfg(not(target_os = "linux"))]
pub fn look_up(path: &Path) -> io::Result<Found> {
    look_up_all(path)
}

fn look_up_all(path: &Path) -> io::Result<Found> {
    use std::os::unix::fs::MetadataExt as _;
    path.metadata().map(|found| Found { id: (found.dev(), found.ino()), bytes: found.len() })
}
