//! Per-user quotas on this member, if the operator sets any. Renewals aren't counted, so a quota
//! never makes a session expire.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_core::Request;
use ringfence_replica::Replica;
use tokio::time::Instant;

use super::{
    authorization::Principal,
    usage::{Amount, Excess, Usage},
};
use crate::{
    errors::{Result, ServiceError},
    member::Member,
};

const SECOND: Duration = Duration::from_secs(1);
/// How long a user stays listed in the member's status after a quota has refused that user.
const REPORTED_FOR: Duration = Duration::from_secs(60);
/// When more users than this are tracked, the counters of idle users are dropped.
const USERS_MAX: usize = 10_000;
/// Maximum number of refused users in the status.
const NAMES_MAX: usize = 100;

/// The limits for each user; `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Most {
    /// Maximum reads and writes per second.
    pub requests_per_second: Option<u32>,
    pub watches: Option<u32>,
    /// Maximum number of keys in the ranges that the user may write.
    pub keys: Option<u64>,
    /// Maximum bytes of keys and values in the ranges that the user may write.
    pub bytes: Option<u64>,
}

/// The quotas, and each user's usage. Clones share their state.
#[derive(Clone, Default)]
pub struct Bounds {
    most: Most,
    users: Arc<Mutex<BTreeMap<String, UserUsage>>>,
    /// The counts of keys and bytes. `None` if there is no quota on keys and none on bytes.
    usage: Option<Arc<Usage>>,
}

struct UserUsage {
    /// The rate limiter's state. Each admitted request moves this time forward by
    /// `1 / requests_per_second` seconds. A request is refused if it would move this time more than
    /// a second into the future.
    busy_until: Instant,
    watches: u32,
    refused: Option<Refused>,
}

#[derive(Clone, Copy)]
struct Refused {
    at: Instant,
    limit: u64,
    what: &'static str,
}

impl UserUsage {
    fn new(now: Instant) -> Self {
        Self { busy_until: now, watches: 0, refused: None }
    }
}

/// A guard that counts one open watch against its user's quota.
pub struct WatchPlace {
    quotas: Bounds,
    name: String,
}

impl Bounds {
    pub fn new(most: Most) -> Self {
        let usage = (most.keys.is_some() || most.bytes.is_some()).then(Arc::default);
        Self { most, usage, ..Self::default() }
    }

    /// Starts counting keys and bytes, if there is a quota on either.
    pub(crate) fn follow(&self, member: &Member) {
        self.usage.iter().for_each(|usage| usage.follow(&member.replica, &member.stopping));
    }

    /// Checks that an entry's writes stay within the caller's quotas of keys and bytes. Before
    /// refusing, catches up with the cluster and checks again, since the caller may have deleted
    /// keys through another member.
    pub(crate) async fn allow(&self, member: &Member, principal: &Principal, entry: &[Request]) -> Result<()> {
        if self.usage.is_none() || !member.replica.rules().enforced {
            return Ok(());
        }
        member.confirm(|| self.growth(principal, &member.replica, entry)).await
    }

    /// Counts a request against the caller's rate.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`]. A refused request isn't counted.
    pub(crate) fn request(&self, principal: &Principal) -> Result<()> {
        let Some(limit) = self.most.requests_per_second else { return Ok(()) };
        self.count(principal, limit, "requests a second", |user, now| {
            let busy_until = user.busy_until.max(now) + SECOND / limit;
            let wait = (busy_until - now).saturating_sub(SECOND);
            if wait.is_zero() {
                user.busy_until = busy_until;
            }
            wait
        })
    }

    /// Counts a watch until the returned guard is dropped.
    pub(crate) fn watch(&self, principal: &Principal) -> Result<Option<WatchPlace>> {
        let Some(limit) = self.most.watches.filter(|_| !principal.has_the_machine()) else { return Ok(None) };
        self.count(principal, limit, "watches", |user, _| {
            let is_full = user.watches >= limit;
            user.watches += u32::from(!is_full);
            if is_full { SECOND } else { Duration::ZERO }
        })?;
        Ok(Some(WatchPlace { quotas: self.clone(), name: principal.name().to_owned() }))
    }

