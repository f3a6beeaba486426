//! A connection's identities, and ACLs in the protocol's form.

use std::net::IpAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ringfence_core::{
    limits::{ACL_ENTRIES_MAX, IDENTITIES_MAX},
    tree::{Acl, AclEntry, Identity, permission},
};
use ringfence_zookeeper_wire::{self as wire, Id, code};
use sha1::{Digest as _, Sha1};

use crate::limits::USER_BYTES_MAX;

/// Returns the identities of a new connection. `certificate_name` is empty without a certificate.
pub fn identities(address: IpAddr, certificate_name: &str) -> Vec<Identity> {
    let named = (!certificate_name.is_empty()).then(|| Identity::Named(format!("x509:CN={certificate_name}")));
    [Identity::Network(address.to_canonical(), None)].into_iter().chain(named).collect()
}

/// Adds the identity that these credentials prove.
pub fn authenticate(ids: &mut Vec<Identity>, scheme: &str, credentials: &[u8]) -> Result<(), i32> {
    if scheme != "digest" {
        // The connection has its address and certificate from the start.
        return if ids.iter().any(|id| to_id(id).scheme == scheme) { Ok(()) } else { Err(code::AUTH_FAILED) };
    }
    let text = String::from_utf8_lossy(credentials);
    let user = user_of(&text);
    let id = Identity::Named(format!("digest:{user}:{}", STANDARD.encode(Sha1::digest(credentials))));
    if !ids.contains(&id) {
        if user.len() > USER_BYTES_MAX || ids.len() == IDENTITIES_MAX {
            return Err(code::AUTH_FAILED);
        }
        ids.push(id);
    }
    Ok(())
}

/// Validates an ACL, replaces `auth` by the authenticated identities, and drops duplicates.
pub fn from_wire(list: &[wire::Acl], ids: &[Identity]) -> Result<Acl, i32> {
    if list.is_empty() || list.len() > ACL_ENTRIES_MAX {
        return Err(code::INVALID_ACL);
    }
    let mut entries = Vec::with_capacity(list.len());
    for wire::Acl { perms, scheme, id } in list {
        let mut add = |identity| {
            let entry = AclEntry { permissions: perms.cast_unsigned(), identity };
            if !entries.contains(&entry) {
                entries.push(entry);
            }
        };
        let authenticated = || ids.iter().filter(|id| matches!(id, Identity::Named(_)));
        if scheme == "auth" && authenticated().next().is_some() {
            authenticated().cloned().for_each(add);
        } else {
            add(parse(scheme, id).ok_or(code::INVALID_ACL)?);
        }
        if entries.len() > ACL_ENTRIES_MAX {
            return Err(code::INVALID_ACL);
        }
    }
    Ok(entries.into())
}

fn parse(scheme: &str, id: &str) -> Option<Identity> {
    let named = || Identity::Named(format!("{scheme}:{id}"));
    match scheme {
        "world" => (id == "anyone").then_some(Identity::Anyone),
        "digest" => (id.trim_end_matches(':').split(':').count() == 2).then(named),
        "x509" => id.contains('=').then(named),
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

/// Returns an ACL as this caller may see it: password hashes need ADMIN.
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
    ids.iter().map(to_id).map(shown).collect()
}

fn to_id(identity: &Identity) -> Id {
    let (scheme, id) = match identity {
        Identity::Anyone => ("world", "anyone".to_owned()),
        Identity::Network(address, None) => ("ip", address.to_string()),
        Identity::Network(address, Some(bits)) => ("ip", format!("{address}/{bits}")),
        Identity::Named(name) => name.split_once(':').map(|(scheme, id)| (scheme, id.to_owned())).unwrap_or_default(),
    };
    Id { scheme: scheme.to_owned(), id }
}

fn user_of(digest: &str) -> &str {
    digest.split_once(':').map_or(digest, |(user, _)| user)
}
