//! Builds and parses the keys of claims: `<name>/<session>`, with an optional `-<suffix>`.

use bytes::{BufMut, Bytes, BytesMut};

use crate::command::SessionId;
use crate::keyspace::span::{Interval, below};

/// Splits a claim's key at its last slash, into the queue's name and the rest.
pub(crate) fn split_claim_key(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let slash = key.iter().rposition(|&byte| byte == b'/')?;
    Some((&key[..slash], &key[slash + 1..])).filter(|(_, own)| !own.is_empty())
}

/// If the interval covers exactly the keys that begin with `<name>/`, returns that name.
pub(crate) fn name_above(keys: &Interval) -> Option<&[u8]> {
    let name = keys.start.strip_suffix(b"/")?;
    (*keys == below(name)).then_some(name)
}

/// Builds a claim's key: `<name>/<session>`, followed by `-<suffix>` if there is a suffix.
pub(crate) fn claim_key(name: &[u8], session: SessionId, suffix: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(name.len() + suffix.len() + 18);
    key.put_slice(name);
    key.put_slice(format!("/{session}").as_bytes());
    if !suffix.is_empty() {
        key.put_u8(b'-');
        key.put_slice(suffix);
    }
    key.freeze()
}
