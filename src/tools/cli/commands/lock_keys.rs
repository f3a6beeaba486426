//! The part of `ringfence lock show` for ZooKeeper's and Redis' locks, which are keys.

use ringfence_client::Error;
use ringfence_proto::v1::{LockKey, LockKeysResponse};

use crate::args::ReadArgs;
use crate::context::Context;
use crate::output::{Object, aligned, duration, escape, session_hex, wall_time};

pub fn is_zookeeper(name: &str) -> bool {
    name == "zk" || name.starts_with("zk/")
}

pub fn is_redis(name: &str) -> bool {
    name.starts_with("redis/")
}

/// For a name under which nothing was found: names the ZooKeeper or Redis lock that it may mean.
/// Any spelling can be one of our own locks, so the command doesn't guess.
pub fn suggest_spelling(context: &Context, name: &str) {
    let tidy = name.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
    let meant = if is_zookeeper(&tidy) || is_redis(&tidy) {
        tidy
    } else if name.starts_with('/') {
        format!("zk/{tidy}")
    } else {
        return;
    };
    if meant != name {
        let protocol = if is_redis(&meant) { "Redis" } else { "ZooKeeper" };
        context.output.warn(&format!("if you mean a {protocol} lock, ask for `{}`", escape(meant.as_bytes())));
    }
}

/// The keys under a lock's name.
#[derive(Default)]
pub struct Keys {
    found: LockKeysResponse,
    /// Why the list may lack some.
    doubt: Option<&'static str>,
}

impl Keys {
    /// Asks for the keys, if the name can stand for any.
    pub async fn fetch(context: &Context, name: &str, limit: u32, read: ReadArgs) -> Result<Self, Error> {
        let is_path = name.starts_with('/');
        if !(is_path || is_zookeeper(name) || is_redis(name)) {
            return Ok(Self::default());
        }
        let found = context.reading(read).locks().keys_as_sent(name, limit).await?;
        Ok(Self { doubt: found.partial.then_some("your roles may not read all of its keys"), found })
    }

    pub fn are_certainly_none(&self) -> bool {
        self.found.count == 0 && self.doubt.is_none()
    }

    pub fn add_to(&self, object: Object) -> Object {
        let key = |key: &LockKey| {
            let has_session = key.session_id != 0;
            Object::new()
                .bytes("key", &key.key)
                .field("token", key.token)
                .field("value", key.value.as_str())
                .field("since_wall_ms", key.since_wall_ms)
                .field("remaining_ms", (key.remaining_ms > 0).then_some(key.remaining_ms))
                .field("session", has_session.then(|| session_hex(key.session_id)))
                .field("session_owner", has_session.then_some(key.session_owner.as_str()))
        };
        object
            .list("keys", self.found.keys.iter().map(key))
            .field("key_count", self.found.count)
            .field("keys_partial", self.doubt.is_some())
    }

    pub fn lines(&self) -> String {
        let LockKeysResponse { keys, count, .. } = &self.found;
        let are_nodes = keys.iter().any(|key| key.session_id != 0);
        let row = |key: &LockKey| {
            let remaining = if key.remaining_ms == 0 { "no limit".to_owned() } else { duration(key.remaining_ms) };
            let mut cells = vec![escape(&key.key), key.token.to_string(), wall_time(key.since_wall_ms), remaining];
            cells.push(escape(key.value.as_bytes()));
            if are_nodes {
                cells.extend([session_hex(key.session_id), escape(key.session_owner.as_bytes())]);
            }
            cells
        };
        let header: &[&str] = match are_nodes {
            true => &["NODE", "TOKEN", "SINCE", "REMAINING", "VALUE", "SESSION", "OWNER"],
            false => &["KEY", "TOKEN", "WRITTEN", "REMAINING", "VALUE"],
        };
        let mut lines = if keys.is_empty() { String::new() } else { aligned(header, keys.iter().map(row)) };
        if let hidden @ 1.. = count.saturating_sub(keys.len() as u64) {
            lines += &format!("and {hidden} more\n");
        }
        if are_nodes {
            lines +=
                "In most recipes, a lock's oldest node holds it. `ringfence session close SESSION` ends a session.\n";
        }
        lines.extend(self.doubt.map(|doubt| format!("It may have holders that aren't shown: {doubt}.")));
        lines.trim_end().to_owned()
    }
}
