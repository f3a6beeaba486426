//! Prepares each message of a gRPC request for its decoder: assembles it, decompresses it, and has
//! its protocol [check its width](crate::width). So no handler sees gzip, or an unchecked message.

use std::{io::Read, sync::Arc};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::Uri;
use parking_lot::Mutex;
use tonic::Status;

use crate::{
    budget::{Budget, Buffer, Charge, overloaded},
    limits::{MESSAGE_BYTES_MAX, PIECE_BYTES, STREAMED_UNCOUNTED_BYTES},
};

/// The size of a message's prefix: a byte for compression, and the length.
pub const PREFIX_BYTES: usize = 5;

/// Decides whether a message may be decoded. It gets the call's path, and the message.
pub type Check = fn(&str, &[u8]) -> Result<(), Status>;

/// How to unpack the messages of one call.
#[derive(Clone)]
pub struct Unpacker {
    check: Check,
    /// For a call with gzip, its largest message. A few KiB on the wire can become 4 MiB, which the
    /// call may keep until it ends. So they count until the last clone is dropped.
    inflated: Option<Arc<Mutex<Charge>>>,
}

impl Unpacker {
    pub fn new(check: Check, has_gzip: bool, budget: &Budget) -> Self {
        Self { check, inflated: has_gzip.then(|| Arc::new(Mutex::new(Charge::new(budget.clone())))) }
    }

    /// Takes a whole message with its prefix, and returns it decompressed and checked.
    pub fn unpack(&self, uri: &Uri, mut framed: Bytes) -> Result<Bytes, Status> {
        if let (Some(charge), Some(([1, ..], compressed))) =
            (&self.inflated, framed.split_first_chunk::<PREFIX_BYTES>())
        {
            framed = inflate(compressed)?;
            if !charge.lock().raise_to(framed.len().saturating_sub(PIECE_BYTES)) {
                return Err(overloaded());
            }
        }
        // The decoders refuse a message with any other first byte.
        if let Some(([0, ..], message)) = framed.split_first_chunk::<PREFIX_BYTES>() {
            (self.check)(uri.path(), message)?;
        }
        Ok(framed)
    }
}

/// Splits the pieces of a stream into unpacked messages.
pub struct Splitter {
    unpacker: Unpacker,
    uri: Uri,
    /// The unread part of the newest piece.
    piece: Bytes,
    /// The beginning of a message that spans several pieces.
    begun: Buffer,
}

impl Splitter {
    pub fn new(unpacker: Unpacker, uri: Uri, budget: Budget) -> Self {
        Self { unpacker, uri, piece: Bytes::new(), begun: Buffer::new(budget) }
    }

    /// Takes the next piece. Call it only after [`Self::message`] has returned `None`.
    pub fn push(&mut self, piece: Bytes) {
        self.piece = piece;
    }

    pub fn is_inside_a_message(&self) -> bool {
        !self.begun.is_empty()
    }

    /// Returns the next message with its prefix, or `None` if it needs another piece.
    pub fn message(&mut self) -> Result<Option<Bytes>, Status> {
        if self.begun.is_empty()
            && let Some(whole) = length(&self.piece)?.filter(|whole| *whole <= self.piece.len())
        {
            return self.unpacker.unpack(&self.uri, self.piece.split_to(whole)).map(Some);
        }
        while !self.piece.is_empty() {
            let whole = length(&self.begun)?.unwrap_or(PREFIX_BYTES);
            let wanted = self.piece.split_to(self.piece.len().min(whole - self.begun.len()));
            if whole <= PREFIX_BYTES + STREAMED_UNCOUNTED_BYTES {
                self.begun.add_beyond_budget(&wanted);
            } else if !self.begun.add(&wanted, whole) {
                return Err(overloaded());
            }
            if length(&self.begun)? == Some(self.begun.len()) {
                return self.unpacker.unpack(&self.uri, self.begun.take()).map(Some);
            }
        }
        // An empty slice would keep its whole piece in memory.
        self.piece = Bytes::new();
        Ok(None)
    }
}

