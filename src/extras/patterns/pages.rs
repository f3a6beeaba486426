//! Reads ranges that may be larger than one answer.

use ringfence_client::{Client, GetOptions, KeyValue, Result};

/// Returns the first key after all keys with this prefix. The prefix must end with an ASCII
/// character.
pub(crate) fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

/// Reads all keys with this prefix. The prefix must end with an ASCII character.
pub(crate) async fn read_all(client: &Client, prefix: &str) -> Result<Vec<KeyValue>> {
    read_between(client, prefix, end_of(prefix)).await
}

/// Reads all keys from `start` on and below `end`. Each page is read at the newest revision.
pub(crate) async fn read_between(
    client: &Client,
    start: impl Into<Vec<u8>>,
    end: impl Into<Vec<u8>>,
) -> Result<Vec<KeyValue>> {
    let (mut start, end) = (start.into(), end.into());
    let mut all = Vec::new();
    loop {
        let page = client.kv().get_with(GetOptions::range(&start, &end)).await?;
        all.extend(page.kvs);
        match all.last() {
            Some(last) if page.more => start = [&last.key[..], &[0]].concat(),
            _ => return Ok(all),
        }
    }
}
