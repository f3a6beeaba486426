//! Changes of users, roles and rules.

use std::sync::Arc;

use bytes::Bytes;

use super::{AccessChange, Caller, Quotas, Role, Rule, Rules, User};
use crate::check::{check_limit, check_span};
use crate::levels::LEVEL_ACCESS;
use crate::limits::{
    PASSWORD_HASH_BYTES_MAX, PRINCIPAL_BYTES_MAX, QUOTA_RATE_MAX, ROLES_MAX, RULES_PER_ROLE_MAX, USER_ROLES_MAX,
    USERS_MAX,
};
use crate::outcome::Reply;
use crate::refusal::Refusal;
use crate::step::Step;

/// The tag of access changes in the running hash. Tags must be unique across modules.
const TAG_ACCESS: u8 = 50;

impl AccessChange {
    /// See [`crate::Command::check`].
    pub(crate) fn check(&self, level: u32) -> Result<(), Refusal> {
        match self {
            Self::PutUser(User { name, password, roles }) => {
                check_limit("principal bytes", name.len(), PRINCIPAL_BYTES_MAX)?;
                check_limit("password hash bytes", password.len(), PASSWORD_HASH_BYTES_MAX)?;
                check_limit("roles of a user", roles.len(), USER_ROLES_MAX)
            }
            Self::PutRole(Role { name, rules }) => {
                if name.is_empty() {
                    return Err(Refusal::InvalidName("a role's name must not be empty".to_owned()));
                }
                check_limit("name bytes", name.len(), PRINCIPAL_BYTES_MAX)?;
                check_limit("rules of a role", rules.len(), RULES_PER_ROLE_MAX)?;
                rules.iter().try_for_each(|rule| check_span(&rule.span, level))
            }
            Self::AddPassword { password, .. } => {
                check_limit("password hash bytes", password.len(), PASSWORD_HASH_BYTES_MAX)
            }
            Self::SetQuotas { quotas, .. } => check_quotas(quotas),
            Self::RetirePassword(_) | Self::DeleteUser(_) | Self::DeleteRole(_) | Self::Enforce(_) => Ok(()),
        }
    }
}

fn check_quotas(quotas: &Quotas) -> Result<(), Refusal> {
    // An admin with such a quota couldn't remove it again.
    if quotas.requests == Some(0) {
        return Err(Refusal::InvalidArgument("a quota must allow at least one request a second".to_owned()));
    }
    let requests = usize::try_from(quotas.requests.unwrap_or(0)).unwrap_or(usize::MAX);
    check_limit("requests a second in a quota", requests, QUOTA_RATE_MAX)
}

impl Rules {
    /// Returns the rules after a change, or a refusal if the change names an unknown user or role.
    /// The rules store copies of the change's bytes, because a slice of a message would keep the
    /// whole message in memory.
    pub fn changed(&self, change: &AccessChange) -> Result<Self, Refusal> {
        let mut rules = self.clone();
        rules.revision += 1;
        match change {
            AccessChange::PutUser(user) => {
                if let Some(unknown) = user.roles.iter().find(|role| !rules.roles.contains_key(*role)) {
                    return Err(Refusal::RoleUnknown(unknown.clone()));
                }
                if self.users.get(&user.name).is_some_and(|old| old.password != user.password) {
                    rules.old_passwords.remove(&user.name);
                }
                let password = Bytes::copy_from_slice(&user.password);
                rules.users.insert(user.name.clone(), Arc::new(User { password, ..user.clone() }));
                check_limit("users", rules.users.len(), USERS_MAX)?;
            }
            AccessChange::AddPassword { user: name, password } => {
                let user = self.users.get(name).ok_or_else(|| Refusal::UserUnknown(name.clone()))?;
                // A third password would end the logins with the first, which nobody has asked for.
                if self.old_passwords.contains_key(name) {
                    return Err(Refusal::InvalidArgument(format!(
                        "{name} has two passwords; retire the old one first"
                    )));
                }
                if !user.password.is_empty() {
                    rules.old_passwords.insert(name.clone(), user.password.clone());
                }
                let password = Bytes::copy_from_slice(password);
                rules.users.insert(name.clone(), Arc::new(User { password, ..User::clone(user) }));
            }
            AccessChange::RetirePassword(name) => {
                self.users.get(name).ok_or_else(|| Refusal::UserUnknown(name.clone()))?;
                rules.old_passwords.remove(name);
            }
            AccessChange::DeleteUser(name) => {
                rules.old_passwords.remove(name);
                rules.users.remove(name).ok_or_else(|| Refusal::UserUnknown(name.clone()))?;
            }
            AccessChange::PutRole(role) => {
                let own = role.rules.iter().map(|rule| Rule { span: rule.span.copied(), ..*rule }).collect();
                rules.roles.insert(role.name.clone(), Arc::new(Role { name: role.name.clone(), rules: own }));
                check_limit("roles", rules.roles.len(), ROLES_MAX)?;
            }
            AccessChange::SetQuotas { role, quotas } => {
                self.roles.get(role).ok_or_else(|| Refusal::RoleUnknown(role.clone()))?;
                if *quotas == Quotas::default() {
                    rules.quotas.remove(role);
                } else {
                    rules.quotas.insert(role.clone(), *quotas);
                }
            }
            AccessChange::DeleteRole(name) => {
                rules.quotas.remove(name);
                rules.roles.remove(name).ok_or_else(|| Refusal::RoleUnknown(name.clone()))?;
                let had: Vec<_> = rules.users.values().filter(|user| user.roles.contains(name)).cloned().collect();
                for user in had {
                    let mut user = User::clone(&user);
                    user.roles.retain(|role| role != name);
                    rules.users.insert(user.name.clone(), Arc::new(user));
                }
            }
            AccessChange::Enforce(enforced) => rules.enforced = *enforced,
        }
        Ok(rules)
    }
}

impl Step<'_> {
    /// Applies an access change, unless it would lock somebody out.
    pub fn change_access(&mut self, change: &AccessChange, by: Option<&Caller>) -> Result<Reply, Refusal> {
        let (before, level) = (&self.state.rules, self.state.level);
        let mut rules = before.changed(change)?;
        if locks_out(before, &rules, by, level) {
            return Err(Refusal::LocksOut);
        }
        if level >= LEVEL_ACCESS {
            rules.note_losses(before, change);
        }
        self.state.rules = rules;
        self.digest.tag(TAG_ACCESS).access(change);
        #[cfg(madsim)]
        ringfence_probes::effects::note(|effects| {
            effects.rules.push((self.state.rules.revision, self.state.keyspace.revision));
        });
        Ok(Reply::AccessChanged { revision: self.state.rules.revision })
    }
}

/// Whether a change turns enforcement on for a caller who is no admin, or leaves enforced rules
/// without an admin.
///
/// From level 6 on, a new cluster can begin closed: its leader turns enforcement on without a
/// caller. The first admin then takes several changes, and none of them locks anybody out.
fn locks_out(before: &Rules, after: &Rules, by: Option<&Caller>, level: u32) -> bool {
    if !after.enforced {
        return false;
    }
    let turns_on = !before.enforced;
    if turns_on && by.is_some_and(|by| !by.is_machine && !after.is_admin(&by.principal)) {
        return true;
    }
    !after.has_admin() && (level < LEVEL_ACCESS || if turns_on { by.is_some() } else { before.has_admin() })
}
