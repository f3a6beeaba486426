//! Checks a [`Tree`] command against the limits. Paths are checked later, in the plan, because a
//! bad path is reported as the failure of one operation, not as a refusal of the command.

use super::acl::Acl;
use super::command::{Action, Lifetime, Tree, TreeOp};
use crate::check::{check_end, check_limit, check_session};
use crate::limits::{self, ACL_ENTRIES_MAX, IDENTITIES_MAX};
use crate::refusal::Refusal;

impl Tree {
    pub(crate) fn check(&self, level: u32) -> Result<(), Refusal> {
        self.session.map_or(Ok(()), check_session)?;
        check_limit("identities", self.ids.len(), IDENTITIES_MAX)?;
        check_limit("operations on nodes", self.ops.len(), limits::at(level).tree_ops_max)?;
        check_limit("request bytes", self.bytes(), limits::at(level).tree_bytes_max)?;
        self.ops.iter().try_for_each(|op| self.check_op(op, level))
    }

    fn check_op(&self, TreeOp { path, action }: &TreeOp, level: u32) -> Result<(), Refusal> {
        let (limits, entries) = (limits::at(level), action.acl().map_or(&[][..], Acl::entries));
        check_limit("value bytes", action.data().map_or(0, |data| data.len()), limits.node_data_bytes_max)?;
        check_limit("ACL entries", entries.len(), ACL_ENTRIES_MAX)?;
        let id_bytes = entries.iter().map(|entry| entry.identity.id_bytes()).max();
        check_limit("bytes of an ACL's id", id_bytes.unwrap_or(0), limits.acl_id_bytes_max)?;
        let refuse = |why: &str| Err(Refusal::InvalidArgument(why.to_owned()));
        match action {
            Action::Create { lifetime: Lifetime::Ephemeral, .. } if self.session.is_none() => {
                refuse("an ephemeral node needs a session")
            }
            Action::Create { lifetime: Lifetime::TtlMs(ms) | Lifetime::ContainerMs(ms), .. } => check_end(*ms, level),
            Action::Import(node) => match node.lifetime {
                Lifetime::Persistent => Ok(()),
                _ if path == "/" => refuse("the root is persistent"),
                Lifetime::Ephemeral => refuse("ephemeral nodes can't be imported"),
                Lifetime::Container => Ok(()),
                Lifetime::TtlMs(ms) | Lifetime::ContainerMs(ms) => check_end(ms, level),
            },
            _ => Ok(()),
        }
    }
}
