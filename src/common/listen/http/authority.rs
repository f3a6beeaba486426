//! Requests over HTTP/2 whose `:authority` can't be read: they count as requests without one.
//!
//! Clients send there what they were configured with: several addresses, a URL, the path of a
//! socket, `#initially=[http://10.0.0.1:2379]` (etcd's Go client 3.5.0). Go's and Java's servers
//! don't mind. `h2` resets such a stream before anybody sees the request, and has no option for it.
//! So [`Readable`] replaces the value by [`NONE`] in the bytes that `h2` is about to read.
//!
//! The decoder of `h2` must keep the same table of fields as the client's encoder: later requests
//! name fields by their number there. So a field is never added or left out, and its value only
//! gets shorter. The decoder then forgets a field later than the encoder does, which is harmless.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use http::{
    Request, Uri,
    uri::{Authority, Parts},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Stands for an authority that can't be read. No host has this name.
const NONE: &str = "-";

/// The client sends so much before its first frame.
const PREFACE_BYTES: usize = 24;
/// Before each frame stand its length, type, flags and stream.
const FRAME_HEAD_BYTES: usize = 9;
/// `h2` takes no longer ones.
const FRAME_BYTES_MAX: usize = 16 << 10;

/// The type of the frame that begins a request, and its flags.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const HAS_PRIORITY: u8 = 0x20;

/// The number of `:authority` without a value in HPACK's table of usual fields.
const AUTHORITY: usize = 1;
/// The same name as text, and with Huffman's code.
const AUTHORITY_NAMES: [&[u8]; 2] = [b":authority", b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];

/// Takes the authority from a request that has none in truth.
pub fn without_none<B>(mut request: Request<B>) -> Request<B> {
    if request.uri().authority().is_some_and(|authority| authority == NONE) {
        let mut parts = Parts::default();
        parts.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
    }
    request
}

/// A connection with HTTP/2, as `h2` can read it. Bytes stay in the caller's memory, unless a frame
/// comes in parts or must be changed.
pub struct Readable<C> {
    connection: C,
    /// Bytes that pass before the next frame begins.
    pass: usize,
    /// The beginning of a frame that isn't there yet as far as it must be seen.
    held: BytesMut,
    /// Bytes that wait to be read.
    ready: BytesMut,
}

impl<C> Readable<C> {
    /// From the first byte on.
    pub fn new(connection: C) -> Self {
        Self { connection, pass: PREFACE_BYTES, held: BytesMut::new(), ready: BytesMut::new() }
    }

    /// How many of these bytes can be read as they are. A frame that can't, or that must be seen
    /// further, begins behind them.
    fn passes(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        loop {
            let passes = self.pass.min(bytes.len() - at);
            self.pass -= passes;
            at += passes;
            match look(&bytes[at..]) {
                Frame::Fine(length) => self.pass = length,
                Frame::Begun | Frame::Unreadable(..) => return at,
            }
        }
    }

