//! Decompresses a gRPC request's messages, so that no handler sees gzip.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use tonic::Status;

use crate::limits::MESSAGE_BYTES_MAX;

/// The size of a message's prefix: a byte for compression, and the length.
pub const PREFIX_BYTES: usize = 5;

/// Returns a whole message with its prefix, decompressed if the prefix says that it is compressed.
pub fn inflate(framed: Bytes) -> Result<Bytes, Status> {
    let Some(([1, ..], compressed)) = framed.split_first_chunk::<PREFIX_BYTES>() else { return Ok(framed) };
    let mut plain = vec![0; PREFIX_BYTES];
    let read = MultiGzDecoder::new(compressed).take(MESSAGE_BYTES_MAX as u64 + 1).read_to_end(&mut plain);
    let length = read.map_err(|error| Status::internal(format!("a message isn't valid gzip: {error}")))?;
    if length > MESSAGE_BYTES_MAX {
        // The protocol crates recognise an oversized message by this code.
        return Err(Status::out_of_range(format!("a message has over {MESSAGE_BYTES_MAX} bytes when decompressed")));
    }
    plain[1..PREFIX_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(plain.into())
}
