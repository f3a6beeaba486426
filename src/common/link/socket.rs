//! Socket options. The simulation has `socket_simulated.rs` instead.

use std::{io, time::Duration};

use socket2::{SockRef, TcpKeepalive};

pub use tokio::net::TcpStream;

/// Makes the kernel drop a connection whose peer has vanished. The kernel assumes so when data or
/// keepalive probes stay unacknowledged for about `silence`. Outside Linux, data has the system's
/// own timeout.
///
/// # Errors
/// The system's error.
pub fn watch_over(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(silence))?;
    // The kernel counts whole seconds, and refuses 0.
    let part = |parts: u32| Duration::from_secs_f64((silence / parts).as_secs_f64().ceil().max(1.0));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(part(2)).with_interval(part(4)).with_retries(2))
}

/// Sets the send buffer's size, which bounds the data that waits for a slow reader.
///
/// # Errors
/// The system's error.
pub fn bound_unread(stream: &TcpStream, bytes: usize) -> io::Result<()> {
    SockRef::from(stream).set_send_buffer_size(bytes)
}
