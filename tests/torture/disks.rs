//! The servers' disks. Each can be a small, separate file system, which a fault can fill to the
//! last byte.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use rustix::io::Errno;

use crate::net::run;

/// Each disk's size: more than a server needs in a round, but small enough to fill quickly.
const SIZE_MIB: u64 = 96;
/// The servers' disk reserve. With the default reserve, these small disks would count as full.
pub const RESERVE_BYTES: u64 = 8 << 20;
/// The file that fills a disk. It is stored beside the server's files, and the server ignores it.
const BALLAST: &str = "ballast";

/// The kind of file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A plain directory, which can't be filled.
    Directory,
    /// tmpfs, where a sync does nothing.
    Memory,
    /// ext4 on an image file, with real syncs.
    Image,
}

/// A server's disk.
#[derive(Debug)]
pub struct Disk {
    at: PathBuf,
    kind: Kind,
}

impl Disk {
    /// Creates the directory, and mounts the disk there.
    ///
    /// # Errors
    /// If it can't be made, or mounted.
    pub fn make(at: &Path, kind: Kind) -> Result<Self> {
        fs::create_dir_all(at).with_context(|| format!("create {}", at.display()))?;
        let place = at.to_string_lossy();
        match kind {
            Kind::Directory => {}
            Kind::Memory => {
                run(&["mount", "-t", "tmpfs", "-o", &format!("size={SIZE_MIB}m"), "ringfence", &place], "")?;
            }
            Kind::Image => {
                let image = at.with_extension("image");
                let file = File::create(&image).with_context(|| format!("create {}", image.display()))?;
                file.set_len(SIZE_MIB << 20)?;
                drop(file);
                let image = image.to_string_lossy();
                run(&["mkfs.ext4", "-q", "-F", "-m", "0", &image], "")?;
                run(&["mount", "-o", "loop", &image, &place], "")?;
            }
        }
        Ok(Self { at: at.to_owned(), kind })
    }

    /// Whether the disk is a small file system of its own, which can be filled.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.kind != Kind::Directory
    }

    /// Fills all free space, and returns the number of bytes written.
    ///
    /// # Errors
    /// If a write fails for another reason than a full disk.
    pub fn fill(&self) -> Result<u64> {
        if !self.is_small() {
            return Ok(0);
        }
        let mut file = File::options().create(true).append(true).open(self.at.join(BALLAST))?;
        let mut taken = allocate(&file)?;
        // Write ever smaller pieces, until not a byte is left.
        for piece in [1 << 20, 1 << 14, 1 << 9, 1] {
            let piece = vec![0; piece];
            loop {
                match file.write(&piece) {
                    Ok(0) => break,
                    Ok(written) => taken += written as u64,
                    Err(error) if is_full(&error) => break,
                    Err(error) => return Err(error).context("fill a disk"),
                }
            }
        }
        Ok(taken)
    }

    /// Frees the space again.
    ///
    /// # Errors
    /// If the ballast file can't be deleted.
    pub fn empty(&self) -> Result<()> {
        match fs::remove_file(self.at.join(BALLAST)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("empty a disk"),
            _ => Ok(()),
        }
    }
}

/// Allocates all the space that the file system reports as free, in one call.
fn allocate(file: &File) -> Result<u64> {
    let stats = rustix::fs::fstatvfs(file)?;
    let free = stats.f_bavail * stats.f_frsize;
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, free.max(1)) {
        Ok(()) => Ok(free),
        // The server has used some of the space meanwhile, or the file system needs some space for
        // metadata.
        Err(Errno::NOSPC) => Ok(0),
        Err(error) => Err(error).context("fill a disk"),
    }
}

fn is_full(error: &std::io::Error) -> bool {
    let full = [Errno::NOSPC, Errno::DQUOT].map(Errno::raw_os_error);
    error.raw_os_error().is_some_and(|code| full.contains(&code))
}

/// Unmounts everything below a directory.
pub fn unmount_below(directory: &Path) {
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let places = mounts.lines().filter_map(|line| line.split_whitespace().nth(1));
    let mine: Vec<&str> = places.filter(|place| Path::new(place).starts_with(directory)).collect();
    for place in mine.into_iter().rev() {
        if run(&["umount", place], "").is_err()
            && let Err(error) = run(&["umount", "-l", place], "")
        {
            eprintln!("{error:#}");
        }
    }
}
