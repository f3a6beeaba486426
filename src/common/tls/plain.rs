//! Answers plaintext HTTP/2 clients with a GOAWAY frame, which explains that the port requires TLS.

use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// The explanation in the GOAWAY frame.
pub const TLS_ALONE: &str = "this port takes connections with TLS alone";

/// The first byte of HTTP/2's client preface, `PRI * HTTP/2.0`. No TLS handshake starts with it.
const BEGINNING: u8 = b'P';
/// An empty SETTINGS frame, which an HTTP/2 server must send first.
const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
/// The type of the frame that ends a connection.
const GOAWAY: u8 = 7;
/// The GOAWAY error code for a connection that isn't secure enough.
const INADEQUATE_SECURITY: [u8; 4] = [0, 0, 0, 0xc];

/// Peeks at the first byte, and returns whether it begins plaintext HTTP/2. Cancel safe.
pub(crate) async fn speaks_http(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? > 0 && first == [BEGINNING])
}

/// Sends the refusal, and waits for the client to close. Closing with unread input would reset the
/// connection, and the client could lose the answer. The caller must limit the wait.
pub(crate) async fn refuse(mut stream: TcpStream) {
    let mut answer = SETTINGS.to_vec();
    let length = u8::try_from(8 + TLS_ALONE.len()).unwrap_or(u8::MAX);
    answer.extend([0, 0, length, GOAWAY, 0, 0, 0, 0, 0]);
    // The last stream id is 0, since no stream was served.
    answer.extend([0; 4]);
    answer.extend(INADEQUATE_SECURITY);
    answer.extend(TLS_ALONE.as_bytes());
    if stream.write_all(&answer).await.is_err() || stream.shutdown().await.is_err() {
        return;
    }
    let mut unread = [0; 1024];
    while stream.read(&mut unread).await.is_ok_and(|count| count > 0) {}
}
