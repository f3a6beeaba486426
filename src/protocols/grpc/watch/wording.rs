//! The encoding and message limits of `ringfence.v1` events.

use prost::{Message, encoding::encoded_len_varint};
use ringfence_core::Event;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_proto::v1;
use ringfence_service::watch::{Delivery, Wording};

use crate::convert;

/// The bytes of a message that are reserved for everything but its events.
const HEADER_BYTES: usize = 1 << 10;

/// Delivers each revision in one message, up to the default message limit of gRPC clients.
pub const WHOLE: Delivery = Delivery::Whole(MESSAGE_BYTES_MAX - HEADER_BYTES);

/// Encodes events for `ringfence.v1`.
pub struct GrpcWording;

impl Wording for GrpcWording {
    const PART_BYTES: usize = 1 << 20;
    const PREV_BYTES_MAX: usize = 3 << 20;
    const PREV_BYTES_IN_PARTS_MAX: usize = 64 << 20;

    type Event = v1::Event;

    fn event(event: &Event, with_prev: bool) -> v1::Event {
        convert::event(event, with_prev)
    }

    fn bytes(event: &v1::Event) -> usize {
        let bytes = event.encoded_len();
        1 + encoded_len_varint(bytes as u64) + bytes
    }
}
