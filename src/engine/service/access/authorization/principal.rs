//! The caller of a request.

use std::{
    borrow::Cow,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::RwLock;
use ringfence_core::{
    access::{Grants, GrantsOf, HasUsers, PasswordsOf, Quotas},
    tree::NodeCount,
};
use ringfence_replica::Replica;

use super::{audience::Audience, needs::Need};
use crate::{
    errors::ServiceError,
    proposer::wall_ms,
    telemetry::trace::{Trace, TraceSpan},
};

/// Follows a refusal in a cluster that has roles on, but no users.
const NO_USERS: &str = ". The cluster has no users yet. With a member's machine token, its operator can add an admin \
                        (`ringfence access on --admin NAME`), or open it (`ringfence access off`, and trusted_network = \
                        \"all\")";

/// The caller of a request. Clones share one cache of the caller's grants.
#[derive(Clone, Default)]
pub struct Principal {
    identity: Arc<Identity>,
    /// The request's trace. It is behind a pointer to keep `Principal` small, since few requests
    /// have one.
    trace: Option<Arc<Trace>>,
    origin: Origin,
    /// A ZooKeeper client's login. It names an author, and grants nothing.
    alias: Option<Arc<String>>,
}

/// Where a caller's connection comes from. A login on that connection doesn't change it. The
/// default is for this member's own requests.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin {
    pub(crate) address: Option<IpAddr>,
    /// The audience of the caller's port if the caller is outside it, and else everybody.
    pub(crate) outside: Audience,
}

/// A callback that checks whether a user's stored password record still matches the password that
/// the caller logged in with.
pub type Proof = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The reason why a token or certificate doesn't identify its bearer.
pub type Rejection = Cow<'static, str>;

/// A callback that verifies a token again with the issuer's current keys. Those keys may have
/// changed since the token was first accepted.
pub type Recheck = Box<dyn Fn() -> Result<(), Rejection> + Send + Sync>;

#[derive(Default)]
struct Identity {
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
    /// The second in which a use of the password was last reported.
    reported: AtomicU64,
    cached_grants: RwLock<Arc<CachedGrants>>,
}

/// The caller's grants, cached for one revision of the rules.
#[derive(Default)]
struct CachedGrants {
    grants: Grants,
    /// The record of the password that the caller logged in with, while the user has it.
    password: Option<Bytes>,
    /// The caller logged in with a password, and that user has since been deleted.
    deleted: bool,
}