    /// Makes ready what can be read of the bytes that are held.
    fn release(&mut self) {
        loop {
            let mut held = std::mem::take(&mut self.held);
            let passes = self.passes(&held);
            self.ready.extend_from_slice(&held.split_to(passes));
            if let Frame::Unreadable(length, value) = look(&held) {
                self.ready.extend_from_slice(&replaced(&held[..length], value));
                held.advance(length);
                self.held = held;
            } else {
                self.held = held;
                return;
            }
        }
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Readable<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if !self.ready.is_empty() {
                let length = self.ready.len().min(buffer.remaining());
                buffer.put_slice(&self.ready.split_to(length));
                return Poll::Ready(Ok(()));
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
            let read = &buffer.filled()[before..];
            let passes = if self.held.is_empty() { self.passes(read) } else { 0 };
            if passes == read.len() {
                return Poll::Ready(Ok(()));
            }
            self.held.extend_from_slice(&read[passes..]);
            buffer.set_filled(before + passes);
            self.release();
            if passes > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Readable<C> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}

/// What a frame needs, by its first bytes.
enum Frame {
    /// More must be there to know.
    Begun,
    /// It passes, with so many bytes.
    Fine(usize),
    /// So many bytes, of which these say an authority that can't be read.
    Unreadable(usize, Value),
}

/// Where a frame has the value of `:authority`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Value {
    start: usize,
    end: usize,
    /// The field is one byte, which means the name and an empty value.
    with_name: bool,
}

fn look(bytes: &[u8]) -> Frame {
    let Some(&[high, middle, low, kind, flags, ..]) = bytes.first_chunk::<FRAME_HEAD_BYTES>() else {
        return Frame::Begun;
    };
    let length = FRAME_HEAD_BYTES + u32::from_be_bytes([0, high, middle, low]) as usize;
    if kind != HEADERS || length > FRAME_HEAD_BYTES + FRAME_BYTES_MAX {
        return Frame::Fine(length);
    }
    let Some(frame) = bytes.get(..length) else { return Frame::Begun };
    let is_set = |flag| usize::from(flags & flag != 0);
    let fields = FRAME_HEAD_BYTES + is_set(PADDED) + 5 * is_set(HAS_PRIORITY);
    let padding = if is_set(PADDED) == 1 { frame.get(FRAME_HEAD_BYTES).map_or(0, |pad| usize::from(*pad)) } else { 0 };
    let mut fields = Fields { bytes: frame.get(..length.saturating_sub(padding)).unwrap_or_default(), at: fields };
    match fields.unreadable_authority() {
        Some(value) => Frame::Unreadable(length, value),
        None => Frame::Fine(length),
    }
}

/// The same frame with [`NONE`] for this value.
fn replaced(frame: &[u8], value: Value) -> Vec<u8> {
    let name: &[u8] = if value.with_name { &[AUTHORITY as u8] } else { &[] };
    let none = [name, &[NONE.len() as u8], NONE.as_bytes()].concat();
    let mut frame = [&frame[..value.start], &none, &frame[value.end..]].concat();
    let length = u32::try_from(frame.len() - FRAME_HEAD_BYTES).unwrap_or(u32::MAX).to_be_bytes();
    frame[..3].copy_from_slice(&length[1..]);
    frame
}

/// Fields as HPACK writes them (RFC 7541), without the table that later requests refer to.
struct Fields<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    /// The value of the first `:authority` that stands here in full, unless it can be read.
    fn unreadable_authority(&mut self) -> Option<Value> {
        loop {
            let start = self.at;
            let first = *self.bytes.get(start)?;
            let name = match first {
                0x80.. => match self.number(7)? {
                    AUTHORITY => return Some(Value { start, end: self.at, with_name: true }),
                    _ => continue,
                },
                0x40.. => self.number(6)?,
                // How large the table may be from now on.
                0x20.. => {
                    self.number(5)?;
                    continue;
                }
                _ => self.number(4)?,
            };
            let is_authority = match name {
                0 => AUTHORITY_NAMES.contains(&self.text()?.1),
                name => name == AUTHORITY,
            };
            let start = self.at;
            let (is_coded, value) = self.text()?;
            if is_authority {
                let decoded = if is_coded { decode(value) } else { Some(value.to_vec()) };
                let is_readable = decoded.is_some_and(|value| Authority::try_from(value.as_slice()).is_ok());
                return (!is_readable).then_some(Value { start, end: self.at, with_name: false });
            }
        }
    }

