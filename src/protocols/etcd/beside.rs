//! Large answers, encoded while the calls of others go on.

use bytes::{Buf, BufMut};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType},
};
use tokio::task::block_in_place;

/// Bytes from which on an answer is large. Fewer take less than a millisecond.
pub const LARGE_BYTES: usize = 1 << 20;

/// Does work on a message. If that is large, the other tasks of this thread continue in another one
/// meanwhile: a list of all keys takes longer than a heartbeat. Needs a runtime with several
/// threads.
pub fn beside<T>(is_large: bool, work: impl FnOnce() -> T) -> T {
    if is_large { block_in_place(work) } else { work() }
}

/// A message that may be large: it is encoded, and freed, [beside] others.
#[derive(Debug, Default)]
pub struct Beside<M: Message + Default> {
    message: M,
    is_large: bool,
}

impl<M: Message + Default> Beside<M> {
    /// This message, which may be large only if `is_counted`.
    pub fn new(message: M, is_counted: bool) -> Self {
        Self { is_large: is_counted && message.encoded_len() >= LARGE_BYTES, message }
    }
}

impl<M: Message + Default> Message for Beside<M> {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        beside(self.is_large, || self.message.encode_raw(buffer));
    }

    fn encoded_len(&self) -> usize {
        self.message.encoded_len()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.message.merge_field(tag, wire_type, buffer, context)
    }

    fn clear(&mut self) {
        self.message.clear();
    }
}

impl<M: Message + Default> Drop for Beside<M> {
    fn drop(&mut self) {
        beside(self.is_large, || drop(std::mem::take(&mut self.message)));
    }
}
