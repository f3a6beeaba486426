//! What one principal may do, put together from the rules of all its roles.

use super::{Rights, Rules};
use crate::command::Span;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::span::{Interval, IntervalSet};
use crate::state::State;

/// What a principal may do by the rules, enforced or not, until they change: for whoever asks it of
/// each request.
#[derive(Clone, Debug, Default)]
pub struct Grants {
    /// Revision of the rules, for [`super::Caller::rules`].
    pub rules: u64,
    /// It is a user with a role.
    pub known: bool,
    admin: bool,
    read: IntervalSet,
    write: IntervalSet,
    lock: IntervalSet,
}

/// What this principal may do. Answer: [`Grants`].
#[derive(Clone, Debug)]
pub struct GrantsOf<'a>(pub &'a str);

/// Whether rules are enforced, and which. Answer: [`InForceAnswer`].
#[derive(Clone, Copy, Debug)]
pub struct InForce;

/// Answers [`InForce`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InForceAnswer {
    /// Revision of the rules; 0 if there never were any.
    pub rules: u64,
    /// They are enforced.
    pub enforced: bool,
}

impl Grants {
    /// It may do all this with all of these keys, by one rule or by several together.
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
        let mut grants = Grants { rules, known, admin, ..Grants::default() };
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
