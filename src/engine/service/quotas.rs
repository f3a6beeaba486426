//! Per-user quotas on this member, if the operator sets any. Renewals aren't counted, so a quota
//! never costs a client its session.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_core::Request;
use ringfence_replica::Replica;
use tokio::time::Instant;

use crate::{
    authorization::Principal,
    errors::ServiceError,
    member::Member,
    usage::{Amount, Excess, Usage},
};

const SECOND: Duration = Duration::from_secs(1);
/// How long the status lists a refused user.
const REPORTED_FOR: Duration = Duration::from_secs(60);
/// With more users than this, idle ones are forgotten.
const KNOWN_MAX: usize = 10_000;
/// Maximum number of refused users in the status.
const NAMES_MAX: usize = 100;

/// The limits for each user; `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Most {
    /// Maximum reads and writes per second.
    pub requests_per_second: Option<u32>,
    /// Maximum number of open watches.
    pub watches: Option<u32>,
    /// Maximum number of keys in the ranges that the user may write.
    pub keys: Option<u64>,
    /// Maximum bytes of these keys and their values.
    pub bytes: Option<u64>,
}

/// The quotas, and each user's usage. Clones share their state.
#[derive(Clone, Default)]
pub struct Bounds {
    most: Most,
    known: Arc<Mutex<BTreeMap<String, Known>>>,
    /// The counts of keys and bytes, if those have a quota.
    usage: Option<Arc<Usage>>,
}

struct Known {
    /// The time at which the user's admitted requests are paid off at the allowed rate.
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

impl Known {
    fn new(now: Instant) -> Self {
        Self { busy_until: now, watches: 0, refused: None }
    }
}

/// An open watch's share of its user's quota.
pub struct WatchPlace {
    bounds: Bounds,
    name: String,
}

impl Bounds {
    /// Creates quotas with these per-user limits.
    pub fn new(most: Most) -> Self {
        let usage = (most.keys.is_some() || most.bytes.is_some()).then(Arc::default);
        Self { most, usage, ..Self::default() }
    }

    /// Starts counting keys and bytes, if those have a quota.
    pub(crate) fn follow(&self, member: &Member) {
        self.usage.iter().for_each(|usage| usage.follow(&member.replica, &member.stopping));
    }

    /// Checks that an entry's writes stay within the caller's quotas of keys and bytes. Catches up
    /// with the cluster before it refuses, since the caller may have deleted keys through another
    /// member.
    ///
    /// # Errors
    /// [`ServiceError::Full`], or an error of that read.
    pub(crate) async fn allow(
        &self,
        member: &Member,
        principal: &Principal,
        entry: &[Request],
    ) -> Result<(), ServiceError> {
        if self.usage.is_none() || !member.replica.rules().enforced {
            return Ok(());
        }
        member.confirm(|| self.growth(principal, &member.replica, entry)).await
    }

    /// Counts a request against the caller's rate.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`]. A refused request isn't counted.
    pub(crate) fn request(&self, principal: &Principal) -> Result<(), ServiceError> {
        let Some(limit) = self.most.requests_per_second else { return Ok(()) };
        self.count(principal, limit, "requests a second", |known, now| {
            let busy_until = known.busy_until.max(now) + SECOND / limit;
            let wait = (busy_until - now).saturating_sub(SECOND);
            if wait.is_zero() {
                known.busy_until = busy_until;
            }
            wait
        })
    }

    /// Counts a watch until the returned guard is dropped.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`].
    pub(crate) fn watch(&self, principal: &Principal) -> Result<Option<WatchPlace>, ServiceError> {
        let Some(limit) = self.most.watches.filter(|_| !principal.has_the_machine()) else { return Ok(None) };
        self.count(principal, limit, "watches", |known, _| {
            let is_full = known.watches >= limit;
            known.watches += u32::from(!is_full);
            if is_full { SECOND } else { Duration::ZERO }
        })?;
        Ok(Some(WatchPlace { bounds: self.clone(), name: principal.name().to_owned() }))
    }

