//! Measures stalls of the disk itself. A loop writes and syncs one page, in a file next to the
//! servers' data.
//!
//! A shared disk sometimes stalls for 100 ms or more, and no server can acknowledge a write
//! meanwhile. This measurement separates such stalls from the cost of a failover.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::Path,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

/// The pause between two syncs, so that the measurement doesn't slow down the servers.
const REST: Duration = Duration::from_millis(2);
const PAGE: [u8; 4096] = [0x5a; 4096];
/// The shortest sync that is recorded. Shorter ones are normal.
const NOTED: Duration = Duration::from_millis(5);

/// Measures the disk's sync times until this value is dropped.
#[derive(Default)]
pub struct Disk {
    /// The start and end of each slow sync.
    slow: Arc<Mutex<Vec<(Instant, Instant)>>>,
    over: Arc<AtomicBool>,
}

impl Disk {
    /// Starts measuring, with an unnamed file in this directory.
    pub fn watch(directory: &Path) -> Result<Self> {
        let file = tempfile::tempfile_in(directory)?;
        file.write_all_at(&PAGE, 0)?;
        file.sync_all()?;
        let disk = Self::default();
        let (slow, over) = (disk.slow.clone(), disk.over.clone());
        thread::Builder::new().name("disk".to_owned()).spawn(move || {
            while !over.load(Ordering::Relaxed) {
                let begun = Instant::now();
                // If the disk fails, the servers report it.
                if sync(&file).is_err() {
                    return;
                }
                let ended = Instant::now();
                if ended - begun >= NOTED {
                    slow.lock().unwrap_or_else(PoisonError::into_inner).push((begun, ended));
                }
                thread::sleep(REST);
            }
        })?;
        Ok(disk)
    }

    /// The total time of slow syncs within this period.
    pub fn slow_within(&self, from: Instant, to: Instant) -> Duration {
        let slow = self.slow.lock().unwrap_or_else(PoisonError::into_inner);
        slow.iter().map(|(begun, ended)| (*ended).min(to).saturating_duration_since((*begun).max(from))).sum()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
    }
}

fn sync(file: &File) -> io::Result<()> {
    file.write_all_at(&PAGE, 0)?;
    file.sync_data()
}
