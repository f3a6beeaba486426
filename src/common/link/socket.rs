//! Socket options. The simulation has `socket_simulated.rs` instead.

use std::{io, time::Duration};

use rustix::net::sockopt;

pub use tokio::net::TcpStream;

/// Makes the kernel drop a connection whose peer has vanished. The kernel assumes so when data or
/// keepalive probes stay unacknowledged for about `silence`.
///
/// # Errors
/// The system's error.
pub fn watch_over(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let silence_ms = u32::try_from(silence.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(stream, silence_ms)?;
    sockopt::set_tcp_keepidle(stream, silence / 2)?;
    sockopt::set_tcp_keepintvl(stream, silence / 4)?;
    sockopt::set_socket_keepalive(stream, true)?;
    Ok(())
}

/// Sets the send buffer's size, which bounds the data that waits for a slow reader.
///
/// # Errors
/// The system's error.
pub fn bound_unread(stream: &TcpStream, bytes: usize) -> io::Result<()> {
    sockopt::set_socket_send_buffer_size(stream, bytes)?;
    Ok(())
}
