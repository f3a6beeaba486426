//! Makes the blocks readable whose first write has failed.
//!
//! On some kernels, ext4 answers each read of such a block with an error until the next mount, and
//! with zeros afterwards. A bad sector gives the same error, but it lies in a block that the file
//! system lists as written, and may hold data that somebody relies on.

use std::{
    fs::File,
    io,
    ops::Range,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
};

use rustix::{
    fs::{FallocateFlags, fallocate},
    ioctl::{Opcode, Updater, ioctl, opcode},
};

/// The kernel's `struct fiemap`, with room for one `struct fiemap_extent`.
#[repr(C)]
#[derive(Default)]
struct ExtentQuery {
    start: u64,
    length: u64,
    flags: u32,
    extents_found: u32,
    extents_max: u32,
    reserved: u32,
    extent_place: [u64; 5],
    extent_flags: u32,
    extent_reserved: [u32; 3],
}

/// `FS_IOC_FIEMAP`, whose size is that of the query without an extent.
const FIND_EXTENTS: Opcode = opcode::read_write::<[u64; 4]>(b'f', 11);
const EXTENT_DELAYED: u32 = 0x4;
const EXTENT_UNWRITTEN: u32 = 0x800;

/// Turns each block in this range into a hole, if it can't be read and was never written.
pub fn forget(file: &File, range: Range<u64>) -> io::Result<()> {
    let writable = File::options().write(true).open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let block_bytes = file.metadata()?.blksize();
    for offset in range.step_by(block_bytes as usize) {
        if was_never_written(file, offset)? && file.read_at(&mut [0], offset).is_err() {
            fallocate(&writable, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, block_bytes)?;
        }
    }
    writable.sync_all()
}

#[allow(unsafe_code, reason = "no safe call lists a file's extents")]
fn was_never_written(file: &File, offset: u64) -> io::Result<bool> {
    let mut query = ExtentQuery { start: offset, length: 1, extents_max: 1, ..ExtentQuery::default() };
    // SAFETY: the query has the kernel's layout, and room for the one extent that it asks for.
    unsafe { ioctl(file, Updater::<FIND_EXTENTS, _>::new(&mut query)) }?;
    Ok(query.extents_found == 1 && query.extent_flags & (EXTENT_DELAYED | EXTENT_UNWRITTEN) != 0)
}