    /// Checks that an entry's writes stay within the caller's quotas, by the locally applied state.
    ///
    /// # Errors
    /// [`ServiceError::Full`].
    fn growth(&self, principal: &Principal, replica: &Replica, entry: &[Request]) -> Result<(), ServiceError> {
        let Some(usage) = &self.usage else { return Ok(()) };
        let most = |most: Option<u64>| most.and_then(|most| i64::try_from(most).ok()).unwrap_or(i64::MAX);
        let most = Amount { keys: most(self.most.keys), bytes: most(self.most.bytes) };
        let Some(Excess { what, limit, actual }) = usage.excess(most, replica, principal, entry) else {
            return Ok(());
        };
        let (now, principal) = (Instant::now(), principal.name().to_owned());
        let mut all = self.known.lock();
        let known = all.entry(principal.clone()).or_insert_with(|| Known::new(now));
        known.refused = Some(Refused { at: now, limit, what });
        Err(ServiceError::Full { principal, limit, actual, what })
    }

    /// Charges the caller's quota with `take`, which returns zero on success, or else the time to
    /// wait before a retry.
    fn count(
        &self,
        principal: &Principal,
        limit: u32,
        what: &'static str,
        take: impl FnOnce(&mut Known, Instant) -> Duration,
    ) -> Result<(), ServiceError> {
        // The machine token has no quota, so that an operator can always get in.
        if principal.has_the_machine() {
            return Ok(());
        }
        let (mut all, now) = (self.known.lock(), Instant::now());
        if all.len() >= KNOWN_MAX && !all.contains_key(principal.name()) {
            all.retain(|_, known| known.watches > 0 || known.busy_until > now);
        }
        let known = all.entry(principal.name().to_owned()).or_insert_with(|| Known::new(now));
        let wait = take(known, now);
        if wait.is_zero() {
            return Ok(());
        }
        known.refused = Some(Refused { at: now, limit: limit.into(), what });
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
        Err(ServiceError::Bounded { principal: principal.name().to_owned(), limit, what, retry_after_ms })
    }

    /// Lists the users that were refused recently, each with the quota that it hit.
    pub fn refused(&self) -> Vec<String> {
        let known = self.known.lock();
        let lately = known.iter().filter_map(|(name, known)| Some((name, known.refused?)));
        let lately = lately.filter(|(_, refused)| refused.at.elapsed() < REPORTED_FOR).take(NAMES_MAX);
        let line = |(name, Refused { limit, what, .. }): (&String, Refused)| {
            format!("{}: {limit} {what}", if name.is_empty() { "(no name)" } else { name })
        };
        lately.map(line).collect()
    }
}

impl Drop for WatchPlace {
    fn drop(&mut self) {
        if let Some(known) = self.bounds.known.lock().get_mut(&self.name) {
            known.watches -= 1;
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
        let bounds = Bounds::new(Most { requests_per_second: Some(10), ..Most::default() });
        let (alice, bob) = (Principal::named("alice"), Principal::named("bob"));
        (0..10).for_each(|_| bounds.request(&alice).unwrap());
        assert_eq!(limits(bounds.request(&alice).unwrap_err()), (10, 101));
        bounds.request(&bob).unwrap();
        assert_eq!(bounds.refused(), ["alice: 10 requests a second"]);
        advance(Duration::from_millis(101)).await;
        bounds.request(&alice).unwrap();
        assert!(bounds.request(&alice).is_err());
        (0..100).for_each(|_| bounds.request(&Principal::of_the_machine()).unwrap());
        advance(REPORTED_FOR).await;
        assert!(bounds.refused().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_ended_watch_frees_its_quota() {
        let bounds = Bounds::new(Most { watches: Some(2), ..Most::default() });
        let alice = Principal::named("alice");
        let (first, _second) = (bounds.watch(&alice).unwrap(), bounds.watch(&alice).unwrap());
        assert_eq!(limits(bounds.watch(&alice).map(drop).unwrap_err()).0, 2);
        drop(first);
        let _third = bounds.watch(&alice).unwrap();
        assert!(bounds.watch(&alice).is_err());
    }
}