/// Returns a message's length with its prefix, once the prefix has arrived.
pub fn length(begun: &[u8]) -> Result<Option<usize>, Status> {
    let Some(&[_, ref length @ ..]) = begun.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    match u32::from_be_bytes(*length) as usize {
        length @ ..=MESSAGE_BYTES_MAX => Ok(Some(PREFIX_BYTES + length)),
        // The protocol crates recognise an oversized message by this code.
        length => {
            Err(Status::out_of_range(format!("a message of {length} bytes is too long; {MESSAGE_BYTES_MAX} at most")))
        }
    }
}

/// Decompresses a message, and returns it with a prefix.
fn inflate(compressed: &[u8]) -> Result<Bytes, Status> {
    let mut plain = vec![0; PREFIX_BYTES];
    let read = MultiGzDecoder::new(compressed).take(MESSAGE_BYTES_MAX as u64 + 1).read_to_end(&mut plain);
    let length = read.map_err(|error| Status::internal(format!("a message isn't valid gzip: {error}")))?;
    if length > MESSAGE_BYTES_MAX {
        // The protocol crates recognise an oversized message by this code.
        return Err(Status::out_of_range(format!("a message has over {MESSAGE_BYTES_MAX} bytes when decompressed")));
    }
    plain[1..PREFIX_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
    plain.shrink_to_fit();
    Ok(plain.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};

    use super::*;
    use crate::budget::is_overloaded;

    fn framed(flag: u8, message: &[u8]) -> Bytes {
        [&[flag], &(message.len() as u32).to_be_bytes()[..], message].concat().into()
    }

    fn refuse_bad(_: &str, message: &[u8]) -> Result<(), Status> {
        if message == b"bad" { Err(Status::aborted("bad")) } else { Ok(()) }
    }

    fn split(stream: &[u8], piece_bytes: usize, budget: Budget) -> Result<Vec<Bytes>, Status> {
        let mut splitter = Splitter::new(Unpacker::new(refuse_bad, false, &budget), Uri::default(), budget);
        let mut messages = Vec::new();
        for piece in stream.chunks(piece_bytes) {
            splitter.push(Bytes::copy_from_slice(piece));
            while let Some(message) = splitter.message()? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn each_message_is_checked_wherever_the_pieces_end() {
        let messages = [framed(0, b"first"), framed(0, b""), framed(0, b"third")];
        let with_bad = [messages.concat(), framed(0, b"bad").to_vec()].concat();
        for piece_bytes in 1..=with_bad.len() {
            assert_eq!(split(&messages.concat(), piece_bytes, Budget::alone(0)).unwrap(), messages);
            assert_eq!(split(&with_bad, piece_bytes, Budget::alone(0)).unwrap_err().message(), "bad");
        }
    }

    #[test]
    fn a_large_message_counts_while_it_arrives() {
        let stream = framed(0, &vec![7; 1 << 20]).repeat(3);
        assert_eq!(split(&stream, PIECE_BYTES, Budget::alone(2 << 20)).unwrap().len(), 3);
        assert!(is_overloaded(&split(&stream, PIECE_BYTES, Budget::alone(1 << 20)).unwrap_err()));
    }

    #[test]
    fn an_inflated_message_counts_until_its_call_ends() {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&vec![0; 1 << 20]).unwrap();
        let (message, budget) = (framed(1, &encoder.finish().unwrap()), Budget::alone(2 << 20));
        let [first, second] = [(); 2].map(|()| Unpacker::new(refuse_bad, true, &budget));
        let unpack = |call: &Unpacker| call.unpack(&Uri::default(), message.clone());
        assert!(unpack(&first).is_ok() && unpack(&first).is_ok());
        assert!(is_overloaded(&unpack(&second).unwrap_err()));
        drop(first);
        assert!(unpack(&second).is_ok());
    }
}
