//! Visits many keys of a state, for the member's own reports. Call it on a blocking thread.

use bytes::Bytes;
use ringfence_core::{
    KeyVersion, Span, State,
    limits::RANGE_BYTES_MAX,
    query::{Page, Range, Select},
};

/// Visits the keys that begin with `prefix`, in order.
pub(crate) fn each_key(state: &State, prefix: &[u8], mut visit: impl FnMut(&KeyVersion)) {
    let mut start = Bytes::copy_from_slice(if prefix.is_empty() { &[0] } else { prefix });
    loop {
        let range = Range::new(Select::Span(Span::From(start)));
        let Ok(page) = state.read(&Page { range, bytes_max: RANGE_BYTES_MAX }) else { return };
        page.keys.iter().take_while(|key| key.key.starts_with(prefix)).for_each(&mut visit);
        let Some(last) = page.keys.last().filter(|last| page.more && last.key.starts_with(prefix)) else { return };
        start = [&last.key[..], &[0]].concat().into();
    }
}
