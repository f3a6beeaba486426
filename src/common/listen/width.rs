//! Refuses a protobuf message with too many items in its lists, before it is decoded.
//!
//! An empty item takes two bytes on the wire, and over a hundred in memory. Only the schema tells a
//! nested message from a value's bytes, so the count follows the descriptors. It allocates nothing.

use std::sync::OnceLock;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use tonic::Status;

/// A list's first item counts this often, because a `Vec` begins with room for four.
const FIRST_ITEM: usize = 4;
/// The decoder's own limit on the depth of nested messages.
const DEPTH_MAX: usize = 100;

/// The messages and methods of one API.
pub struct Schema {
    descriptors: &'static [u8],
    pool: OnceLock<DescriptorPool>,
}

/// Why the count has stopped.
enum Stop {
    TooWide,
    TooDeep,
    Malformed,
}

impl Schema {
    /// Takes an encoded `FileDescriptorSet`.
    pub const fn new(descriptors: &'static [u8]) -> Self {
        Self { descriptors, pool: OnceLock::new() }
    }

    /// Returns the descriptors, which are decoded on first use.
    ///
    /// # Panics
    /// If the build has included damaged descriptors.
    pub fn pool(&self) -> &DescriptorPool {
        self.pool.get_or_init(|| DescriptorPool::decode(self.descriptors).expect("the descriptors are generated"))
    }

    /// Checks a request for the method with this gRPC path. Other APIs' methods pass.
    ///
    /// # Errors
    /// - The result of `too_wide`, if the lists have over `items_max` items in all. It gets the
    ///   number at which the count has stopped.
    /// - `INTERNAL`, as from the decoder, if the message is malformed or nested too deep.
    pub fn check(
        &self,
        path: &str,
        message: &[u8],
        items_max: usize,
        too_wide: impl FnOnce(usize) -> Status,
    ) -> Result<(), Status> {
        // An item takes at least two bytes, unless it is a packed number, which counts once.
        if message.len() <= items_max / FIRST_ITEM * 2 {
            return Ok(());
        }
        let Some(request) = self.request_of(path) else { return Ok(()) };
        let mut count = Count { items: 0, items_max };
        count.add(&request, message, 0).map_err(|stop| match stop {
            Stop::TooWide => too_wide(count.items),
            Stop::TooDeep => Status::internal(format!("a message is nested more than {DEPTH_MAX} deep")),
            // Refuse it here: the decoder notices some mistakes only after the rest of the message.
            Stop::Malformed => Status::internal("a message isn't valid protobuf"),
        })
    }

    fn request_of(&self, path: &str) -> Option<MessageDescriptor> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        let method = self.pool().get_service_by_name(service)?.methods().find(|method| method.name() == name)?;
        Some(method.input())
    }
}

struct Count {
    items: usize,
    items_max: usize,
}

impl Count {
    fn add(&mut self, kind: &MessageDescriptor, mut message: &[u8], depth: usize) -> Result<(), Stop> {
        if depth > DEPTH_MAX {
            return Err(Stop::TooDeep);
        }
        let (mut previous, mut field) = (0, None);
        while !message.is_empty() {
            let (number, wire_type) = decode_key(&mut message).map_err(|_| Stop::Malformed)?;
            let content = take_field(number, wire_type, &mut message).ok_or(Stop::Malformed)?;
            let is_first = number != std::mem::replace(&mut previous, number);
            if is_first {
                field = kind.get_field(number).map(|field| (field.kind(), field.is_list() || field.is_map()));
            }
            let Some((item, is_list)) = &field else { continue };
            if *is_list {
                let items = match item {
                    Kind::Message(_) | Kind::String | Kind::Bytes => 1,
                    // Each packed number has at least one byte.
                    _ => content.len().max(1),
                };
                self.items += items.max(if is_first { FIRST_ITEM } else { 1 });
                if self.items > self.items_max {
                    return Err(Stop::TooWide);
                }
            }
            if let Kind::Message(inner) = item {
                self.add(inner, content, depth + 1)?;
            }
        }
        Ok(())
    }
}

/// Takes a field's value off the message. Returns its bytes if it has a length, and else none.
fn take_field<'a>(number: u32, wire_type: WireType, message: &mut &'a [u8]) -> Option<&'a [u8]> {
    if wire_type != WireType::LengthDelimited {
        return skip_field(wire_type, number, message, DecodeContext::default()).ok().map(|()| &[][..]);
    }
    let length = usize::try_from(decode_varint(message).ok()?).ok()?;
    message.split_off(..length)
}
