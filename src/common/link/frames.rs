//! Framing: each protobuf message is prefixed with its length, as four big-endian bytes.

use std::{io, marker::PhantomData};

use bytes::{Buf, BufMut, BytesMut};
use prost::Message;
#[cfg(madsim)]
use ringfence_probes::plant;
use tokio_util::codec::{Decoder, Encoder};
use tonic::{Code, Status};

/// Messages that are ready at the same time are batched into one write, up to about this size.
pub(crate) const WRITE_BATCH_BYTES: usize = 8 << 10;
/// The initial size of a link's read and write buffers. It is small, so that the buffers of
/// thousands of links stay in the CPU's cache.
pub(crate) const BUFFER_BYTES: usize = 1 << 10;

/// Why a frame wasn't sent or received.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct FrameError(pub Status);

/// tonic's own conversion would make a broken connection look like the other side's refusal. For
/// example, it reports the abrupt end of a TLS connection as `OutOfRange`.
impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        let code = if error.kind() == io::ErrorKind::TimedOut { Code::DeadlineExceeded } else { Code::Unavailable };
        Self(Status::new(code, error.to_string()))
    }
}

impl From<FrameError> for Status {
    fn from(error: FrameError) -> Self {
        error.0
    }
}

/// Decides whether an encoded message may be decoded.
pub(crate) type Check = fn(&[u8]) -> Result<(), Status>;

/// The codec that encodes `Sent` messages and decodes `Incoming` ones.
pub struct Frames<Sent, Incoming> {
    bytes_max: usize,
    check: Check,
    messages: PhantomData<fn(Sent) -> Incoming>,
}

impl<Sent, Incoming> Frames<Sent, Incoming> {
    /// A codec for messages of at most `bytes_max`, in both directions.
    pub const fn new(bytes_max: usize) -> Self {
        Self::checked(bytes_max, |_| Ok(()))
    }

    /// Like [`Self::new`], for a codec that decodes only the messages that pass `check`.
    pub(crate) const fn checked(bytes_max: usize, check: Check) -> Self {
        Self { bytes_max, check, messages: PhantomData }
    }
}

impl<Sent: Message, Incoming> Encoder<Sent> for Frames<Sent, Incoming> {
    type Error = FrameError;

    fn encode(&mut self, message: Sent, bytes: &mut BytesMut) -> Result<(), FrameError> {
        let length = message.encoded_len();
        let stated = u32::try_from(length).ok().filter(|_| length <= self.bytes_max);
        let stated = stated
            .ok_or_else(|| FrameError(Status::out_of_range(format!("a message of {length} bytes is too long"))))?;
        bytes.reserve(size_of::<u32>() + length);
        bytes.put_u32(stated);
        message.encode(bytes).map_err(|error| FrameError(Status::internal(error.to_string())))
    }
}

impl<Sent, Incoming: Message + Default> Decoder for Frames<Sent, Incoming> {
    type Item = Incoming;
    type Error = FrameError;

    fn decode(&mut self, bytes: &mut BytesMut) -> Result<Option<Incoming>, FrameError> {
        let Some(stated) = bytes.first_chunk().copied().map(u32::from_be_bytes) else {
            bytes.reserve(BUFFER_BYTES);
            return Ok(None);
        };
        let length = usize::try_from(stated).unwrap_or(usize::MAX);
        if length > self.bytes_max {
            return Err(FrameError(Status::out_of_range(format!("a frame of {length} bytes is too long"))));
        }
        let whole = size_of::<u32>() + length;
        if bytes.len() < whole {
            bytes.reserve(whole - bytes.len());
            return Ok(None);
        }
        (self.check)(&bytes[size_of::<u32>()..whole]).map_err(FrameError)?;
        #[cfg(madsim)]
        plant!(FrameReadTwice if crate::mistakes::repeats(bytes, whole) => return parse(&bytes[..whole]));
        parse(bytes.split_to(whole).freeze())
    }
}

fn parse<M: Message + Default>(mut frame: impl Buf) -> Result<Option<M>, FrameError> {
    frame.advance(size_of::<u32>());
    M::decode(frame).map(Some).map_err(|error| FrameError(Status::invalid_argument(error.to_string())))
}