    /// A number that begins in the last bits of the next byte.
    fn number(&mut self, bits: u32) -> Option<usize> {
        let most = (1 << bits) - 1;
        let mut number = usize::from(*self.bytes.get(self.at)?) & most;
        self.at += 1;
        if number < most {
            return Some(number);
        }
        // More than four bytes mean nothing here.
        for shift in [0, 7, 14, 21] {
            let byte = usize::from(*self.bytes.get(self.at)?);
            self.at += 1;
            number += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    /// A text, and whether it has Huffman's code.
    fn text(&mut self) -> Option<(bool, &[u8])> {
        let is_coded = self.bytes.get(self.at)? & 0x80 != 0;
        let length = self.number(7)?;
        let text = self.bytes.get(self.at..self.at + length)?;
        self.at += length;
        Some((is_coded, text))
    }
}

/// Characters by the bits of their code, which counts up through each row and on into the next.
const CODE: [&[u8]; 16] = [
    b"",
    b"",
    b"",
    b"",
    b"",
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
    b"^}",
    b"<`{",
];

/// Reads Huffman's code; `None` if there is more than ASCII, which no authority has.
fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let mut bits = coded.iter().flat_map(|byte| (0..8).rev().map(move |at| usize::from(byte >> at & 1)));
    let mut text = Vec::with_capacity(coded.len() * 8 / 5);
    'characters: loop {
        let (mut code, mut first) = (0, 0);
        for characters in &CODE[1..] {
            // What is left fills the last byte.
            let Some(bit) = bits.next() else { return Some(text) };
            (code, first) = (code << 1 | bit, first << 1);
            if let Some(character) = characters.get(code - first) {
                text.push(*character);
                continue 'characters;
            }
            first += characters.len();
        }
        return None;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const PREFACE: [u8; PREFACE_BYTES] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// What `h2` would read of these bytes, if they came in parts of so many.
    async fn read(sent: &[u8], part: usize) -> Vec<u8> {
        let (mut client, server) = duplex(part);
        let (mut server, mut read) = (Readable::new(server), Vec::new());
        let send = async {
            client.write_all(sent).await.unwrap();
            drop(client);
        };
        tokio::join!(send, async { server.read_to_end(&mut read).await.unwrap() });
        read
    }

    /// A request's fields before and after.
    async fn check(fields: &[u8], expected: &[u8]) {
        let all = |fields: &[u8]| {
            let padded = [&[2, 0, 0, 0, 0, 9], fields, &[0, 0]].concat();
            let frames =
                [frame(4, 0, b""), frame(HEADERS, 4, fields), frame(0, 1, b"data"), frame(HEADERS, 0x2c, &padded)];
            [&PREFACE[..], &frames.concat(), &frame(0, 1, &[7; 100])].concat()
        };
        for part in [1, 7, 40, 1000] {
            assert_eq!(read(&all(fields), part).await, all(expected), "{part}: {}", fields.escape_ascii());
        }
    }

    #[tokio::test]
    async fn only_an_authority_that_cannot_be_read_is_replaced() {
        let initially = b"\x41\x9b\xff\xa3\x54\x64\x98\x74\x51\xea\x0f\xfd\xce\x94\xd7\x71\x86\x02\x27\x57\x02\xe0\x5c\x37\x04\xcb\xaf\xff\xf3";
        for (authority, expected) in [
            (&b"\x41\x0e127.0.0.1:7601"[..], &b"\x41\x0e127.0.0.1:7601"[..]),
            (b"\x41\x8a\x08\x9d\x5c\x0b\x81\x70\xdc\x13\x2e\xbf", b"\x41\x8a\x08\x9d\x5c\x0b\x81\x70\xdc\x13\x2e\xbf"),
            // By its number in the table, and none at all.
            (b"\xbe", b"\xbe"),
            (b"", b""),
            // `#initially=[http://127.0.0.1:2379]`, with Huffman's code.
            (initially, b"\x41\x01-"),
            (b"\x41\x0ahttp://a:1", b"\x41\x01-"),
            (b"\x41\x02\xc3\x9f", b"\x41\x01-"),
            (b"\x40\x0a:authority\x07a:1,b:2", b"\x40\x0a:authority\x01-"),
            (b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x04/run", b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01-"),
            // Empty.
            (b"\x81", b"\x01\x01-"),
            (b"\x00\x0a:authority\x00", b"\x00\x0a:authority\x01-"),
        ] {
            // Behind a new size of the table, and between other fields.
            let between = |authority| [&b"\x3f\xe1\x1f\x83\x44\x02/a"[..], authority, b"\x40\x01a\x02/b"].concat();
            check(&between(authority), &between(expected)).await;
        }
    }

    #[test]
    fn a_replaced_authority_is_none() {
        let none = Request::builder().uri(format!("http://{NONE}/v1/kv?limit=1")).body(()).unwrap();
        assert_eq!(without_none(none).uri(), "/v1/kv?limit=1");
        let some = Request::builder().uri("http://node1:7601/v1/kv").body(()).unwrap();
        assert_eq!(without_none(some).uri().host(), Some("node1"));
    }
}
