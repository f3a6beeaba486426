//! What the system does for a connection. The simulated world has `socket_simulated.rs` in this
//! place.

use std::{io, time::Duration};

use rustix::net::sockopt;

pub use tokio::net::TcpStream;

/// Has the system end a connection by itself whose other end is gone without a word: bytes that
/// aren't acknowledged for so long end it, and so does as much silence after questions whether
/// anybody is there.
///
/// # Errors
/// What the system says.
pub fn watch_over(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let silence_ms = u32::try_from(silence.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(stream, silence_ms)?;
    sockopt::set_tcp_keepidle(stream, silence / 2)?;
    sockopt::set_tcp_keepintvl(stream, silence / 4)?;
    sockopt::set_socket_keepalive(stream, true)?;
    Ok(())
}

/// Bounds the bytes on their way that the other side hasn't read: this system keeps so many.
///
/// # Errors
/// What the system says.
pub fn bound_unread(stream: &TcpStream, bytes: usize) -> io::Result<()> {
    sockopt::set_socket_send_buffer_size(stream, bytes)?;
    Ok(())
}
