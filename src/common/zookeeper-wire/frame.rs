//! Frames, and the basic types inside them.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The longest body that a server accepts by default: ZooKeeper's `jute.maxbuffer`, plus space for
/// the path and the ACL. Replies can be longer.
pub const FRAME_BYTES_MAX: usize = 0xf_ffff + 1024;

/// The bytes aren't a message of the protocol. The text says why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "malformed ZooKeeper message: {}", self.0)
    }
}

impl std::error::Error for Malformed {}

impl Malformed {
    /// The frame is longer than the reader accepts.
    pub const TOO_LONG: Self = Self("it is too long");
}

const CUT: Malformed = Malformed("it ends too early");

/// Returns the body of the first frame, or `None` if that frame is incomplete. The frame is four
/// bytes longer than its body. Fails if the length is negative or above `bytes_max`.
pub fn peek_frame(received: &[u8], bytes_max: usize) -> Result<Option<&[u8]>, Malformed> {
    let Some((length, rest)) = received.split_first_chunk() else { return Ok(None) };
    let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| Malformed("its length is negative"))?;
    if length > bytes_max {
        return Err(Malformed::TOO_LONG);
    }
    Ok(rest.get(..length))
}

/// Like [`peek_frame`], but also removes the frame from `received`.
pub fn take_frame(received: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, Malformed> {
    let Some(length) = peek_frame(received, bytes_max)?.map(<[u8]>::len) else { return Ok(None) };
    received.advance(4);
    Ok(Some(received.split_to(length).freeze()))
}

/// Appends a frame to `out`, and calls `fill` to write the frame's body.
pub(crate) fn framed(out: &mut BytesMut, fill: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_i32(0);
    fill(out);
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// A value that is part of a message.
pub(crate) trait Field: Sized {
    fn write(&self, out: &mut BytesMut);
    fn read(input: &mut &[u8]) -> Result<Self, Malformed>;
}

pub(crate) fn read<T: Field>(input: &mut &[u8]) -> Result<T, Malformed> {
    T::read(input)
}

/// Appends fields in the given order.
macro_rules! put {
    ($out:expr, $($field:expr),+) => {{ $($field.write($out);)+ }};
}
pub(crate) use put;

impl Field for i32 {
    fn write(&self, out: &mut BytesMut) {
        out.put_i32(*self);
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        input.try_get_i32().map_err(|_| CUT)
    }
}

impl Field for i64 {
    fn write(&self, out: &mut BytesMut) {
        out.put_i64(*self);
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        input.try_get_i64().map_err(|_| CUT)
    }
}

impl Field for bool {
    fn write(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(*self));
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        input.try_get_u8().map(|byte| byte != 0).map_err(|_| CUT)
    }
}

/// An optional flag at the end of a message. Older peers omit it.
impl Field for Option<bool> {
    fn write(&self, out: &mut BytesMut) {
        if let Some(flag) = self {
            flag.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(bool::read(input).ok())
    }
}

/// Reads a length or a count. `None` stands for null.
fn read_length(input: &mut &[u8]) -> Result<Option<usize>, Malformed> {
    match i32::read(input)? {
        -1 => Ok(None),
        length => usize::try_from(length).map(Some).map_err(|_| Malformed("a length is negative")),
    }
}

fn read_slice<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Malformed> {
    read_length(input)?.map(|length| input.split_off(..length).ok_or(CUT)).transpose()
}

/// Reads a list, and keeps only its first `kept` items.
pub(crate) fn read_first<T: Field>(input: &mut &[u8], kept: usize) -> Result<Vec<T>, Malformed> {
    let mut items = Vec::new();
    for index in 0..read_length(input)?.unwrap_or(0) {
        let item = T::read(input)?;
        if index < kept {
            items.push(item);
        }
    }
    Ok(items)
}

pub(crate) fn write_slice(bytes: &[u8], out: &mut BytesMut) {
    out.put_i32(bytes.len() as i32);
    out.put_slice(bytes);
}

/// Decoding copies the bytes, so that a small value doesn't keep a large buffer alive.
impl Field for Option<Bytes> {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Some(bytes) => write_slice(bytes, out),
            None => out.put_i32(-1),
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(read_slice(input)?.map(Bytes::copy_from_slice))
    }
}

impl Field for Bytes {
    fn write(&self, out: &mut BytesMut) {
        write_slice(self, out);
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(read::<Option<Bytes>>(input)?.unwrap_or_default())
    }
}

/// Null reads as empty. As in Java, invalid UTF-8 becomes U+FFFD, which no path may contain.
impl Field for String {
    fn write(&self, out: &mut BytesMut) {
        write_slice(self.as_bytes(), out);
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(String::from_utf8_lossy(read_slice(input)?.unwrap_or_default()).into_owned())
    }
}

/// A null vector decodes as empty. Memory isn't reserved from the declared count, which the sender
/// could inflate.
impl<T: Field> Field for Vec<T> {
    fn write(&self, out: &mut BytesMut) {
        out.put_i32(self.len() as i32);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(input: &mut &[u8]) -> Result<Self, Malformed> {
        read_first(input, usize::MAX)
    }
}
