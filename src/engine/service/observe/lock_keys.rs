//! Finds the keys by which ZooKeeper's and Redis' clients hold locks. Only a client's recipe knows
//! which of several nodes holds a lock, so the answer lists them all, oldest first.

use bytes::{Buf as _, Bytes};
use futures::future::BoxFuture;
use ringfence_core::{
    KeyVersion, Span,
    tree::{Node, NodeCount, path_of},
};
use ringfence_proto::v1::{LockKey, LockKeysResponse};

use super::{
    caller_view::{Permissions, Visible},
    description::text_of,
    losses::search::node_key,
};
use crate::{
    calls::{
        fresh_clock::FreshClock,
        service::{Freshness, Service},
    },
    errors::Result,
};

/// Begins each stored value of Redis that isn't a plain string. A letter for its type follows, and
/// then its items, each after its length.
pub const REDIS_MAGIC: &[u8] = b"\xffredis\0";
const REDIS_DATABASES: u32 = 16;
/// Nodes can have very long names, and an answer must fit into a message.
const KEY_BYTES_MAX: usize = 2 << 20;

/// Answers a client.
///
/// # Errors
/// As for any read.
pub fn list(
    service: &Service,
    name: Bytes,
    limit: usize,
    freshness: Freshness,
) -> BoxFuture<'_, Result<LockKeysResponse>> {
    Box::pin(async move {
        service.fresh(freshness).await?;
        let search = |name: Bytes| service.survey(move |visible| find(visible, &name, limit));
        let found = search(name.clone()).await?;
        if found.keys.is_empty() || freshness != Freshness::Linearizable {
            return Ok(found);
        }
        // The remaining times count from the last entry, which is old in an idle cluster.
        FreshClock::default().wait(service).await?;
        search(name).await
    })
}

/// Lists the keys that a name stands for, as far as the caller may read them.
pub fn find(visible: &Visible, name: &[u8], limit: usize) -> LockKeysResponse {
    let node = node_key(name).filter(|_| visible.state.read(&NodeCount) != Ok(0));
    let is_redis = node.is_none();
    let mut found = Vec::new();
    let mut partial = false;
    let Permissions { listed, read, .. } = visible.permissions();
    let keys = |span: &Span| listed.within(span).flat_map(|span| visible.state.keys_in(&span));
    for key in node.into_iter().chain(redis_keys(name)) {
        let below = Span::Prefix([key.strip_suffix(b"/").unwrap_or(&key), b"/"].concat().into());
        let own = Span::Key(key.clone());
        partial |= !listed.covers(&if is_redis { &own } else { &below }.edges());
        let may_lock = |it: &KeyVersion<&[u8]>| match is_redis {
            true => !it.claim && (it.key == key || visible.remaining_ms(it.key).is_some()),
            false => it.session.is_some(),
        };
        found.extend(keys(&own).chain(keys(&below).filter(|it| it.key != key)).filter(may_lock));
    }
    let all = found.len();
    found.retain(|it| read.contains(it.key) || visible.state.is_name_public(it.key));
    partial |= found.len() < all;
    found.sort_by_key(|version| version.create_revision);
    let mut bytes = 0;
    let fitting = found.iter().take(limit).take_while(|version| {
        bytes += version.key.len();
        bytes <= KEY_BYTES_MAX
    });
    LockKeysResponse {
        header: None,
        keys: fitting.map(|version| describe(visible, version)).collect(),
        count: found.len() as u64,
        // A name with a leading slash is first of all a lock's own.
        partial: partial && !name.starts_with(b"/"),
    }
}

/// Returns the keys that `redis/DATABASE/KEY` or `redis/KEY` may stand for.
fn redis_keys(name: &[u8]) -> Vec<Bytes> {
    let Some(rest) = name.strip_prefix(b"redis/") else { return Vec::new() };
    let first = rest.split(|byte| *byte == b'/').next();
    if (0..REDIS_DATABASES).any(|database| first == Some(database.to_string().as_bytes())) {
        return vec![Bytes::copy_from_slice(name)];
    }
    (0..REDIS_DATABASES).map(|database| [format!("redis/{database}/").as_bytes(), rest].concat().into()).collect()
}

fn describe(visible: &Visible, version: &KeyVersion<&[u8]>) -> LockKey {
    let session = version.session.and_then(|id| visible.state.session_ref(id));
    let node = path_of(version.key).and_then(|path| visible.state.read(&Node(path)).ok()?);
    let of_session = session.map(|session| session.ttl_ms.saturating_sub(visible.renewed_ms_ago(session)));
    let value = if visible.permissions().read.contains(version.key) { version.value } else { &[] };
    LockKey {
        key: Bytes::copy_from_slice(version.key),
        value: text_of(hash_fields(value).as_deref().unwrap_or(value)),
        token: version.create_revision,
        since_wall_ms: node.map_or(version.wall_ms, |node| node.stat.created_wall_ms),
        session_id: session.map_or(0, |session| session.id.0),
        session_owner: session.map(|session| session.owner.to_owned()).unwrap_or_default(),
        remaining_ms: of_session.or_else(|| visible.remaining_ms(version.key)).map_or(0, |ms| ms.max(1)),
    }
}

/// Writes a Redis hash as `field=value …`. Redisson names a lock's holders in the fields.
fn hash_fields(stored: &[u8]) -> Option<Vec<u8>> {
    let mut rest = stored.strip_prefix(REDIS_MAGIC)?.strip_prefix(b"h")?;
    let mut item = || {
        let length = rest.try_get_u32().ok()? as usize;
        rest.split_off(..length)
    };
    let fields: Vec<_> = std::iter::from_fn(|| Some([item()?, item()?].join(&b'='))).collect();
    Some(fields.join(&b' '))
}
