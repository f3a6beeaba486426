//! Permissions that must stay valid for as long as a watch or a wait runs.

use std::sync::Arc;

use ringfence_replica::Replica;

use super::{Principal, enter, has_tree, needs::Need};
use crate::{errors::ServiceError, member::Member};

/// The permission of a long-running request, which is checked again whenever the rules change.
/// That check ignores the token's age, or any other user's change would end the request.
pub struct Lasting {
    replica: Arc<Replica>,
    principal: Principal,
    need: Need,
    /// Revision of the rules at the last check; 0 before the first.
    rules: u64,
    /// Whether the need will widen when ZooKeeper's tree is founded.
    awaits_tree: bool,
}

impl Lasting {
    pub(crate) fn new(member: &Member, principal: &Principal, need: Need) -> Self {
        let awaits_tree = need.past_acls().is_some();
        Self { replica: member.replica.clone(), principal: principal.clone(), need, rules: 0, awaits_tree }
    }

    /// Checks the permission again if the rules have changed, or if the need has.
    pub fn check(&mut self) -> Result<(), ServiceError> {
        let now = enter(&self.replica, &self.principal)?;
        let has_widened = self.awaits_tree && now.enforced && has_tree(&self.replica);
        if now.rules != self.rules || has_widened {
            if now.enforced {
                #[cfg(madsim)]
                ringfence_probes::plant!(RecheckSeesExpiry => self.principal.check(&self.replica)?);
                self.principal.authorize_despite_expiry(&self.replica, std::slice::from_ref(&self.need))?;
            }
            self.rules = now.rules;
            self.awaits_tree &= !has_widened;
        }
        Ok(())
    }
}
