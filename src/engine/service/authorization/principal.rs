//! The caller of a request.

use std::{borrow::Cow, sync::Arc};

use parking_lot::RwLock;
use ringfence_core::access::{Grants, GrantsOf, UserNamed};
use ringfence_replica::Replica;

use super::needs::Need;
use crate::{errors::ServiceError, proposer::wall_ms, trace::Trace};

/// The caller of a request. Clones share its cached grants.
#[derive(Clone, Default)]
pub struct Principal {
    known: Arc<Known>,
    /// Apart, since few have one.
    trace: Option<Arc<Trace>>,
}

/// Checks that a user's password record matches the password that the caller logged in with.
pub type Proof = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// Why a token or a certificate says nothing about its bearer.
pub type Rejection = Cow<'static, str>;

/// Checks a token again by the keys of its issuer, which may have changed since it was taken.
pub type Recheck = Box<dyn Fn() -> Result<(), Rejection> + Send + Sync>;

#[derive(Default)]
struct Known {
    /// Empty for an anonymous caller.
    name: String,
    has_the_machine: bool,
    /// Why what it showed says nothing.
    rejected: Option<Rejection>,
    /// When its token ends, in seconds since 1970.
    until: Option<u64>,
    /// The token is taken for so many seconds after its end, since clocks differ.
    leeway: u64,
    proof: Option<Proof>,
    recheck: Option<Recheck>,
    standing: RwLock<Arc<Standing>>,
}

/// The caller's grants, cached for one revision of the rules.
#[derive(Default)]
struct Standing {
    grants: Grants,
    disproved: bool,
    /// It logged in by a password, and there is no such user any more.
    deleted: bool,
}

impl Principal {
    /// A certificate's name, a token's subject, or a user.
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Known { name: name.into(), ..Known::default() }.into()
    }

    /// The subject of another issuer's token that ends at a second since 1970, and is taken for
    /// `leeway` seconds more.
    pub fn of_issuer(name: impl Into<String>, until: u64, leeway: u64, recheck: Recheck) -> Self {
        let (until, recheck) = (Some(until), Some(recheck));
        Known { name: name.into(), until, leeway, recheck, ..Known::default() }.into()
    }

    /// A user, as long as it has the password of this proof.
    pub fn proven(name: impl Into<String>, until: u64, proof: Proof) -> Self {
        Known { name: name.into(), until: Some(until), proof: Some(proof), ..Known::default() }.into()
    }

    /// An operator with the machine's token, who may do everything: the way back in after a
    /// lockout.
    #[cfg(any(test, not(madsim)))]
    pub(crate) fn of_the_machine() -> Self {
        Known { has_the_machine: true, ..Known::default() }.into()
    }

    /// Somebody who showed what says nothing, for this reason. It is told once rules are enforced.
    pub fn rejected(why: impl Into<Rejection>) -> Self {
        Known { rejected: Some(why.into()), ..Known::default() }.into()
    }

    /// The same, in a request of this trace.
    #[must_use]
    pub fn in_trace(self, trace: Option<Trace>) -> Self {
        Self { trace: trace.map(Arc::new), ..self }
    }

    /// The trace of its request, if somebody wants to know.
    pub fn trace(&self) -> Option<Trace> {
        self.trace.as_deref().copied()
    }

    /// Empty for an anonymous caller.
    pub fn name(&self) -> &str {
        &self.known.name
    }

    /// It may do everything, whatever the rules say.
    pub fn has_the_machine(&self) -> bool {
        self.known.has_the_machine
    }

    /// When its token ends, in milliseconds since 1970. `None` without one, and for the machine's.
    pub fn until_wall_ms(&self) -> Option<u64> {
        Some(self.known.until?.saturating_mul(1000))
    }

    /// Checks that its credentials are valid now, by the locally applied state.
    ///
    /// # Errors
    /// [`ServiceError::Unidentified`].
    pub(crate) fn check(&self, replica: &Replica) -> Result<(), ServiceError> {
        let unidentified = |why| Err(ServiceError::Unidentified(why));
        let Known { rejected, until, leeway, proof, recheck, .. } = &*self.known;
        if let Some(why) = rejected {
            return unidentified(why.clone());
        }
        if until.is_some_and(|until| until.saturating_add(*leeway) < now()) {
            return unidentified("the token has expired".into());
        }
        if proof.is_some() && self.standing(replica).disproved {
            return unidentified("the token was given for a password that isn't the user's any more".into());
        }
        recheck.as_ref().map_or(Ok(()), |recheck| recheck()).map_err(ServiceError::Unidentified)
    }

    /// Whether it may do all of this by the rules that are applied here.
    pub(crate) fn judge(&self, replica: &Replica, needs: &[Need]) -> Result<(), ServiceError> {
        if self.has_the_machine() {
            return Ok(());
        }
        self.check(replica)?;
        let standing = self.standing(replica);
        let is_met = |need: &Need| need.is_met(&standing.grants) || (*need == Need::Login && !self.name().is_empty());
        match needs.iter().find(|need| !is_met(need)) {
            Some(need) => Err(ServiceError::Forbidden { principal: self.name().to_owned(), what: need.to_string() }),
            None => Ok(()),
        }
    }

    /// Its sessions run out, also those that hold locks.
    pub(crate) fn is_deleted(&self, replica: &Replica) -> bool {
        self.known.proof.is_some() && self.standing(replica).deleted
    }

    pub(crate) fn is_admin(&self, replica: &Replica) -> bool {
        Need::Admin.is_met(&self.standing(replica).grants)
    }

    /// It has this right by the rules that are applied here, enforced or not.
    pub(crate) fn has(&self, replica: &Replica, need: &Need) -> bool {
        self.has_the_machine() || need.is_met(&self.standing(replica).grants)
    }

    fn standing(&self, replica: &Replica) -> Arc<Standing> {
        let rules = replica.rules().rules;
        let known = self.known.standing.read().clone();
        // The initial standing fits a cluster without rules, but it hasn't checked any proof.
        if known.grants.rules == rules && (rules != 0 || self.known.proof.is_none()) {
            return known;
        }
        let grants = replica.read(&GrantsOf(self.name())).unwrap_or_default();
        let (mut disproved, mut deleted) = (false, false);
        if let Some(proof) = &self.known.proof {
            let user = replica.read(&UserNamed(self.name().to_owned()));
            deleted = user.is_err();
            disproved = !user.is_ok_and(|user| proof(&user.password));
        }
        let standing = Arc::new(Standing { grants, disproved, deleted });
        // A look that began before may end later.
        let mut last = self.known.standing.write();
        if last.grants.rules < standing.grants.rules {
            *last = standing.clone();
        }
        standing
    }
}

impl From<Known> for Principal {
    fn from(known: Known) -> Self {
        Self { known: Arc::new(known), trace: None }
    }
}

impl std::fmt::Debug for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Principal").field(&self.name()).finish()
    }
}

/// Seconds since 1970.
pub(crate) fn now() -> u64 {
    wall_ms() / 1000
}
