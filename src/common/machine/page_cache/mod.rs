//! Makes reads of a file return only what its disk has.
//!
//! If Linux can't write a page, it reports that to one sync, keeps the page, and marks it as clean.
//! No later sync writes the page, but reads return it until it is evicted, also in another process.
//! So a program must call [`reload`] before it builds on a file that another process wrote.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod lost_blocks;
mod uncached;

use std::{
    fs::File,
    io::{self, ErrorKind},
};

pub use uncached::Uncached;

/// Syncs a file, and replaces its cached pages with the disk's. Does nothing to a pipe or a
/// terminal. The file must be open for reading, and its position stays. This call blocks, and reads
/// the whole file. A block that the disk never got reads as zeros afterwards, as after a reboot.
///
/// # Errors
/// If the disk fails, or the cache keeps a page that the disk lacks.
pub fn reload(file: &File) -> io::Result<()> {
    if !file.metadata()?.is_file() {
        return Ok(());
    }
    // The first sync may report an earlier failure, whose pages are about to be dropped.
    sync(file).or_else(|_| sync(file))?;
    // macOS drops a page as soon as its write fails.
    #[cfg(target_os = "linux")]
    linux::replace_pages(file)?;
    Ok(())
}

/// Syncs a file or a device. Succeeds if there is nothing to sync, as with a pipe or a read-only
/// file system.
///
/// # Errors
/// If the disk fails.
pub fn sync(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(()),
        // ext4 answers like this after it has given up on a disk, so a writer must see it.
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem && !is_writable(file) => Ok(()),
        synced => synced,
    }
}

fn is_writable(file: &File) -> bool {
    use rustix::fs::{OFlags, fcntl_getfl};
    fcntl_getfl(file).is_ok_and(|flags| flags.intersects(OFlags::WRONLY | OFlags::RDWR))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Seek, SeekFrom, Write},
        os::fd::OwnedFd,
    };

    use super::*;

    /// `tests/compat/disks` has the cases in which the disk fails.
    #[test]
    fn a_reload_keeps_unsynced_data_and_the_position() {
        for length in [0, 1, 4097, (4 << 20) + 5] {
            let bytes: Vec<u8> = b"ringfence".iter().copied().cycle().take(length).collect();
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&bytes).unwrap();
            file.seek(SeekFrom::Start(length as u64 / 2)).unwrap();
            reload(&file).unwrap();
            let mut rest = Vec::new();
            file.read_to_end(&mut rest).unwrap();
            assert!(rest == bytes[length / 2..], "{length} bytes");
        }
    }

    #[test]
    fn a_pipe_needs_no_sync_and_no_reload() {
        let (reader, writer) = io::pipe().unwrap();
        sync(&OwnedFd::from(writer).into()).unwrap();
        reload(&OwnedFd::from(reader).into()).unwrap();
    }
}
