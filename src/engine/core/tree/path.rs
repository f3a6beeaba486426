//! Paths of nodes, and their keys.

use bytes::Bytes;

/// The root's key. Every other node's key consists of this prefix and the node's path.
pub const ROOT_KEY: &[u8] = b"zk";

/// Returns the key of the node at this path.
pub fn key_of(path: &[u8]) -> Bytes {
    if path == b"/" { Bytes::from_static(ROOT_KEY) } else { [ROOT_KEY, path].concat().into() }
}

/// Returns the path that a key stands for, or `None` for a key outside the tree.
pub fn path_of(key: &[u8]) -> Option<&[u8]> {
    match key.strip_prefix(ROOT_KEY)? {
        [] => Some(b"/"),
        path @ [b'/', ..] => Some(path),
        _ => None,
    }
}

/// Returns the parent's path, or `None` for the root.
pub fn parent_of(path: &[u8]) -> Option<&[u8]> {
    let parent = before_last_slash(path).filter(|_| path != b"/")?;
    Some(if parent.is_empty() { b"/" } else { parent })
}

/// Returns the part before the last slash. Given a node's key, this returns the parent's key.
pub(crate) fn before_last_slash(key: &[u8]) -> Option<&[u8]> {
    key.iter().rposition(|&byte| byte == b'/').map(|slash| &key[..slash])
}

/// Checks that a path is absolute and canonical, and has only characters that ZooKeeper's Java
/// client accepts. That client couldn't read or delete a node with other characters.
pub fn is_valid_path(path: &[u8]) -> bool {
    let Some(names) = std::str::from_utf8(path).ok().and_then(|path| path.strip_prefix('/')) else { return false };
    let is_allowed = |c| matches!(c, ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{f900}'..='\u{ffef}');
    names.is_empty() || (names.chars().all(is_allowed) && names.split('/').all(|name| !matches!(name, "" | "." | "..")))
}
