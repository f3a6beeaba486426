//! Encodes and decodes the authors of versions.

use std::net::IpAddr;

use bytes::Bytes;
use ringfence_core::{Author, Writer};
use ringfence_proto::storage::{self as pb, state_author::Author as Message};

use super::DecodeError;

pub(super) fn writer_to(Writer { address, user, is_machine }: &Writer) -> pb::Writer {
    let address = match address {
        Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
        Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
        None => Bytes::new(),
    };
    pb::Writer { address, user: user.clone(), is_machine: *is_machine }
}

pub(super) fn writer_from(pb::Writer { address, user, is_machine }: pb::Writer) -> Result<Writer, DecodeError> {
    let address = match (<[u8; 4]>::try_from(&address[..]), <[u8; 16]>::try_from(&address[..])) {
        (Ok(octets), _) => Some(octets.into()),
        (_, Ok(octets)) => Some(octets.into()),
        _ if address.is_empty() => None,
        _ => return Err(DecodeError::Missing("an author's address")),
    };
    Ok(Writer { address, user, is_machine })
}

pub(super) fn author_to(author: Option<Author>) -> pb::StateAuthor {
    let author = author.map(|author| match author {
        Author::Client(writer) => Message::Client(writer_to(&writer)),
        Author::SessionExpiry => Message::SessionExpiry(pb::Blank {}),
        Author::KeyExpiry => Message::KeyExpiry(pb::Blank {}),
        Author::Cleanup => Message::Cleanup(pb::Blank {}),
    });
    pb::StateAuthor { author }
}

pub(super) fn author_from(message: pb::StateAuthor) -> Result<Option<Author>, DecodeError> {
    let Some(author) = message.author else { return Ok(None) };
    Ok(Some(match author {
        Message::Client(writer) => Author::Client(writer_from(writer)?),
        Message::SessionExpiry(_) => Author::SessionExpiry,
        Message::KeyExpiry(_) => Author::KeyExpiry,
        Message::Cleanup(_) => Author::Cleanup,
    }))
}
