//! Reads a file past the page cache.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt};

/// A direct read's buffer, position and length must be multiples of the disk's block size.
pub(super) const BLOCK_BYTES_MAX: usize = 64 << 10;

/// A file whose reads return what the disk has. The kernel first writes the pages that are due.
pub struct Uncached {
    file: File,
    is_direct: bool,
    unaligned: Vec<u8>,
}

impl Uncached {
    /// Takes a file that is open for reading. One read returns about `piece_bytes` at most.
    pub fn new(file: File, piece_bytes: usize) -> Self {
        let unaligned = vec![0; piece_bytes.next_multiple_of(BLOCK_BYTES_MAX) + BLOCK_BYTES_MAX];
        Self { is_direct: set_direct(&file, true), file, unaligned }
    }

    /// # Errors
    /// If the disk fails.
    pub fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Returns up to `bytes_max` bytes from this position on, and none only at the end of the file.
    /// Without direct reads, this asks the kernel to drop the cached pages, which it may refuse.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn read_at(&mut self, offset: u64, bytes_max: usize) -> io::Result<&[u8]> {
        let piece = match self.fill(offset, bytes_max) {
            // A file system without direct reads says that the request is invalid.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput && self.is_direct => {
                set_direct(&self.file, false);
                self.is_direct = false;
                self.fill(offset, bytes_max)?
            }
            filled => filled?,
        };
        Ok(&self.unaligned[piece])
    }

    /// Like [`Uncached::read_at`], but never returns a cached page.
    ///
    /// # Errors
    /// If the disk fails, or the file system has no direct reads.
    pub fn read_directly(&mut self, offset: u64, bytes_max: usize) -> io::Result<&[u8]> {
        if !self.is_direct {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let piece = self.fill(offset, bytes_max)?;
        Ok(&self.unaligned[piece])
    }

    /// Reads whole blocks, and returns the place of the wanted bytes in the buffer.
    fn fill(&mut self, offset: u64, bytes_max: usize) -> io::Result<Range<usize>> {
        let skipped = (offset % BLOCK_BYTES_MAX as u64) as usize;
        let start = offset - skipped as u64;
        let end = skipped.saturating_add(bytes_max).min(self.unaligned.len() - BLOCK_BYTES_MAX);
        let padding = self.unaligned.as_ptr().align_offset(BLOCK_BYTES_MAX);
        let blocks = &mut self.unaligned[padding..][..end.next_multiple_of(BLOCK_BYTES_MAX)];
        if !self.is_direct {
            drop_pages(&self.file, start, blocks.len());
        }
        loop {
            match self.file.read_at(blocks, start) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read.map(|read| padding + skipped.min(read)..padding + end.min(read)),
            }
        }
    }
}

/// Returns whether the file system has taken the change.
#[cfg(target_os = "linux")]
fn set_direct(file: &File, is_direct: bool) -> bool {
    use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
    let change = |flags: OFlags| if is_direct { flags | OFlags::DIRECT } else { flags - OFlags::DIRECT };
    fcntl_getfl(file).and_then(|flags| fcntl_setfl(file, change(flags))).is_ok()
}

#[cfg(target_os = "linux")]
fn drop_pages(file: &File, offset: u64, bytes: usize) {
    let _ = rustix::fs::fadvise(file, offset, std::num::NonZeroU64::new(bytes as u64), rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
fn set_direct(_file: &File, _is_direct: bool) -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
fn drop_pages(_file: &File, _offset: u64, _bytes: usize) {}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn reads_at_any_position_return_the_files_bytes() {
        let bytes: Vec<u8> = (0..300_001_u32).map(|at| (at % 251) as u8).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&bytes).unwrap();
        let mut file = Uncached::new(file, 100_000);
        for (start, step) in [(0, usize::MAX), (1, 70_001), (65_535, 20), (299_999, 5), (300_001, 5)] {
            let mut found = Vec::new();
            while found.len() < 1000.max(step.min(bytes.len()))
                && let piece @ [_, ..] = file.read_at((start + found.len()) as u64, step).unwrap()
            {
                assert!(piece.len() <= step);
                found.extend_from_slice(piece);
            }
            assert!(bytes[start..].starts_with(&found) && (found.is_empty() == (start == bytes.len())), "{start}");
        }
    }
}
