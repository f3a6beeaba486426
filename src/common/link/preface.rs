//! The preface that both sides of a link send first: a magic name, a version, and the link's kind.
//! Its first byte differs from HTTP's, so links and HTTP can share a port.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{Kind, TcpStream, Wire};

/// The length of a preface.
pub const BYTES: usize = 8;

/// The first byte of every preface.
const BEGINNING: u8 = b'R';

const ALL: [Kind; 6] =
    [Kind::Log, Kind::Asks, Kind::Calls, Kind::Watches, Kind::CallsWithToken, Kind::WatchesWithToken];

/// The longest token. It equals the limit of a gRPC call's headers.
pub const TOKEN_BYTES_MAX: usize = 16 << 10;

impl Kind {
    /// The preface for this kind of link.
    pub fn preface(self) -> [u8; BYTES] {
        match self {
            Self::Log => *b"RFLINK\x01L",
            Self::Asks => *b"RFLINK\x01A",
            // This preface has version 2, so that older members decline the link. If an older
            // member accepted the link, the member would close it at the first call of an unknown
            // kind.
            Self::Calls => *b"RFLINK\x02C",
            Self::Watches => *b"RFLINK\x01W",
            // A member that can't read tokens declines these, and so never takes the client for the
            // anonymous user.
            Self::CallsWithToken => *b"RFLINK\x03C",
            Self::WatchesWithToken => *b"RFLINK\x03W",
        }
    }
}

/// Waits for a connection's first byte without consuming it, and returns whether that byte is the
/// start of a link's preface. Cancel safe.
///
/// # Errors
/// The system's error.
pub async fn begins(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? > 0 && first == [BEGINNING])
}

/// Asks for a link on an open connection. Returns `None` if the peer speaks another protocol.
///
/// # Errors
/// The system's error, or an end of the stream before the peer's preface.
pub async fn ask<W: Wire>(mut wire: W, kind: Kind) -> io::Result<Option<W>> {
    let wanted = kind.preface();
    wire.write_all(&wanted).await?;
    wire.flush().await?;
    let (mut answer, mut heard) = ([0; BYTES], 0);
    while heard < answer.len() {
        let (_, rest) = answer.split_at_mut(heard);
        heard += match wire.read(rest).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => read,
        };
        // Compare the bytes received so far, without waiting for a whole preface: a peer with
        // another protocol may send fewer bytes.
        if !answer.iter().zip(&wanted).take(heard).all(|(heard, wanted)| heard == wanted) {
            return Ok(None);
        }
    }
    Ok(Some(wire))
}

/// Accepts a link of one of these kinds on an incoming connection. For any other preface, sends
/// nothing and returns `None`.
///
/// # Errors
/// The system's error, or an end of the stream before the peer's preface.
pub async fn agree<W: Wire>(wire: &mut W, kinds: &[Kind]) -> io::Result<Option<Kind>> {
    let mut preface = [0; BYTES];
    wire.read_exact(&mut preface).await?;
    let known = ALL.into_iter().find(|kind| kind.preface() == preface);
    let Some(kind) = known.filter(|kind| kinds.contains(kind)) else { return Ok(None) };
    wire.write_all(&preface).await?;
    wire.flush().await?;
    Ok(Some(kind))
}

/// Sends a token after its length, as two big-endian bytes. Call it only after the peer has agreed
/// to the link, because an HTTP proxy may log bytes that it doesn't understand.
///
/// # Errors
/// The system's error, or a token that is too long.
pub async fn send_token<W: Wire>(wire: &mut W, token: &[u8]) -> io::Result<()> {
    let length = u16::try_from(token.len()).map_err(io::Error::other)?;
    wire.write_all(&[&length.to_be_bytes()[..], token].concat()).await?;
    wire.flush().await
}

/// Reads the token of [`send_token`].
///
/// # Errors
/// The system's error, or a token that is too long or not UTF-8.
pub async fn read_token<W: Wire>(wire: &mut W) -> io::Result<String> {
    let length = usize::from(wire.read_u16().await?);
    if length > TOKEN_BYTES_MAX {
        return Err(io::Error::other(format!("a token of {length} bytes is too long")));
    }
    let mut token = vec![0; length];
    wire.read_exact(&mut token).await?;
    String::from_utf8(token).map_err(|_| io::Error::other("the token isn't UTF-8"))
}
