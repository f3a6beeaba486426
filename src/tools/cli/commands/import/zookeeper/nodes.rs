//! Helpers for ZooKeeper nodes: their paths, their keys in the cluster, and the form in which they
//! are imported.

use bytes::Bytes;
use ringfence_client::{Client, Error, GetOptions, ImportedNode, KeyValue, NodeAclEntry};
use ringfence_zookeeper_wire::{Acl, Stat};

const ROOT_KEY: &str = "zk";
/// The node that lists ZooKeeper's servers. The import doesn't copy this node, because Curator
/// clients would read the list and connect to the old servers.
pub const CONFIG: &str = "/zookeeper/config";
/// The nodes that every tree has below its root.
pub const BUILT_IN: [&str; 3] = ["/zookeeper", CONFIG, "/zookeeper/quota"];
/// The length of a hash in a `digest` entry.
const SHA1_BASE64_BYTES: usize = 28;

pub fn key(path: &str) -> String {
    format!("{ROOT_KEY}{}", path.trim_end_matches('/'))
}

pub fn parent(path: &str) -> Option<&str> {
    let (parent, _) = path.rsplit_once('/').filter(|_| path != "/")?;
    Some(if parent.is_empty() { "/" } else { parent })
}

pub fn child(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Whether `path` is `root` or lies below it.
pub fn is_within(path: &str, root: &str) -> bool {
    path.strip_prefix(root.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Calls `each` for the cluster's nodes at and below `root` that pass `filter`.
pub async fn list(
    client: &Client,
    root: &str,
    filter: impl Fn(GetOptions) -> GetOptions,
    mut each: impl FnMut(&str, &KeyValue),
) -> Result<(), Error> {
    // The range ends at the root's key plus "0", the character after "/". The range also includes
    // siblings such as `root-2`, which `is_within` filters out.
    let (mut from, end) = (key(root).into_bytes(), key(root) + "0");
    loop {
        let page = client.kv().get_with(filter(GetOptions::range(&from, &end).keys_only())).await?;
        for kv in &page.kvs {
            let path = String::from_utf8_lossy(kv.key.get(ROOT_KEY.len()..).unwrap_or_default());
            if is_within(&path, root) {
                each(if path.is_empty() { "/" } else { &path }, kv);
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => from = [&last.key[..], &[0]].concat(),
            _ => return Ok(()),
        }
    }
}

/// Returns the sequence number of a node's next sequential child. `cversion` counts both creations
/// and deletions of children, so it can overflow long before the sequence number does.
pub fn creates(stat: &Stat) -> u32 {
    stat.cversion.wrapping_add(stat.children) as u32 / 2
}

pub fn imported(path: &str, data: Option<Bytes>, acl: Vec<Acl>, stat: &Stat) -> ImportedNode {
    let entry = |Acl { perms, scheme, id }| NodeAclEntry { permissions: perms as u32, scheme, id };
    ImportedNode {
        path: path.to_owned(),
        data,
        acl: acl.into_iter().map(entry).collect(),
        version: stat.version as u32,
        acl_version: stat.aversion as u32,
        creates: creates(stat).into(),
        created_wall_ms: stat.ctime.try_into().unwrap_or(0),
        modified_wall_ms: stat.mtime.try_into().unwrap_or(0),
    }
}

/// If copying this ACL would lock clients out of the node, returns the reason.
pub fn acl_flaw(acl: &[Acl]) -> Option<String> {
    acl.iter().find_map(|Acl { scheme, id, .. }| {
        let cause = match scheme.as_str() {
            "digest" if id.ends_with(":x") => "ZooKeeper shows the hash only to a --from-user with ADMIN",
            "digest" if id.rsplit(':').next().is_some_and(|hash| hash.len() != SHA1_BASE64_BYTES) => {
                "its hash isn't SHA-1, as with another digestAlg"
            }
            "world" | "digest" | "ip" | "x509" | "sasl" => return None,
            _ => "Ringfence lacks that scheme",
        };
        Some(format!("its ACL entry {scheme}:{id} matches no client here, since {cause}; its data is copied"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_survives_an_overflow_of_cversion() {
        let of = |cversion, children| creates(&Stat { cversion, children, ..Stat::default() });
        assert_eq!(of(-1, 1), 0, "a new root");
        assert_eq!(of(7, 3), 5);
        assert_eq!(of(2_000_000_000_i32.wrapping_mul(2) - 3, 3), 2_000_000_000);
    }
}
