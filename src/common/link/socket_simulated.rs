//! In the simulated world: connections that the world delays, stalls and breaks.

use std::{io, time::Duration};

pub use ringfence_probes::tcp::TcpStream;

/// Has the system end a connection by itself whose other end is gone without a word.
///
/// # Errors
/// None.
pub fn watch_over(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    stream.set_user_timeout(silence);
    Ok(())
}

/// Few bytes are on their way there at any time.
///
/// # Errors
/// None.
pub fn bound_unread(_stream: &TcpStream, _bytes: usize) -> io::Result<()> {
    Ok(())
}
