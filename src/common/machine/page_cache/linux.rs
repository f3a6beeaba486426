//! Drops a file's cached pages on Linux, and compares the cache with the disk.

use std::{
    fs::File,
    io::{self, ErrorKind},
    num::NonZeroU64,
    os::unix::fs::FileExt,
};

use rustix::fs::{Advice, OFlags, fadvise, fcntl_getfl, fcntl_setfl};

use super::{lost_blocks, uncached::BLOCK_BYTES_MAX};

const PIECE_BYTES: usize = 4 << 20;
/// The kernel keeps a page while somebody reads it, so one difference proves nothing.
const ATTEMPTS: usize = 3;
const KEPT: &str =
    "the page cache keeps data that the disk lacks; stop any program that has this file open, or reboot the machine";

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
        let end = length.min(offset + PIECE_BYTES as u64);
        for attempt in 1.. {
            match differs(file, offset, stored, &mut cached[..(end - offset) as usize]) {
                Ok(false) => break,
                Ok(true) if attempt == ATTEMPTS => return Err(io::Error::new(ErrorKind::ResourceBusy, KEPT)),
                Err(error) if attempt == ATTEMPTS => return Err(error),
                Ok(true) => {}
                Err(error) => lost_blocks::forget(file, offset..end).map_err(|_| error)?,
            }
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
    let directly = read_directly(file, stored, offset);
    file.read_exact_at(cached, offset)?;
    Ok(match directly {
        Ok(bytes) => stored[..bytes] != *cached,
        // A file system without direct reads says that the request is invalid.
        Err(error) => error.kind() != ErrorKind::InvalidInput,
    })
}

fn read_directly(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let flags = fcntl_getfl(file)?;
    fcntl_setfl(file, flags | OFlags::DIRECT)?;
    let read = file.read_at(buffer, offset);
    fcntl_setfl(file, flags)?;
    read
}
