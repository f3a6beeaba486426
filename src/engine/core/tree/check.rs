//! Checks a [`Tree`] against the limits. Paths are checked in the plan, since a bad one is a
//! failure of its operation.

use super::command::{Action, Lifetime, Tree, TreeOp};
use crate::check::{check_end, check_limit, check_session};
use crate::limits::{self, ACL_ENTRIES_MAX, IDENTITIES_MAX, REQUEST_BYTES_MAX, TREE_OPS_MAX};
use crate::refusal::Refusal;

impl Tree {
    pub(crate) fn check(&self, level: u32) -> Result<(), Refusal> {
        self.session.map_or(Ok(()), check_session)?;
        check_limit("identities", self.ids.len(), IDENTITIES_MAX)?;
        check_limit("operations on nodes", self.ops.len(), TREE_OPS_MAX)?;
        check_limit("request bytes", self.bytes(), REQUEST_BYTES_MAX)?;
        self.ops.iter().try_for_each(|op| self.check_op(op, level))
    }

    fn check_op(&self, TreeOp { path, action }: &TreeOp, level: u32) -> Result<(), Refusal> {
        check_limit("value bytes", action.data().map_or(0, |data| data.len()), limits::at(level).value_bytes_max)?;
        check_limit("ACL entries", action.acl().map_or(0, |acl| acl.entries().len()), ACL_ENTRIES_MAX)?;
        let refuse = |why: &str| Err(Refusal::InvalidArgument(why.to_owned()));
        match action {
            Action::Create { lifetime: Lifetime::Ephemeral, .. } if self.session.is_none() => {
                refuse("an ephemeral node needs a session")
            }
            Action::Create { lifetime: Lifetime::TtlMs(ttl_ms), .. } => check_end(*ttl_ms, level),
            Action::Import(node) => match node.lifetime {
                Lifetime::Persistent => Ok(()),
                _ if path == "/" => refuse("the root is persistent"),
                Lifetime::Ephemeral => refuse("ephemeral nodes can't be imported"),
                Lifetime::Container => Ok(()),
                Lifetime::TtlMs(ttl_ms) => check_end(ttl_ms, level),
            },
            _ => Ok(()),
        }
    }
}
