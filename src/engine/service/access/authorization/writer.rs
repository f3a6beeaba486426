//! Names the author of a caller's writes, for the history of keys.

use ringfence_core::{
    Command, Writer,
    levels::LEVEL_AUTHORS,
    limits::PRINCIPAL_BYTES_MAX,
    tree::{Identity, Tree},
};

use super::principal::Principal;
use crate::member::Member;

/// Returns `None` while the cluster's level has no authors.
pub(crate) fn writer(member: &Member, principal: &Principal, command: &Command) -> Option<Writer> {
    if member.replica.level() < LEVEL_AUTHORS {
        return None;
    }
    let user = match (principal.name(), command) {
        ("", Command::Tree(Tree { ids, .. })) => ids.iter().find_map(login).unwrap_or_default(),
        (name, _) => name,
    };
    let user = user[..user.floor_char_boundary(PRINCIPAL_BYTES_MAX)].to_owned();
    Some(Writer { address: principal.address(), user, is_machine: principal.has_the_machine() })
}

/// Returns a ZooKeeper client's login with its scheme, and without the hash of its password.
fn login(identity: &Identity) -> Option<&str> {
    let Identity::Named(name) = identity else { return None };
    if name.starts_with("digest:") { name.rsplit_once(':').map(|(login, _hash)| login) } else { Some(name) }
}
