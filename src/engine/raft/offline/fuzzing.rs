//! Fuzz targets, which feed arbitrary bytes to the decoders for disk data and peer messages. See
//! [`ringfence_codec::fuzzing`].

use bytes::Bytes;
use prost::Message;
use ringfence_codec::fuzzing::{framed, messages, survives_a_snapshot};
use ringfence_proto::{peer, storage as pb};

use crate::{
    codec,
    network::convert,
    storage::{log_store::record, snapshots::format},
};

/// Decodes the bytes twice: as one log record with a checksum, and as records without checksums.
/// Every valid record must survive being encoded and decoded again.
pub fn log_records(bytes: &[u8]) {
    let _ = record::open_entry(0, &Bytes::copy_from_slice(bytes));
    for message in messages::<pb::LogRecord>(bytes) {
        let Ok(entry) = codec::record_from(message) else { continue };
        let sealed = record::seal_entry(&entry);
        let opened = record::open_entry(entry.log_id.index, &sealed);
        assert_eq!(opened.ok().as_ref(), Some(&entry), "what was read can be written and read again");
    }
}

/// Decodes the bytes as a peer message. The first byte selects the message type.
pub fn peer_messages(bytes: &[u8]) {
    fn read<M: Message + Default>(bytes: &[u8]) -> Option<M> {
        M::decode(bytes).ok()
    }
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 8 {
        0 => drop(read(bytes).map(convert::append_request_from)),
        1 | 2 => drop(read(bytes).map(|message| convert::stream_response_from(&message))),
        3 => drop(read(bytes).map(|message| convert::vote_response_from(&message))),
        4 => drop(read(bytes).map(convert::transfer_response_from)),
        5 => drop(read(bytes).map(convert::admin_response_from)),
        6 => {
            let requests = read::<peer::ProposeRequest>(bytes).map(|message| message.requests);
            requests.into_iter().flatten().for_each(|request| drop(codec::request_from(request)));
        }
        _ => {
            let results = read::<peer::ProposeReplies>(bytes).map(|message| message.results);
            results.into_iter().flatten().for_each(|result| drop(codec::result_from(result)));
        }
    }
}

/// Decodes the bytes twice: as a whole snapshot file, and as the records inside a snapshot file
/// with valid framing.
pub fn snapshots(bytes: &[u8]) {
    let _ = format::read_any(&mut &bytes[..]);
    let header = pb::SnapshotHeader {
        format: format::FORMAT,
        membership: Some(pb::StoredMembership { membership: Some(pb::Membership::default()), log_id: None }),
        ..pb::SnapshotHeader::default()
    };
    let file = framed(format::MAGIC, &header.encode_to_vec(), bytes);
    if let Ok((_, _, state)) = format::read_any(&mut &file[..]) {
        survives_a_snapshot(&state);
    }
}
