//! A client connection that waits for the server's first bytes, which show that the server accepts
//! the client.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

/// How long to wait for the server's first bytes, beyond a round trip. Ringfence sends them at
/// once, as HTTP/2 allows. If a server waits for the client instead, the client uses the connection
/// without knowing whether the server accepted its certificate.
const GREETING_WAIT: Duration = Duration::from_millis(300);

/// A TLS stream, with the first bytes that the server sent.
pub type Greeted = BufReader<TlsStream<TcpStream>>;

/// Waits for the server's first bytes.
///
/// # Errors
/// The server closed the connection, or sent an alert because it doesn't accept the client's
/// certificate.
pub(crate) async fn by_server(stream: TlsStream<TcpStream>, round_trip: Duration) -> io::Result<Greeted> {
    // The buffer is small, so that later reads bypass it.
    let mut stream = BufReader::with_capacity(256, stream);
    if let Ok(first) = tokio::time::timeout(GREETING_WAIT + round_trip, stream.fill_buf()).await
        && first?.is_empty()
    {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed after the handshake"));
    }
    Ok(stream)
}
