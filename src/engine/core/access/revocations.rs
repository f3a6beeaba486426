//! Remembers when each caller last lost a right, from level 6 on.
//!
//! A request names the revision of the rules that allowed it. It still holds if its caller has lost
//! nothing since. Without this record, frequent changes would refuse everybody's requests for ever.
//!
//! Invariant: a caller's revision here is at least that of the last change that took a right or a
//! password from it. A higher one only costs a retry.

use super::{AccessChange, Revoked, Rules};

impl Rules {
    /// Whether the caller has lost no right since this revision of the rules.
    pub fn has_kept_rights(&self, principal: &str, since: u64) -> bool {
        let own = match self.users.contains_key(principal) {
            true => Revoked::User(principal.to_owned()),
            false => Revoked::Strangers,
        };
        let has_lost = |revoked| self.revocations.get(revoked).is_some_and(|revision| *revision > since);
        since <= self.revision && !has_lost(&Revoked::Everybody) && !(self.enforced && has_lost(&own))
    }

    /// Records the losses of the change that turned `before` into these rules.
    pub(super) fn note_losses(&mut self, before: &Self, change: &AccessChange) {
        let user = |name: &String| Revoked::User(name.clone());
        let holders_of = |role: &String| {
            let holders = before.users.values().filter(|holder| holder.roles.contains(role));
            holders.map(|holder| user(&holder.name)).collect()
        };
        let losers: Vec<Revoked> = match change {
            AccessChange::PutUser(new) => match before.users.get(&new.name) {
                Some(old) if old.password == new.password && is_within(&old.roles, &new.roles) => Vec::new(),
                Some(_) => vec![user(&new.name)],
                None => {
                    // A user of this name may have been deleted a moment ago.
                    let deleted = before.revocations.get(&Revoked::Strangers);
                    self.revocations.extend(deleted.map(|revision| (user(&new.name), *revision)));
                    Vec::new()
                }
            },
            AccessChange::AddPassword { .. } | AccessChange::SetQuotas { .. } => Vec::new(),
            AccessChange::RetirePassword(name) => vec![user(name)],
            AccessChange::DeleteUser(name) => {
                self.revocations.remove(&user(name));
                vec![Revoked::Strangers]
            }
            AccessChange::PutRole(new) => match before.roles.get(&new.name) {
                Some(old) if !is_within(&old.rules, &new.rules) => holders_of(&new.name),
                _ => Vec::new(),
            },
            AccessChange::DeleteRole(name) => holders_of(name),
            AccessChange::Enforce(enforced) if *enforced == before.enforced => Vec::new(),
            AccessChange::Enforce(_) => vec![Revoked::Everybody],
        };
        let revision = self.revision;
        self.revocations.extend(losers.into_iter().map(|loser| (loser, revision)));
    }
}

fn is_within<T: PartialEq>(old: &[T], new: &[T]) -> bool {
    old.iter().all(|item| new.contains(item))
}
