//! Events as `ringfence.v1` says them, and how many at a time.

use prost::{Message, encoding::encoded_len_varint};
use ringfence_core::Event;
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_proto::v1;
use ringfence_service::watch::{Delivery, Wording};

use crate::convert;

/// A message's overhead beside its events.
const HEADER_BYTES: usize = 1 << 10;

/// Whole revisions, to a client that takes as much as those of every language do.
pub const WHOLE: Delivery = Delivery::Whole(MESSAGE_BYTES_MAX - HEADER_BYTES);

/// See the module.
pub struct Words;

impl Wording for Words {
    #[cfg(not(madsim))]
    const PART_BYTES: usize = 1 << 20;
    /// So few that revisions in the simulation come in parts at all.
    #[cfg(madsim)]
    const PART_BYTES: usize = 300;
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
