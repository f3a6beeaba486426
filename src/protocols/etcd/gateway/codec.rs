//! Messages that are known by their descriptors, on the wire of gRPC and in JSON.

use prost::{Message, bytes::Buf};
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::{
    Status,
    codec::{DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::beside::{LARGE_BYTES, beside};

/// Of calls that are answered with such messages.
#[derive(Clone)]
pub struct Codec {
    pub answer: MessageDescriptor,
}

impl tonic::codec::Codec for Codec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Codec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, wire: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(wire).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Codec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, wire: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes = wire.copy_to_bytes(wire.remaining());
        let message = beside(bytes.len() >= LARGE_BYTES, || DynamicMessage::decode(self.answer.clone(), bytes));
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Reads a message. Fields may be written in either way, and those that aren't known are passed
/// over.
///
/// # Errors
/// INVALID_ARGUMENT, with what can't be read.
pub fn from_json(message: MessageDescriptor, json: &[u8]) -> Result<DynamicMessage, Status> {
    let value = serde_json::from_slice(json).map_err(|error| Status::invalid_argument(error.to_string()))?;
    from_value(message, value)
}

/// As [`from_json`].
///
/// # Errors
/// As there.
pub fn from_value(message: MessageDescriptor, value: serde_json::Value) -> Result<DynamicMessage, Status> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    DynamicMessage::deserialize_with_options(message, value, &options)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Writes a message as etcd does: fields by their own names, and none that is zero.
///
/// # Errors
/// INTERNAL, for a bug.
pub fn to_json(message: &DynamicMessage) -> Result<Vec<u8>, Status> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = Vec::new();
    match message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options) {
        Ok(()) => Ok(json),
        Err(error) => Err(Status::internal(error.to_string())),
    }
}
