//! Reads a file from the disk, and not from the page cache.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use ringfence_machine::page_cache::Uncached;

use super::pace::Pace;

/// ext4 holds a file's writes back during a direct read, so a paced reader takes small slices.
const SLICE_BYTES: usize = 128 << 10;

/// A file that is read in slices, at a given pace.
pub struct StoredFile<'a> {
    file: Uncached,
    pace: &'a Pace<'a>,
    /// The position of [`Read::read`].
    position: u64,
}

impl<'a> StoredFile<'a> {
    pub fn open(path: &Path, pace: &'a Pace<'a>) -> io::Result<Self> {
        Ok(Self::of(File::open(path)?, pace))
    }

    pub fn of(file: File, pace: &'a Pace<'a>) -> Self {
        Self { file: Uncached::new(file, SLICE_BYTES), pace, position: 0 }
    }

    /// Reads a whole file. A small one takes a single read, so its parts are of one moment.
    pub fn contents(path: &Path, pace: &'a Pace<'a>) -> io::Result<Vec<u8>> {
        Self::open(path, pace)?.whole()
    }

    /// Like [`StoredFile::contents`], for a file that is open.
    pub fn whole(mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length()? as usize];
        let read = self.read_at(0, &mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns a reader that takes a whole slice from the disk at a time.
    pub fn buffered(self) -> impl Read {
        io::BufReader::with_capacity(SLICE_BYTES, self)
    }

    pub fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    /// Fills the buffer, unless the file ends first. Returns the number of bytes read.
    pub fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            let piece = self.file.read_at(offset + done as u64, buffer.len() - done)?;
            if piece.is_empty() {
                break;
            }
            buffer[done..][..piece.len()].copy_from_slice(piece);
            done += piece.len();
            self.pace.rest()?;
        }
        Ok(done)
    }
}

impl Read for StoredFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.read_at(self.position, buffer)?;
        self.position += read as u64;
        Ok(read)
    }
}
