//! Simulated connections, which the simulation delays, stalls and breaks.

use std::{io, time::Duration};

pub use ringfence_probes::tcp::TcpStream;

/// Drops a connection whose peer has vanished for `silence`.
///
/// # Errors
/// Never fails.
pub fn watch_over(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    stream.set_user_timeout(silence);
    Ok(())
}

/// Does nothing, because a simulated connection buffers little.
///
/// # Errors
/// Never fails.
pub fn bound_unread(_stream: &TcpStream, _bytes: usize) -> io::Result<()> {
    Ok(())
}
