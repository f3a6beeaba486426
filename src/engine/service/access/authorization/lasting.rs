//! Permissions that must stay valid for as long as a watch or a wait runs.

use std::sync::Arc;

use ringfence_replica::Replica;

use super::{Principal, needs::Need};
use crate::{errors::ServiceError, member::Member};

/// The permission of a long-running request, which is checked again whenever the rules change.
pub struct Lasting {
    replica: Arc<Replica>,
    principal: Principal,
    need: Need,
    /// Revision of the rules at the last check; 0 before the first.
    rules: u64,
}

impl Lasting {
    pub(crate) fn new(member: &Member, principal: &Principal, need: Need) -> Self {
        Self { replica: member.replica.clone(), principal: principal.clone(), need, rules: 0 }
    }

    /// Checks the permission again if the rules have changed.
    pub fn check(&mut self) -> Result<(), ServiceError> {
        let now = self.replica.rules();
        if now.rules != self.rules {
            if now.enforced {
                self.principal.authorize(&self.replica, std::slice::from_ref(&self.need))?;
            }
            self.rules = now.rules;
        }
        Ok(())
    }
}
