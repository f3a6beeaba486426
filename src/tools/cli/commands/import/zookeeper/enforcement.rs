//! Finds out whether ZooKeeper enforces its ACLs.
//!
//! With `skipACL` it stores them, and checks none. Its clients then need no login, and the cluster
//! would lock them out of the copied nodes.

use ringfence_zookeeper_wire::{Acl, Request, Stat, code, perms};

use super::connection::Dialer;
use crate::commands::import::error::ImportError;

pub const UNENFORCED: &str = "ZooKeeper lets a client without a password pass its ACL, as with skipACL, and the \
                              cluster doesn't; its data is copied";
/// A write with this version fails after the check of the ACL, and changes nothing.
const NO_VERSION: i32 = -2;

pub struct Enforcement {
    /// Connects without the passwords.
    stranger: Dialer,
    is_skipped: Option<bool>,
}

impl Enforcement {
    pub fn new(dialer: &Dialer) -> Self {
        let stranger = Dialer { hosts: dialer.hosts.clone(), tls: dialer.tls.clone(), logins: Vec::new() };
        Self { stranger, is_skipped: None }
    }

    /// Whether ZooKeeper lets a stranger do what this node's ACL denies. One node's answer counts
    /// for all.
    pub async fn is_skipped(&mut self, path: &str, acl: &[Acl], stat: &Stat) -> Result<bool, ImportError> {
        // The import's own address or certificate may match an entry.
        let may_match = |entry: &&Acl| matches!(entry.scheme.as_str(), "world" | "ip" | "x509");
        let allowed = acl.iter().filter(may_match).fold(0, |all, entry| all | entry.perms);
        let path = path.to_owned();
        let denied = if allowed & perms::READ == 0 {
            Request::GetData { path, watch: false }
        } else if allowed & perms::WRITE == 0 && stat.version >= 0 {
            Request::SetData { path, data: None, version: NO_VERSION }
        } else {
            return Ok(false);
        };
        if self.is_skipped.is_none() {
            let mut connection = self.stranger.connect().await?;
            self.is_skipped = match connection.ask(denied).await? {
                Ok(_) | Err(code::BAD_VERSION) => Some(true),
                Err(code::NO_NODE) => None,
                Err(_) => Some(false),
            };
            connection.close().await;
        }
        Ok(self.is_skipped == Some(true))
    }
}
