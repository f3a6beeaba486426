//! Access control lists of nodes.

use core::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;

use crate::ids::Revision;

/// The bits of [`AclEntry::permissions`].
pub mod permission {
    /// Read the node's data and list its children.
    pub const READ: u32 = 1;
    /// Set the node's data.
    pub const WRITE: u32 = 2;
    /// Create children.
    pub const CREATE: u32 = 4;
    /// Delete children.
    pub const DELETE: u32 = 8;
    /// Set the node's ACL.
    pub const ADMIN: u32 = 16;
    /// All permissions.
    pub const ALL: u32 = 31;
}

/// An identity. It either identifies a caller, or says which callers an [`AclEntry`] applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identity {
    /// Every caller.
    Anyone,
    /// An IP address, or a network if a prefix length is given.
    Network(IpAddr, Option<u8>),
    /// A name with its scheme, such as `digest:alice:HASH`. It matches only an identical name.
    Named(String),
    /// A caller that is allowed everything, regardless of ACLs.
    Superuser,
    /// The SASL user `super`. As in ZooKeeper, it matches every `sasl:` name. From level 7 on.
    SaslSuper,
}

impl Identity {
    fn includes(&self, caller: &Self) -> bool {
        if let (Self::Named(name), Self::SaslSuper) = (self, caller) {
            return name.starts_with("sasl:");
        }
        let (Self::Network(network, bits), Self::Network(address, _)) = (self, caller) else { return self == caller };
        let (common, all) = match (network, address) {
            (IpAddr::V4(one), IpAddr::V4(other)) => ((one.to_bits() ^ other.to_bits()).leading_zeros(), u32::BITS),
            (IpAddr::V6(one), IpAddr::V6(other)) => ((one.to_bits() ^ other.to_bits()).leading_zeros(), u128::BITS),
            _ => return false,
        };
        common >= bits.map_or(all, u32::from)
    }

    /// Returns the length of a named identity without its scheme, or 0 for other identities.
    pub fn id_bytes(&self) -> usize {
        let Self::Named(name) = self else { return 0 };
        name.split_once(':').map_or(name.len(), |(_, id)| id.len())
    }

    /// Approximate bytes in memory, the same on every machine.
    pub(crate) fn bytes(&self) -> usize {
        32 + if let Self::Named(name) = self { name.len() } else { 0 }
    }
}

/// Grants permissions to the callers that have a given identity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclEntry {
    /// The granted permissions, as a bit set of the constants in [`permission`].
    pub permissions: u32,
    /// The callers that get these permissions.
    pub identity: Identity,
}

static OPEN: [AclEntry; 1] = [AclEntry { permissions: permission::ALL, identity: Identity::Anyone }];

/// A node's access control list. The default grants everything to everyone, and takes no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl(Option<Arc<[AclEntry]>>);

impl From<Vec<AclEntry>> for Acl {
    fn from(entries: Vec<AclEntry>) -> Self {
        Self((entries != OPEN).then(|| entries.into()))
    }
}

impl Acl {
    /// Returns the entries in their original order.
    pub fn entries(&self) -> &[AclEntry] {
        self.0.as_deref().unwrap_or(&OPEN)
    }

    /// Whether this is the open ACL: the default, which grants everything to everyone.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a caller with these identities has at least one of these permissions.
    pub fn allows(&self, ids: &[Identity], permissions: u32) -> bool {
        let mut granting = self.entries().iter().filter(|entry| entry.permissions & permissions != 0);
        granting.any(|entry| entry.identity == Identity::Anyone || ids.iter().any(|id| entry.identity.includes(id)))
            || ids.contains(&Identity::Superuser)
    }

    /// Approximate bytes in memory, the same on every machine. The open ACL counts as 0 bytes.
    pub fn bytes(&self) -> usize {
        self.0.iter().flat_map(|entries| entries.iter()).map(|entry| entry.identity.bytes()).sum()
    }
}

/// A node's ACLs before and after a change to the node. The ACLs decide which watchers may be
/// notified, and their size counts against quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeChange {
    /// The revision that created or deleted the node, or changed its data or its ACL.
    pub revision: Revision,
    /// The node's key.
    pub key: Bytes,
    /// The node's ACL before the revision; the open ACL if the node didn't exist.
    pub before: Acl,
    /// The node's ACL after the revision; the open ACL if the node was deleted.
    pub after: Acl,
    /// The parent's ACL at the time when the node was created or deleted. This ACL is empty if the
    /// same revision had already deleted the parent.
    pub parent: Acl,
}
