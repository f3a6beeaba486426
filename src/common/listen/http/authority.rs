//! Treats an HTTP/2 request with an unparsable `:authority` as if it had no `:authority`.
//!
//! Clients copy their configured target into `:authority`. That may be several addresses, a URL, a
//! socket's path, or `#initially=[http://10.0.0.1:2379]` (etcd's Go client 3.5.0). Go's and Java's
//! servers accept such values. `h2` resets the stream before we see the request, and has no option
//! to be lenient. So [`Readable`] replaces the value with [`NONE`] in the bytes that `h2` is about
//! to read.
//!
//! The HPACK table in `h2` must stay in step with the client's table, because later requests refer
//! to fields by their index. So we never add or remove a field. We only shorten the field's value.
//! As a result, `h2` may evict fields from its table later than the client does, which is harmless.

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

/// The placeholder that replaces an unparsable authority. No real host has this name.
const NONE: &str = "-";

/// The length of the client's preface, before its first frame.
const PREFACE_BYTES: usize = 24;
/// The size of a frame's header: length, type, flags and stream.
const FRAME_HEAD_BYTES: usize = 9;
/// The largest frame that `h2` accepts.
const FRAME_BYTES_MAX: usize = 16 << 10;

/// The type of the frame that begins a request, followed by that frame's flags.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const HAS_PRIORITY: u8 = 0x20;

/// The index of `:authority`, with an empty value, in HPACK's static table.
const AUTHORITY: usize = 1;
/// The name `:authority` as a literal string, plain and Huffman-coded.
const AUTHORITY_NAMES: [&[u8]; 2] = [b":authority", b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];

/// Removes the placeholder authority from a request.
pub fn without_none<B>(mut request: Request<B>) -> Request<B> {
    if request.uri().authority().is_some_and(|authority| authority == NONE) {
        let mut parts = Parts::default();
        parts.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
    }
    request
}

/// Wraps an HTTP/2 connection, so that `h2` can parse every authority. The wrapper copies bytes
/// only if a frame arrives in parts or must be changed.
pub struct Readable<C> {
    connection: C,
    /// The number of bytes to pass through unchanged before the next frame starts.
    pass: usize,
    /// The start of a frame, held back until enough of it has arrived to inspect it.
    held: BytesMut,
    /// Inspected bytes that `h2` hasn't read yet.
    ready: BytesMut,
}

impl<C> Readable<C> {
    /// Wraps a connection from which nothing has been read yet.
    pub fn new(connection: C) -> Self {
        Self { connection, pass: PREFACE_BYTES, held: BytesMut::new(), ready: BytesMut::new() }
    }

    /// Returns how many of these bytes can be passed on unchanged. The count stops before the first
    /// frame that is incomplete or must be rewritten.
    fn passes(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        loop {
            let passes = self.pass.min(bytes.len() - at);
            self.pass -= passes;
            at += passes;
            match parse_frame(&bytes[at..]) {
                Frame::Fine(length) => self.pass = length,
                Frame::Begun | Frame::Unreadable(..) => return at,
            }
        }
    }

    /// Moves as many bytes as possible from `held` to `ready`.
    fn release(&mut self) {
        loop {
            let mut held = std::mem::take(&mut self.held);
            let passes = self.passes(&held);
            self.ready.extend_from_slice(&held.split_to(passes));
            if let Frame::Unreadable(length, value) = parse_frame(&held) {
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

/// The result of inspecting a frame's first bytes.
enum Frame {
    /// More bytes are needed.
    Begun,
    /// The frame, of this length, passes unchanged.
    Fine(usize),
    /// The frame, of this length, has an unparsable authority at this position.
    Unreadable(usize, Value),
}

/// The position of the value of `:authority` in a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Value {
    start: usize,
    end: usize,
    /// Whether the field is just an index into HPACK's static table, where it stands for
    /// `:authority` with an empty value. The replacement must then encode the field's name as well
    /// as its value.
    with_name: bool,
}

fn parse_frame(bytes: &[u8]) -> Frame {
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

/// Returns a copy of the frame in which the authority's value is [`NONE`].
fn replaced(frame: &[u8], value: Value) -> Vec<u8> {
    let name: &[u8] = if value.with_name { &[AUTHORITY as u8] } else { &[] };
    let none = [name, &[NONE.len() as u8], NONE.as_bytes()].concat();
    let mut frame = [&frame[..value.start], &none, &frame[value.end..]].concat();
    let length = u32::try_from(frame.len() - FRAME_HEAD_BYTES).unwrap_or(u32::MAX).to_be_bytes();
    frame[..3].copy_from_slice(&length[1..]);
    frame
}

/// Scans HPACK fields (RFC 7541), without keeping the dynamic table.
struct Fields<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    /// Finds the first literal `:authority`, and returns its position if it is unparsable.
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
                // An update of the dynamic table's size.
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

    /// Reads an HPACK integer that begins in the last `bits` of the next byte.
    fn number(&mut self, bits: u32) -> Option<usize> {
        let most = (1 << bits) - 1;
        let mut number = usize::from(*self.bytes.get(self.at)?) & most;
        self.at += 1;
        if number < most {
            return Some(number);
        }
        // No valid length needs more than four further bytes.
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

    /// Reads a string, and whether it is Huffman-coded.
    fn text(&mut self) -> Option<(bool, &[u8])> {
        let is_coded = self.bytes.get(self.at)? & 0x80 != 0;
        let length = self.number(7)?;
        let text = self.bytes.get(self.at..self.at + length)?;
        self.at += length;
        Some((is_coded, text))
    }
}

/// HPACK's canonical Huffman code: for each code length, the characters with a code of that length,
/// sorted by code.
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

/// Decodes a Huffman-coded string. Returns `None` if the string has a character that `CODE` omits,
/// since no valid authority contains such a character.
fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let mut bits = coded.iter().flat_map(|byte| (0..8).rev().map(move |at| usize::from(byte >> at & 1)));
    let mut text = Vec::with_capacity(coded.len() * 8 / 5);
    'characters: loop {
        let (mut code, mut first) = (0, 0);
        for characters in &CODE[1..] {
            // The remaining bits are padding.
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

    /// Returns what `h2` would read if these bytes arrived `part` at a time.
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

    /// Checks that a request's `fields` become `expected`.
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
            // These stay unchanged: an index into the dynamic table, and no authority at all.
            (b"\xbe", b"\xbe"),
            (b"", b""),
            // `#initially=[http://127.0.0.1:2379]`, with Huffman's code.
            (initially, b"\x41\x01-"),
            (b"\x41\x0ahttp://a:1", b"\x41\x01-"),
            (b"\x41\x02\xc3\x9f", b"\x41\x01-"),
            (b"\x40\x0a:authority\x07a:1,b:2", b"\x40\x0a:authority\x01-"),
            (b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x04/run", b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01-"),
            // An empty authority is replaced too.
            (b"\x81", b"\x01\x01-"),
            (b"\x00\x0a:authority\x00", b"\x00\x0a:authority\x01-"),
        ] {
            // Put the authority after an update of the table's size, and between other fields.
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
