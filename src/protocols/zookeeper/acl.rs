//! Converts ACLs and identities to and from the form that ZooKeeper's protocol uses.

use std::net::IpAddr;

use ringfence_core::{
    limits::{ACL_ENTRIES_MAX, ACL_ID_BYTES_MAX},
    tree::{Acl, AclEntry, Identity, permission},
};
use ringfence_zookeeper_wire::{self as wire, Id, code};

use crate::refusals::{Limit, Refused};

/// The prefix of a certificate's identity.
pub const X509: &str = "x509:";

/// Validates an ACL, replaces `auth` by the authenticated identities, and drops duplicates.
pub fn from_wire(list: &[wire::Acl], ids: &[Identity]) -> Result<Acl, Refused> {
    if list.is_empty() {
        return Err(code::INVALID_ACL.into());
    }
    if list.len() > ACL_ENTRIES_MAX {
        return Err(Limit::AclEntries.into());
    }
    let mut entries = Vec::with_capacity(list.len());
    for wire::Acl { perms, scheme, id } in list {
        let mut add = |identity| {
            let entry = AclEntry { permissions: perms.cast_unsigned(), identity };
            if !entries.contains(&entry) {
                entries.push(entry);
            }
        };
        let authenticated = || proven(ids).filter(|id| matches!(id, Identity::Named(_)));
        if scheme == "auth" && authenticated().next().is_some() {
            authenticated().cloned().for_each(add);
        } else {
            add(parse(scheme, id).ok_or(code::INVALID_ACL)?);
        }
        if entries.len() > ACL_ENTRIES_MAX {
            return Err(Limit::AclEntries.into());
        }
    }
    if entries.iter().any(|entry| entry.identity.id_bytes() > ACL_ID_BYTES_MAX) {
        return Err(Limit::AclIdBytes.into());
    }
    Ok(entries.into())
}

fn parse(scheme: &str, id: &str) -> Option<Identity> {
    let named = || Identity::Named(format!("{scheme}:{id}"));
    match scheme {
        "world" => (id == "anyone").then_some(Identity::Anyone),
        "digest" => (id.trim_end_matches(':').split(':').count() == 2).then(named),
        "x509" => id.contains('=').then(named),
        "sasl" => (!id.is_empty()).then(named),
        "ip" => {
            let Some((address, bits)) = id.split_once('/') else {
                return Some(Identity::Network(id.parse().ok()?, None));
            };
            let (address, bits): (IpAddr, u8) = (address.parse().ok()?, bits.parse().ok()?);
            (bits <= if address.is_ipv4() { 32 } else { 128 }).then_some(Identity::Network(address, Some(bits)))
        }
        _ => None,
    }
}

/// Converts an ACL for this caller. Password hashes are hidden unless the caller has the ADMIN
/// permission.
pub fn to_wire(acl: &Acl, ids: &[Identity]) -> Vec<wire::Acl> {
    let is_admin = acl.allows(ids, permission::ADMIN);
    let convert = |entry: &AclEntry| {
        let Id { scheme, id } = to_id(&entry.identity);
        let id = if scheme == "digest" && !is_admin { format!("{}:x", user_of(&id)) } else { id };
        wire::Acl { perms: entry.permissions.cast_signed(), scheme, id }
    };
    acl.entries().iter().map(convert).collect()
}

/// Returns the identities without password hashes.
pub fn who_am_i(ids: &[Identity]) -> Vec<Id> {
    let shown = |id: Id| if id.scheme == "digest" { Id { id: user_of(&id.id).to_owned(), ..id } } else { id };
    proven(ids).filter(|id| **id != Identity::SaslSuper).map(to_id).map(shown).collect()
}

pub fn to_id(identity: &Identity) -> Id {
    let (scheme, id) = match identity {
        Identity::Anyone => ("world", "anyone".to_owned()),
        Identity::Superuser => ("super", String::new()),
        Identity::SaslSuper => ("sasl", "super".to_owned()),
        Identity::Network(address, None) => ("ip", address.to_string()),
        Identity::Network(address, Some(bits)) => ("ip", format!("{address}/{bits}")),
        Identity::Named(name) => name.split_once(':').map(|(scheme, id)| (scheme, id.to_owned())).unwrap_or_default(),
    };
    Id { scheme: scheme.to_owned(), id }
}

/// Returns the identities, except for a certificate's short form `CN=name`, which other
/// certificates may share.
fn proven(ids: &[Identity]) -> impl Iterator<Item = &Identity> {
    let mut has_subject = false;
    ids.iter().filter(move |id| {
        let is_certificate = matches!(id, Identity::Named(name) if name.starts_with(X509));
        !is_certificate || !std::mem::replace(&mut has_subject, true)
    })
}

/// Returns the user of `user:password` or `user:hash`.
pub fn user_of(digest: &str) -> &str {
    digest.split_once(':').map_or(digest, |(user, _)| user)
}
