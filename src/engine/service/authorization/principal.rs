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
    /// Stored behind a pointer, since few requests have a trace.
    trace: Option<Arc<Trace>>,
}

/// Checks that a user's password record matches the password that the caller logged in with.
pub type Proof = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The reason why a token or certificate doesn't identify its bearer.
pub type Rejection = Cow<'static, str>;

/// Verifies a token again with its issuer's current keys, which may have changed since it was
/// accepted.
pub type Recheck = Box<dyn Fn() -> Result<(), Rejection> + Send + Sync>;

#[derive(Default)]
struct Known {
    /// Empty for an anonymous caller.
    name: String,
    has_the_machine: bool,
    /// The reason why the caller's credentials were rejected, if they were.
    rejected: Option<Rejection>,
    /// The token's expiry time, in seconds since 1970.
    until: Option<u64>,
    /// The token is accepted for this many seconds after its expiry, since clocks differ.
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
    /// The caller logged in with a password, and its user has since been deleted.
    deleted: bool,
}

impl Principal {
    /// Creates a principal from a certificate's name, a token's subject, or a user name.
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Known { name: name.into(), ..Known::default() }.into()
    }

    /// Creates the principal of an external issuer's token. It expires at `until`, in seconds since
    /// 1970, and is accepted for `leeway` seconds more.
    pub fn of_issuer(name: impl Into<String>, until: u64, leeway: u64, recheck: Recheck) -> Self {
        let (until, recheck) = (Some(until), Some(recheck));
        Known { name: name.into(), until, leeway, recheck, ..Known::default() }.into()
    }

    /// Creates the principal of a password login. It is valid until `until`, and while `proof`
    /// matches the user's password.
    pub fn proven(name: impl Into<String>, until: u64, proof: Proof) -> Self {
        Known { name: name.into(), until: Some(until), proof: Some(proof), ..Known::default() }.into()
    }

    /// Creates an operator with the machine token, who may do everything. Operators use it to
    /// recover from a lockout.
    #[cfg(any(test, not(madsim)))]
    pub(crate) fn of_the_machine() -> Self {
        Known { has_the_machine: true, ..Known::default() }.into()
    }

    /// Creates a caller whose credentials were rejected. Its requests fail with this reason once
    /// rules are enforced.
    pub fn rejected(why: impl Into<Rejection>) -> Self {
        Known { rejected: Some(why.into()), ..Known::default() }.into()
    }

    /// Returns the same caller, for a request in this trace.
    #[must_use]
    pub fn in_trace(self, trace: Option<Trace>) -> Self {
        Self { trace: trace.map(Arc::new), ..self }
    }

    /// The request's trace, if it has one.
    pub fn trace(&self) -> Option<Trace> {
        self.trace.as_deref().copied()
    }

    /// Empty for an anonymous caller.
    pub fn name(&self) -> &str {
        &self.known.name
    }

    /// Whether the caller has the machine token, which allows everything regardless of the rules.
    pub fn has_the_machine(&self) -> bool {
        self.known.has_the_machine
    }

    /// The token's expiry time, in milliseconds since 1970. `None` without a token, and for the
    /// machine token.
    pub fn until_wall_ms(&self) -> Option<u64> {
        Some(self.known.until?.saturating_mul(1000))
    }

    /// Checks the caller's credentials against the locally applied state.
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

    /// Checks the caller's credentials and these permissions against the locally applied rules.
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

    /// Whether the caller's user was deleted. Its sessions then expire, even those that hold locks.
    pub(crate) fn is_deleted(&self, replica: &Replica) -> bool {
        self.known.proof.is_some() && self.standing(replica).deleted
    }

    pub(crate) fn is_admin(&self, replica: &Replica) -> bool {
        Need::Admin.is_met(&self.standing(replica).grants)
    }

    /// Whether the locally applied rules grant this permission, even if they aren't enforced.
    pub(crate) fn has(&self, replica: &Replica, need: &Need) -> bool {
        self.has_the_machine() || need.is_met(&self.standing(replica).grants)
    }

    fn standing(&self, replica: &Replica) -> Arc<Standing> {
        let rules = replica.rules().rules;
        let known = self.known.standing.read().clone();
        // The initial cache entry is valid for a cluster without rules, but hasn't checked any
        // proof.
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
        // Keep the newer entry: a lookup that began earlier may finish later.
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

/// Returns the current time in seconds since 1970.
pub(crate) fn now() -> u64 {
    wall_ms() / 1000
}
