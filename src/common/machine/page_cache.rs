//! Makes reads of a file return only what its disk has.
//!
//! If Linux can't write a page, it reports that to one sync, keeps the page, and marks it as clean.
//! No later sync writes the page, but reads return it until it is evicted, also in another process.
//! So a program must call [`reload`] before it builds on a file that another process wrote.

use std::{
    fs::File,
    io::{self, ErrorKind},
};

/// Syncs a file, and replaces its cached pages with the disk's. Does nothing to a pipe or a
/// terminal. The file must be open for reading, and its position stays. This call blocks, and reads
/// the whole file.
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

#[cfg(target_os = "linux")]
mod linux {
    use std::{
        fs::File,
        io::{self, ErrorKind},
        num::NonZeroU64,
        os::unix::fs::FileExt,
    };

    use rustix::fs::{Advice, OFlags, fadvise, fcntl_getfl, fcntl_setfl};

    const PIECE_BYTES: usize = 4 << 20;
    /// A direct read's buffer, position and length must be multiples of the disk's block size.
    const BLOCK_BYTES_MAX: usize = 64 << 10;
    /// The kernel keeps a page while somebody reads it, so one difference proves nothing.
    const ATTEMPTS: usize = 3;

    /// Drops all pages, and checks the result, because the kernel may ignore that request.
    ///
    /// Pages that equal the disk's must go too: after a failed write, ext4 may remember a block as
    /// written, and would never record a later write to it.
    pub fn replace_pages(file: &File) -> io::Result<()> {
        let length = file.metadata()?.len();
        let piece_bytes = PIECE_BYTES.min((length as usize).next_multiple_of(BLOCK_BYTES_MAX));
        let mut cached = vec![0; piece_bytes];
        let mut unaligned = vec![0; piece_bytes + BLOCK_BYTES_MAX];
        let padding = unaligned.as_ptr().align_offset(BLOCK_BYTES_MAX);
        let stored = &mut unaligned[padding..][..piece_bytes];
        drop_pages(file);
        for offset in (0..length).step_by(PIECE_BYTES) {
            let mut attempts = 1;
            while differs(file, offset, stored, &mut cached)? {
                if attempts == ATTEMPTS {
                    return Err(io::Error::new(
                        ErrorKind::ResourceBusy,
                        "the page cache keeps data that the disk lacks; stop any program that has this file open, or \
                         reboot the machine",
                    ));
                }
                attempts += 1;
                drop_pages(file);
            }
        }
        Ok(())
    }

    fn drop_pages(file: &File) {
        // The comparison shows whether this worked.
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }

    /// Whether a piece of the file differs between the disk and the cache. The piece is cached
    /// afterwards, so the caller's own reads are quick.
    fn differs(file: &File, offset: u64, stored: &mut [u8], cached: &mut [u8]) -> io::Result<bool> {
        // This lets the disk work on both reads at once.
        let _ = fadvise(file, offset, NonZeroU64::new(cached.len() as u64), Advice::WillNeed);
        let bytes = match read_directly(file, stored, offset) {
            // This file system has no direct reads.
            Err(error) if error.kind() == ErrorKind::InvalidInput => return Ok(false),
            read => read?,
        };
        file.read_exact_at(&mut cached[..bytes], offset)?;
        Ok(stored[..bytes] != cached[..bytes])
    }

    fn read_directly(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let flags = fcntl_getfl(file)?;
        fcntl_setfl(file, flags | OFlags::DIRECT)?;
        let read = file.read_at(buffer, offset);
        fcntl_setfl(file, flags)?;
        read
    }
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
