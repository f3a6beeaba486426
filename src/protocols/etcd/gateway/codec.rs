//! Converts dynamic protobuf messages to and from gRPC's wire format and JSON.

use prost::{Message, bytes::Buf};
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::{
    Status,
    codec::{DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use super::shape::{self, DEPTH_MAX, Excess};
use crate::{
    errors,
    large_message::{LARGE_BYTES, offload_if_large},
};

/// Maximum length of a parser's error in an answer.
const ERROR_CHARS_MAX: usize = 500;

/// The gRPC codec for calls whose response has the type `answer`.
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
        decode(self.answer.clone(), wire.copy_to_bytes(wire.remaining())).map(Some)
    }
}

/// Decodes one of this server's answers.
///
/// # Errors
/// `INTERNAL`, if the bytes aren't such a message.
pub fn decode(kind: MessageDescriptor, bytes: bytes::Bytes) -> Result<DynamicMessage, Status> {
    let message = offload_if_large(bytes.len() >= LARGE_BYTES, || DynamicMessage::decode(kind, bytes));
    message.map_err(|error| Status::internal(error.to_string()))
}

/// Parses a JSON message. Accepts both proto and camelCase field names, and ignores unknown fields.
///
/// # Errors
/// INVALID_ARGUMENT, with the parser's error, or if the JSON is too wide or too deep.
pub fn from_json(message: MessageDescriptor, json: &[u8]) -> Result<DynamicMessage, Status> {
    shape::check(json).map_err(|excess| match excess {
        Excess::Width => errors::too_wide(message.name() == "TxnRequest"),
        Excess::Depth => Status::invalid_argument(format!("the JSON is nested more than {DEPTH_MAX} deep")),
    })?;
    // Don't parse into a `serde_json::Value`. It would keep unknown fields, and under a reserved
    // key it parses JSON inside a string, which the check doesn't count.
    let mut parser = serde_json::Deserializer::from_slice(json);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let parsed = DynamicMessage::deserialize_with_options(message, &mut parser, &options);
    parsed.and_then(|message| parser.end().map(|()| message)).map_err(|error| invalid(&error))
}

/// Converts the parser's error, which may quote a string of any length.
pub fn invalid(error: &serde_json::Error) -> Status {
    Status::invalid_argument(format!("{:.ERROR_CHARS_MAX$}", error.to_string()))
}

/// Writes a message as etcd does: with proto field names, and without default values.
///
/// # Errors
/// INTERNAL, which indicates a bug.
pub fn to_json(message: &DynamicMessage) -> Result<Vec<u8>, Status> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = Vec::new();
    match message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options) {
        Ok(()) => Ok(json),
        Err(error) => Err(Status::internal(error.to_string())),
    }
}
