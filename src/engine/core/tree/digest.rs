//! Encodes the tree's commands and records canonically, for hashing.

use core::net::IpAddr;

use bytes::Bytes;

use super::acl::{Acl, Identity};
use super::command::{Action, Imported, Lifetime, Tree, TreeOp};
use super::records::NodeRecord;
use crate::hash::Digest;

impl Digest {
    pub fn tree(&mut self, Tree { session, ids, ops }: &Tree) {
        self.session(*session).number(ids.len() as u64);
        for id in ids {
            self.identity(id);
        }
        for TreeOp { path, action } in ops {
            self.bytes(path).action(action);
        }
    }

    fn action(&mut self, action: &Action) -> &mut Self {
        let expected = |version: &Option<u32>| version.map_or(u64::MAX, u64::from);
        match action {
            Action::Found => self.tag(0),
            Action::Create { data, acl, lifetime, sequential } => {
                self.tag(1).data(data).acl(acl).lifetime(*lifetime).flag(*sequential)
            }
            Action::Delete { version } => self.tag(2).number(expected(version)),
            Action::SetData { data, version } => self.tag(3).data(data).number(expected(version)),
            Action::SetAcl { acl, version } => self.tag(4).acl(acl).number(expected(version)),
            Action::Check { version } => self.tag(5).number(expected(version)),
            Action::Import(node) => {
                let Imported { data, acl, lifetime, version, acl_version, creates, created_wall_ms, modified_wall_ms } =
                    &**node;
                self.tag(6).data(data).acl(acl).lifetime(*lifetime);
                self.number((*version).into()).number((*acl_version).into()).number(*creates);
                self.number(*created_wall_ms).number(*modified_wall_ms)
            }
        }
    }

    pub fn node(&mut self, record: &NodeRecord) {
        self.number(record.creates).number(record.children_revision);
        self.number(record.created_wall_ms).number(record.imported_wall_ms);
        self.number(record.version_ahead.into()).number(record.acl_version.into());
        self.acl(&record.acl).lifetime(record.lifetime).flag(record.is_null);
    }

    fn data(&mut self, data: &Option<Bytes>) -> &mut Self {
        self.flag(data.is_some()).bytes(data.as_deref().unwrap_or_default())
    }

    fn acl(&mut self, acl: &Acl) -> &mut Self {
        self.number(acl.entries().len() as u64);
        acl.entries()
            .iter()
            .fold(self, |digest, entry| digest.number(entry.permissions.into()).identity(&entry.identity))
    }

    fn identity(&mut self, identity: &Identity) -> &mut Self {
        match identity {
            Identity::Anyone => self.tag(0),
            Identity::Superuser => self.tag(4),
            Identity::SaslSuper => self.tag(5),
            Identity::Named(name) => self.tag(1).bytes(name.as_bytes()),
            Identity::Network(IpAddr::V4(address), bits) => self.tag(2).bytes(&address.octets()).bytes(bits.as_slice()),
            Identity::Network(IpAddr::V6(address), bits) => self.tag(3).bytes(&address.octets()).bytes(bits.as_slice()),
        }
    }

    fn lifetime(&mut self, lifetime: Lifetime) -> &mut Self {
        match lifetime {
            Lifetime::Persistent => self.tag(0),
            Lifetime::Ephemeral => self.tag(1),
            Lifetime::Container => self.tag(2),
            Lifetime::TtlMs(ttl_ms) => self.tag(3).number(ttl_ms),
            Lifetime::ContainerMs(after_ms) => self.tag(4).number(after_ms),
        }
    }
}
