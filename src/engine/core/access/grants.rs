//! A principal's permissions, merged from the rules of all its roles.

use super::{Quotas, Rights, Rules};
use crate::command::Span;
use crate::keyspace::span::{Interval, IntervalSet};
use crate::query::Query;
use crate::refusal::Refusal;
use crate::state::State;

/// A principal's permissions, whether or not rules are enforced. The permissions stay valid until
/// the rules change, so callers can cache them across requests.
#[derive(Clone, Debug, Default)]
pub struct Grants {
    /// The revision of the rules that these permissions come from. Put it in
    /// [`super::Caller::rules`].
    pub rules: u64,
    /// Whether the principal is a user with at least one role.
    pub known: bool,
    /// The quotas that the principal's roles set.
    pub quotas: Quotas,
    admin: bool,
    read: IntervalSet,
    write: IntervalSet,
    lock: IntervalSet,
}

/// Reads a principal's permissions. Answer: [`Grants`].
#[derive(Clone, Debug)]
pub struct GrantsOf<'a>(pub &'a str);

/// Reads the rules' revision, and whether they are enforced. Answer: [`InForceAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct InForce;

/// Answers [`InForce`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InForceAnswer {
    /// Revision of the rules; 0 if there never were any.
    pub rules: u64,
    /// Whether the rules are enforced.
    pub enforced: bool,
}

impl Grants {
    /// Whether the principal has all these rights on all these keys, from one rule or several
    /// combined.
    pub fn allow(&self, span: &Span, rights: Rights) -> bool {
        let Rights { read, write, lock, admin } = rights;
        let covers = |needed: bool, keys: &IntervalSet| {
            !needed
                || match span {
                    Span::Key(key) => keys.contains(key),
                    span => keys.covers(&Interval::from(span)),
                }
        };
        (!admin || self.admin) && covers(read, &self.read) && covers(write, &self.write) && covers(lock, &self.lock)
    }
}

impl Rules {
    pub fn grants(&self, principal: &str) -> Grants {
        let known = self.users.get(principal).is_some_and(|user| !user.roles.is_empty());
        let (rules, admin) = (self.revision, self.is_admin(principal));
        let mut grants = Grants { rules, known, admin, quotas: self.quotas_of(principal), ..Grants::default() };
        for rule in self.rules_of(principal) {
            let (keys, Rights { read, write, lock, .. }) = (Interval::from(&rule.span), rule.rights);
            for (has, granted) in [(read, &mut grants.read), (write, &mut grants.write), (lock, &mut grants.lock)] {
                if has {
                    granted.add(&keys);
                }
            }
        }
        grants
    }

    /// Of the roles that set a quota, the largest counts.
    fn quotas_of(&self, principal: &str) -> Quotas {
        let roles = self.users.get(principal).into_iter().flat_map(|user| &user.roles);
        let all = roles.filter_map(|role| self.quotas.get(role));
        all.fold(Quotas::default(), |most, quotas| most.combine(*quotas, |_, one, other| one.max(other)))
    }
}

impl Query for GrantsOf<'_> {
    type Answer = Grants;

    fn answer(&self, state: &State) -> Result<Grants, Refusal> {
        Ok(state.rules.grants(self.0))
    }
}

impl Query for InForce {
    type Answer = InForceAnswer;

    fn answer(&self, state: &State) -> Result<InForceAnswer, Refusal> {
        Ok(InForceAnswer { rules: state.rules.revision, enforced: state.rules.enforced })
    }
}
