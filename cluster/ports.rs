//! Reserves ports, so that a stopped node finds its ports still free when it restarts.
//!
//! The kernel may give any unbound port in the ephemeral range to an outgoing connection, so this
//! module picks ports below that range. A lock file for each port keeps other processes that use
//! this crate from picking the same port until the cluster is dropped.

use std::{
    fs::{self, File},
    net::TcpListener,
    sync::atomic::{AtomicU32, Ordering},
};

use crate::error::ClusterError;

/// Ports are picked from `FIRST` to `LAST`: above the well-known ports, and below Linux's ephemeral
/// ports, which begin at 32768.
const FIRST: u16 = 20_000;
const LAST: u16 = 31_999;

/// How many ports this process has tried. Each search goes on from there, because a dropped client
/// keeps sending its cleanups to its former ports, where they would reach the next cluster.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// A port that no other user of this crate takes until this value is dropped.
#[derive(Debug)]
pub struct ReservedPort {
    number: u16,
    _lock: File,
}

impl ReservedPort {
    /// The port's number.
    pub fn number(&self) -> u16 {
        self.number
    }
}

/// Reserves this many free ports of the loopback address.
///
/// # Errors
/// If there are not enough free ports, or the directory for the lock files can't be used.
pub fn reserve(count: usize) -> Result<Vec<ReservedPort>, ClusterError> {
    let directory = std::env::temp_dir().join("ringfence-ports");
    fs::create_dir_all(&directory).map_err(|error| ClusterError::io("create", &directory, error))?;
    let mut reserved = Vec::with_capacity(count);
    // Each process starts its search at a different port, so that processes seldom compete for the
    // same port.
    let span = u32::from(LAST - FIRST + 1);
    let start = std::process::id().wrapping_mul(97);
    for _ in 0..span {
        if reserved.len() == count {
            break;
        }
        let number = FIRST + (start.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed)) % span) as u16;
        let path = directory.join(number.to_string());
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(|error| ClusterError::io("open", &path, error))?;
        if lock.try_lock().is_ok() && is_free(number) {
            reserved.push(ReservedPort { number, _lock: lock });
        }
    }
    if reserved.len() < count {
        return Err(ClusterError::NoPorts { first: FIRST, last: LAST });
    }
    Ok(reserved)
}

/// Reserves one free port.
///
/// # Errors
/// The errors of [`reserve`].
pub fn reserve_one() -> Result<ReservedPort, ClusterError> {
    reserve(1)?.pop().ok_or(ClusterError::NoPorts { first: FIRST, last: LAST })
}

/// Whether this port of the loopback address can be bound.
pub fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_port_is_not_the_next_one_reserved() {
        let released = reserve_one().unwrap().number();
        assert_ne!(reserve_one().unwrap().number(), released);
    }
}
