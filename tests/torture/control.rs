//! Controls the library that is preloaded into each server (`tests/torture-shim`), to delay or fail
//! the server's syncs and to shift the server's wall clock.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result};

/// The environment variable that gives the library the control file's path.
pub const VARIABLE: &str = "TORTURE_CONTROL";
/// The library's file name. The library is in the same directory as this program.
const LIBRARY: &str = "libringfence_torture_shim.so";

/// The faults of one server's disk and clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The extra time of each sync, in microseconds.
    pub delay_us: i64,
    /// Whether syncs fail.
    pub fails: bool,
    /// The milliseconds by which the wall clock is ahead.
    pub ahead_ms: i64,
}

/// One server's control file.
#[derive(Debug)]
pub struct Control {
    file: PathBuf,
    /// The extra time of each sync even without a fault, in microseconds.
    lasting_delay_us: i64,
    wanted: Mutex<Wanted>,
}

/// Returns the library's path, if it was built.
#[must_use]
pub fn library() -> Option<PathBuf> {
    let own = std::env::current_exe().ok()?;
    let places = own.ancestors().skip(1).take(2).map(|directory: &Path| directory.join(LIBRARY));
    places.into_iter().find(|library| library.is_file())
}

/// The command prefix that runs a server with the library and this control file.
#[must_use]
pub fn preloading(library: &Path, file: &Path) -> Vec<String> {
    vec!["env".to_owned(), format!("LD_PRELOAD={}", library.display()), format!("{VARIABLE}={}", file.display())]
}

impl Control {
    /// Creates a control file without faults.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn make(file: PathBuf) -> Result<Self> {
        let control = Self { file, lasting_delay_us: 0, wanted: Mutex::default() };
        control.change(|_| {})?;
        Ok(control)
    }

    /// Delays all syncs, in addition to any fault.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn with_sync_delay(self, lasting_delay_us: i64) -> Result<Self> {
        let control = Self { lasting_delay_us, ..self };
        control.change(|_| {})?;
        Ok(control)
    }

    /// Changes the faults.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn change(&self, change: impl FnOnce(&mut Wanted)) -> Result<()> {
        let mut wanted = self.wanted.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut wanted);
        // Overwrite in place: the library keeps the file open, and reads all of it in one call.
        let mut bytes = Vec::new();
        for number in [self.lasting_delay_us + wanted.delay_us, i64::from(wanted.fails), wanted.ahead_ms] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        let write = || -> std::io::Result<()> {
            use std::os::unix::fs::FileExt;
            let file = fs::File::options().create(true).truncate(false).write(true).open(&self.file)?;
            file.write_all_at(&bytes, 0)
        };
        write().with_context(|| format!("write {}", self.file.display()))
    }
}