impl Principal {
    /// Creates a principal from a certificate's name, a token's subject, or a user name.
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Identity { name: name.into(), ..Identity::default() }.into()
    }

    /// Creates a principal from an external issuer's token. The token expires at `until`, in
    /// seconds since 1970, and is accepted for `leeway` seconds more.
    pub fn of_issuer(name: impl Into<String>, until: u64, leeway: u64, recheck: Recheck) -> Self {
        let (until, recheck) = (Some(until), Some(recheck));
        Identity { name: name.into(), until, leeway, recheck, ..Identity::default() }.into()
    }

    /// Creates a principal for a password login. The principal is valid until the time `until`, but
    /// only as long as `proof` accepts one of the user's password records.
    pub fn proven(name: impl Into<String>, until: u64, proof: Proof) -> Self {
        Identity { name: name.into(), until: Some(until), proof: Some(proof), ..Identity::default() }.into()
    }

    /// Creates the principal for a caller with the machine token, who may do everything. Operators
    /// use that token to recover from a lockout.
    pub fn of_the_machine() -> Self {
        Identity { has_the_machine: true, ..Identity::default() }.into()
    }

    /// Creates a caller whose credentials were rejected. Its requests fail with this reason once
    /// rules are enforced.
    pub fn rejected(why: impl Into<Rejection>) -> Self {
        Identity { rejected: Some(why.into()), ..Identity::default() }.into()
    }

    #[must_use]
    pub fn in_trace(self, trace: Option<Trace>) -> Self {
        Self { trace: trace.map(Arc::new), ..self }
    }

    #[must_use]
    pub(crate) fn at(self, origin: Origin) -> Self {
        let address = origin.address.map(|address| address.to_canonical());
        Self { origin: Origin { address, ..origin }, ..self }
    }

    pub(crate) fn origin(&self) -> Origin {
        self.origin
    }

    pub(super) fn rejection(&self) -> Option<&str> {
        self.identity.rejected.as_deref()
    }

    #[must_use]
    pub(crate) fn alias(self, alias: Arc<String>) -> Self {
        Self { alias: Some(alias), ..self }
    }

    /// The user's name, or else the alias.
    pub(super) fn author(&self) -> &str {
        self.alias.as_deref().filter(|_| self.name().is_empty()).map_or(self.name(), String::as_str)
    }

    /// The address that the caller's connection comes from, never as IPv4 mapped into IPv6. `None`
    /// for this member's own requests.
    pub fn address(&self) -> Option<IpAddr> {
        self.origin.address
    }

    pub fn trace(&self) -> Option<Trace> {
        self.trace.as_deref().copied()
    }

    /// Starts a span in the request's trace, if that is recorded.
    pub(crate) fn span(&self) -> Option<TraceSpan> {
        self.trace()?.span(std::time::Instant::now())
    }

    /// The user's name; empty for an anonymous caller.
    pub fn name(&self) -> &str {
        &self.identity.name
    }

    /// Whether the caller has the machine token, which allows everything regardless of the rules.
    pub fn has_the_machine(&self) -> bool {
        self.identity.has_the_machine
    }

    /// The token's expiry time, in milliseconds since 1970. `None` if the caller has no token, or
    /// has the machine token.
    pub fn until_wall_ms(&self) -> Option<u64> {
        Some(self.identity.until?.saturating_mul(1000))
    }

    /// Checks the caller's credentials against the locally applied state.
    pub(crate) fn check(&self, replica: &Replica) -> Result<(), ServiceError> {
        self.check_age()?;
        self.check_despite_expiry(replica)
    }

    fn check_age(&self) -> Result<(), ServiceError> {
        if self.has_expired() { Err(ServiceError::Unidentified("the token has expired".into())) } else { Ok(()) }
    }

    pub(super) fn has_expired(&self) -> bool {
        self.identity.until.is_some_and(|until| until.saturating_add(self.identity.leeway) < now())
    }

    /// Checks all of the caller's credentials but their age.
    pub(crate) fn check_despite_expiry(&self, replica: &Replica) -> Result<(), ServiceError> {
        let unidentified = |why| Err(ServiceError::Unidentified(why));
        let Identity { rejected, recheck, .. } = &*self.identity;
        if let Some(why) = rejected {
            return unidentified(why.clone());
        }
        if self.has_lost_password(replica) {
            return unidentified(
                "the token is no longer valid: the user's password has changed, or the user was deleted".into(),
            );
        }
        recheck.as_ref().map_or(Ok(()), |recheck| recheck()).map_err(ServiceError::Unidentified)
    }

    /// Checks the caller's credentials and these permissions against the locally applied rules.
    pub(crate) fn authorize(&self, replica: &Replica, needs: &[Need]) -> Result<(), ServiceError> {
        self.check_age()?;
        self.authorize_despite_expiry(replica, needs)
    }

    /// Like [`Principal::authorize`], for a request that began while its token was valid.
    pub(crate) fn authorize_despite_expiry(&self, replica: &Replica, needs: &[Need]) -> Result<(), ServiceError> {
        if self.has_the_machine() {
            return Ok(());
        }
        self.check_despite_expiry(replica)?;
        let cached_grants = self.cached_grants(replica);
        let is_met =
            |need: &Need| need.is_met(&cached_grants.grants) || (*need == Need::Login && !self.name().is_empty());
        let forbidden = |what| Err(ServiceError::Forbidden { principal: self.name().to_owned(), what });
        if let Some(need) = needs.iter().find(|need| !is_met(need)) {
            let advice = if replica.read(&HasUsers) == Ok(false) { NO_USERS } else { "" };
            return forbidden(format!("{need}{advice}"));
        }
        match needs.iter().find(|need| need.past_acls().is_some_and(|wider| !is_met(&wider))) {
            Some(need) if has_tree(replica) => {
                forbidden(format!("{need} past the ACLs of ZooKeeper's nodes, which takes that right on all keys"))
            }
            _ => Ok(()),
        }
    }

    /// Whether the caller logged in as a user that has since been deleted. Such a caller can't
    /// renew its sessions, even if they hold locks.
    pub(crate) fn is_deleted(&self, replica: &Replica) -> bool {
        self.identity.proof.is_some() && self.cached_grants(replica).deleted
    }

    /// Whether the caller logged in with a password that its user no longer has.
    pub(crate) fn has_lost_password(&self, replica: &Replica) -> bool {
        self.identity.proof.is_some() && self.cached_grants(replica).password.is_none()
    }

    /// Returns the record of the password that the caller logged in with, at most once a second.
    pub(crate) fn password_to_report(&self, replica: &Replica) -> Option<Bytes> {
        let Identity { proof, reported, .. } = &*self.identity;
        let now = proof.as_ref().map(|_| now()).filter(|now| *now != reported.load(Ordering::Relaxed))?;
        reported.store(now, Ordering::Relaxed);
        self.cached_grants(replica).password.clone()
    }

    pub(crate) fn is_admin(&self, replica: &Replica) -> bool {
        Need::Admin.is_met(&self.cached_grants(replica).grants)
    }

    /// Whether the locally applied rules grant this permission, regardless of whether they are
    /// enforced.
    pub(crate) fn has(&self, replica: &Replica, need: &Need) -> bool {
        self.has_the_machine() || need.is_met(&self.cached_grants(replica).grants)
    }

    /// The quotas that the caller's roles set. `None` if its token doesn't prove its name.
    pub(crate) fn quotas(&self, replica: &Replica) -> Option<Quotas> {
        let cached = self.cached_grants(replica);
        (self.identity.proof.is_none() || cached.password.is_some()).then_some(cached.grants.quotas)
    }

    fn cached_grants(&self, replica: &Replica) -> Arc<CachedGrants> {
        let rules = replica.rules().rules;
        let cached = self.identity.cached_grants.read().clone();
        // The initial cache entry has revision 0, so it looks current in a cluster without rules.
        // Don't use that entry for a password login, because the login's proof hasn't been checked
        // yet.
        if cached.grants.rules == rules && (rules != 0 || self.identity.proof.is_none()) {
            return cached;
        }
        let grants = replica.read(&GrantsOf(self.name())).unwrap_or_default();
        let (mut password, mut deleted) = (None, false);
        if let Some(proof) = &self.identity.proof {
            let records = replica.read(&PasswordsOf(self.name()));
            deleted = records.is_err();
            password = records.into_iter().flatten().find(|record| proof(record));
        }
        let cached_grants = Arc::new(CachedGrants { grants, password, deleted });
        // Keep the newer entry: a lookup that began earlier may finish later.
        let mut last = self.identity.cached_grants.write();
        if last.grants.rules < cached_grants.grants.rules {
            *last = cached_grants.clone();
        }
        cached_grants
    }
}

impl From<Identity> for Principal {
    fn from(identity: Identity) -> Self {
        Self { identity: Arc::new(identity), trace: None, origin: Origin::default(), alias: None }
    }
}

impl std::fmt::Debug for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Principal").field(&self.name()).finish()
    }
}

/// Whether ZooKeeper's tree is founded.
pub(crate) fn has_tree(replica: &Replica) -> bool {
    replica.read(&NodeCount) != Ok(0)
}

/// Returns the current time in seconds since 1970.
pub(crate) fn now() -> u64 {
    wall_ms() / 1000
}
