//! Ports that stay free while a node is down.
//!
//! While a node is down, the kernel could give an ephemeral port of that node to an outgoing
//! connection. So this module takes ports below the ephemeral range. A lock file reserves each one
//! against other processes that use this crate, for as long as the cluster lives.

use std::{
    fs::{self, File},
    net::TcpListener,
};

use crate::error::ClusterError;

/// The range lies below Linux's ephemeral ports, which begin at 32768, and above the well-known
/// ones.
const FIRST: u16 = 20_000;
const LAST: u16 = 31_999;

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
/// If there are not enough, or the directory for the locked files can't be used.
pub fn reserve(count: usize) -> Result<Vec<ReservedPort>, ClusterError> {
    let directory = std::env::temp_dir().join("ringfence-ports");
    fs::create_dir_all(&directory).map_err(|error| ClusterError::io("create", &directory, error))?;
    let mut reserved = Vec::with_capacity(count);
    // Each process starts its search at a different port, so that processes seldom compete for one.
    let span = LAST - FIRST + 1;
    let start = (std::process::id().wrapping_mul(97) % u32::from(span)) as u16;
    for step in 0..span {
        if reserved.len() == count {
            break;
        }
        let number = FIRST + (start + step) % span;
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