    /// Checks that an entry's writes stay within the caller's quotas, according to the locally
    /// applied state.
    fn growth(&self, principal: &Principal, replica: &Replica, entry: &[Request]) -> Result<()> {
        let Some(usage) = &self.usage else { return Ok(()) };
        let most = |most: Option<u64>| most.and_then(|most| i64::try_from(most).ok()).unwrap_or(i64::MAX);
        let most = Amount { keys: most(self.most.keys), bytes: most(self.most.bytes) };
        let Some(Excess { what, limit, actual }) = usage.excess(most, replica, principal, entry) else {
            return Ok(());
        };
        let (now, principal) = (Instant::now(), principal.name().to_owned());
        let mut all = self.users.lock();
        let user = all.entry(principal.clone()).or_insert_with(|| UserUsage::new(now));
        user.refused = Some(Refused { at: now, limit, what });
        Err(ServiceError::Full { principal, limit, actual, what })
    }

    /// Charges the caller's quota by calling `take`. `take` returns zero on success, or else the
    /// time to wait before a retry.
    fn count(
        &self,
        principal: &Principal,
        limit: u32,
        what: &'static str,
        take: impl FnOnce(&mut UserUsage, Instant) -> Duration,
    ) -> Result<()> {
        // The machine token has no quota, so that an operator can always get in.
        if principal.has_the_machine() {
            return Ok(());
        }
        let (mut all, now) = (self.users.lock(), Instant::now());
        if all.len() >= USERS_MAX && !all.contains_key(principal.name()) {
            all.retain(|_, user| user.watches > 0 || user.busy_until > now);
        }
        let user = all.entry(principal.name().to_owned()).or_insert_with(|| UserUsage::new(now));
        let wait = take(user, now);
        if wait.is_zero() {
            return Ok(());
        }
        user.refused = Some(Refused { at: now, limit: limit.into(), what });
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
        Err(ServiceError::Bounded { principal: principal.name().to_owned(), limit, what, retry_after_ms })
    }

    /// Lists the users that were refused recently, each with the quota that the user exceeded.
    pub fn refused(&self) -> Vec<String> {
        let users = self.users.lock();
        let lately = users.iter().filter_map(|(name, user)| Some((name, user.refused?)));
        let lately = lately.filter(|(_, refused)| refused.at.elapsed() < REPORTED_FOR).take(NAMES_MAX);
        let line = |(name, Refused { limit, what, .. }): (&String, Refused)| {
            format!("{}: {limit} {what}", if name.is_empty() { "(no name)" } else { name })
        };
        lately.map(line).collect()
    }
}

impl Drop for WatchPlace {
    fn drop(&mut self) {
        if let Some(user) = self.quotas.users.lock().get_mut(&self.name) {
            user.watches -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn limits(error: ServiceError) -> (u32, u64) {
        match error {
            ServiceError::Bounded { limit, retry_after_ms, .. } => (limit, retry_after_ms),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_user_has_its_own_request_rate() {
        let quotas = Bounds::new(Most { requests_per_second: Some(10), ..Most::default() });
        let (alice, bob) = (Principal::named("alice"), Principal::named("bob"));
        (0..10).for_each(|_| quotas.request(&alice).unwrap());
        assert_eq!(limits(quotas.request(&alice).unwrap_err()), (10, 101));
        quotas.request(&bob).unwrap();
        assert_eq!(quotas.refused(), ["alice: 10 requests a second"]);
        advance(Duration::from_millis(101)).await;
        quotas.request(&alice).unwrap();
        assert!(quotas.request(&alice).is_err());
        (0..100).for_each(|_| quotas.request(&Principal::of_the_machine()).unwrap());
        advance(REPORTED_FOR).await;
        assert!(quotas.refused().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_ended_watch_frees_its_quota() {
        let quotas = Bounds::new(Most { watches: Some(2), ..Most::default() });
        let alice = Principal::named("alice");
        let (first, _second) = (quotas.watch(&alice).unwrap(), quotas.watch(&alice).unwrap());
        assert_eq!(limits(quotas.watch(&alice).map(drop).unwrap_err()).0, 2);
        drop(first);
        let _third = quotas.watch(&alice).unwrap();
        assert!(quotas.watch(&alice).is_err());
    }
}
