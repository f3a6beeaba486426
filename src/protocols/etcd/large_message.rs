//! Encodes large responses without blocking other clients' calls.

use bytes::{Buf, BufMut};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType},
};
use tokio::task::block_in_place;

/// Responses of at least this size count as large. Smaller ones encode in less than a millisecond.
pub const LARGE_BYTES: usize = 1 << 20;

/// Runs `work`. For a large message, first moves this thread's other tasks to another thread:
/// encoding a list of all keys takes longer than Raft's heartbeat interval. Needs a multi-threaded
/// runtime.
pub fn offload_if_large<T>(is_large: bool, work: impl FnOnce() -> T) -> T {
    if is_large { block_in_place(work) } else { work() }
}

/// A message that may be large. It is encoded and freed through [offload_if_large], so that it
/// blocks no other task.
#[derive(Debug, Default)]
pub struct LargeMessage<M: Message + Default> {
    message: M,
    is_large: bool,
}

impl<M: Message + Default> LargeMessage<M> {
    /// Wraps a message. `is_counted` says whether the message holds a share of the memory budget.
    /// Messages without such a share are always small.
    pub fn new(message: M, is_counted: bool) -> Self {
        Self { is_large: is_counted && message.encoded_len() >= LARGE_BYTES, message }
    }
}

impl<M: Message + Default> Message for LargeMessage<M> {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        offload_if_large(self.is_large, || self.message.encode_raw(buffer));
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

impl<M: Message + Default> Drop for LargeMessage<M> {
    fn drop(&mut self) {
        offload_if_large(self.is_large, || drop(std::mem::take(&mut self.message)));
    }
}
