//! Sends single HTTP requests to a node, as `curl` would.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{raw::text, wait::within};

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub code: u16,
    /// The status line and the headers, in lower case.
    pub head: Vec<String>,
    /// The body.
    pub body: String,
}

/// Sends a request to `host:port`.
///
/// # Errors
/// If the port is closed.
///
/// # Panics
/// If there is no response, or it isn't HTTP.
pub async fn ask(address: &str, method: &str, path: &str) -> std::io::Result<Answer> {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    exchange(address, request.as_bytes()).await
}

/// Sends these bytes to `host:port`, and waits for the whole answer.
///
/// # Errors
/// If the port is closed, or the connection breaks.
///
/// # Panics
/// If there is no response, or it isn't HTTP.
pub async fn exchange(address: &str, request: &[u8]) -> std::io::Result<Answer> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request).await?;
    let mut bytes = Vec::new();
    within("the answer", stream.read_to_end(&mut bytes)).await?;
    let response = text(&bytes);
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no head in {response:?}"));
    let head: Vec<String> = head.lines().map(str::to_lowercase).collect();
    let code = head[0].split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok(Answer { code: code.unwrap_or_else(|| panic!("no status code in {response:?}")), head, body: body.to_owned() })
}
