//! Enforces each user's quotas: those of its roles, or else this member's settings. Renewals aren't
//! counted, so a quota never makes a session expire.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_core::{
    Command, RECORD_SESSION, Request,
    access::{Quotas, SessionOwner, SessionsOf},
};
use ringfence_replica::Replica;
use tokio::time::Instant;

use super::{
    authorization::{Need, Principal, everything},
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

/// The member's limits for each user; `None` means unlimited.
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
    usage: Arc<Usage>,
}

struct UserUsage {
    /// The rate limiter's state. Each admitted request moves this time forward by
    /// `1 / requests_per_second` seconds. A request is refused if it would move this time more than
    /// a second into the future.
    busy_until: Instant,
    /// Each open watch holds a clone.
    watches: Arc<()>,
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
        Self { busy_until: now, watches: Arc::default(), refused: None }
    }

    fn open_watches(&self) -> usize {
        Arc::strong_count(&self.watches) - 1
    }
}

/// A guard that counts one open watch against its user's quota.
pub struct WatchPlace {
    _share: Option<Arc<()>>,
}

/// Returns the quotas that a caller's roles set, or `None` if no quota binds the caller.
///
/// The machine token has none, so that an operator can always get in. A forged token is refused
/// anyway, and must not use up the quota of the user that it names.
fn of_roles(replica: &Replica, principal: &Principal) -> Option<Quotas> {
    if principal.has_the_machine() {
        return None;
    }
    if replica.rules().enforced { principal.quotas(replica) } else { Some(Quotas::default()) }
}

fn narrow(limit: u64) -> u32 {
    u32::try_from(limit).unwrap_or(u32::MAX)
}

/// Returns the excess if an entry would give a user more than `limit` sessions.
fn excess_of_sessions(limit: u64, replica: &Replica, user: &str, entry: &[Request]) -> Option<Excess> {
    let is_new = |request: &&Request| match &request.command {
        Command::OpenSession(opened) if opened.owner != RECORD_SESSION && opened.principal == user => {
            replica.read(&SessionOwner(opened.id)).is_err()
        }
        command => matches!(command, Command::AdoptSession { .. }),
    };
    let new = Some(entry.iter().filter(is_new).count() as u64).filter(|new| *new > 0)?;
    let actual = replica.read(&SessionsOf(user)).ok()?.others;
    (actual + new > limit).then_some(Excess { what: "sessions", limit, actual })
}

impl Bounds {
    pub fn new(most: Most) -> Self {
        Self { most, ..Self::default() }
    }

    /// Checks that an entry's writes stay within the caller's quotas of sessions, keys and bytes.
    /// Before refusing, catches up with the cluster and checks again, since the caller may have
    /// made room through another member.
    pub(crate) async fn allow(&self, member: &Member, principal: &Principal, entry: &[Request]) -> Result<()> {
        let replica = &member.replica;
        if !replica.rules().enforced {
            return Ok(());
        }
        let (sessions, data) = self.stored_max(replica, principal);
        if sessions.is_none() && data.is_none() {
            return Ok(());
        }
        if data.is_some() && Usage::may_grow(entry) {
            Box::pin(self.usage.prepare(replica)).await;
        }
        member.confirm(|| self.growth(principal, replica, entry)).await
    }

    /// Counts a request against the caller's rate.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`]. A refused request isn't counted.
    pub(crate) fn request(&self, replica: &Replica, principal: &Principal) -> Result<()> {
        let Some(quotas) = of_roles(replica, principal) else { return Ok(()) };
        let Some(limit) = quotas.requests.map(narrow).or(self.most.requests_per_second) else { return Ok(()) };
        self.count(principal, limit, "requests a second", |user, now| {
            let busy_until = user.busy_until.max(now) + SECOND / limit;
            let wait = (busy_until - now).saturating_sub(SECOND);
            if wait.is_zero() {
                user.busy_until = busy_until;
            }
            wait
        })
    }

    /// Counts a watch until the returned guard is dropped. It counts without a quota too, because
    /// the user may get one while the watch is open.
    pub(crate) fn watch(&self, replica: &Replica, principal: &Principal) -> Result<WatchPlace> {
        let mut place = WatchPlace { _share: None };
        let Some(quotas) = of_roles(replica, principal) else { return Ok(place) };
        let limit = quotas.watches.map(narrow).or(self.most.watches).unwrap_or(u32::MAX);
        self.count(principal, limit, "watches", |user, _| {
            if user.open_watches() >= limit as usize {
                return SECOND;
            }
            place = WatchPlace { _share: Some(user.watches.clone()) };
            Duration::ZERO
        })?;
        Ok(place)
    }

    /// Returns the caller's limit of sessions, and its limits of keys and bytes.
    fn stored_max(&self, replica: &Replica, principal: &Principal) -> (Option<u64>, Option<Amount>) {
        let Some(quotas) = of_roles(replica, principal) else { return (None, None) };
        // The member's settings are for everybody, so they spare the users that count all keys.
        let setting = |most: Option<u64>| most.filter(|_| !principal.has(replica, &Need::Write(everything())));
        let keys = quotas.keys.or_else(|| setting(self.most.keys));
        let bytes = quotas.bytes.or_else(|| setting(self.most.bytes));
        let most = |most: Option<u64>| most.and_then(|most| i64::try_from(most).ok()).unwrap_or(i64::MAX);
        (quotas.sessions, keys.or(bytes).map(|_| Amount { keys: most(keys), bytes: most(bytes) }))
    }

    /// Checks that an entry's writes stay within the caller's quotas, according to the locally
    /// applied state.
    fn growth(&self, principal: &Principal, replica: &Replica, entry: &[Request]) -> Result<()> {
        let (sessions, data) = self.stored_max(replica, principal);
        let excess = sessions.and_then(|limit| excess_of_sessions(limit, replica, principal.name(), entry));
        let excess = excess.or_else(|| self.usage.excess(data?, replica, principal, entry));
        let Some(Excess { what, limit, actual }) = excess else { return Ok(()) };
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
        let (mut all, now) = (self.users.lock(), Instant::now());
        if all.len() >= USERS_MAX && !all.contains_key(principal.name()) {
            all.retain(|_, user| user.open_watches() > 0 || user.busy_until > now);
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

#[cfg(test)]
mod tests {
    use ringfence_core::{
        access::{AccessChange, User},
        levels::LEVEL_NEWEST,
    };
    use tokio::time::advance;

    use super::*;
    use crate::fake::{role, service_at};

    fn limits(error: ServiceError) -> (u32, u64) {
        match error {
            ServiceError::Bounded { limit, retry_after_ms, .. } => (limit, retry_after_ms),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_user_has_its_own_request_rate() {
        let replica = Replica::default();
        let quotas = Bounds::new(Most { requests_per_second: Some(10), ..Most::default() });
        let (alice, bob) = (Principal::named("alice"), Principal::named("bob"));
        (0..10).for_each(|_| quotas.request(&replica, &alice).unwrap());
        assert_eq!(limits(quotas.request(&replica, &alice).unwrap_err()), (10, 101));
        quotas.request(&replica, &bob).unwrap();
        assert_eq!(quotas.refused(), ["alice: 10 requests a second"]);
        advance(Duration::from_millis(101)).await;
        quotas.request(&replica, &alice).unwrap();
        assert!(quotas.request(&replica, &alice).is_err());
        (0..100).for_each(|_| quotas.request(&replica, &Principal::of_the_machine()).unwrap());
        advance(REPORTED_FOR).await;
        assert!(quotas.refused().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_ended_watch_frees_its_quota() {
        let replica = Replica::default();
        let quotas = Bounds::new(Most { watches: Some(2), ..Most::default() });
        let alice = Principal::named("alice");
        let (first, _second) = (quotas.watch(&replica, &alice).unwrap(), quotas.watch(&replica, &alice).unwrap());
        assert_eq!(limits(quotas.watch(&replica, &alice).map(drop).unwrap_err()).0, 2);
        drop(first);
        let _third = quotas.watch(&replica, &alice).unwrap();
        assert!(quotas.watch(&replica, &alice).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn the_largest_quota_of_a_users_roles_replaces_the_setting() {
        let (cluster, _) = service_at(LEVEL_NEWEST);
        let (replica, alice) = (&cluster.fake.replica, Principal::named("alice"));
        let change = |change| drop(cluster.apply([Command::ChangeAccess(change)]));
        let set = |role: &str, watches| {
            change(AccessChange::SetQuotas { role: role.into(), quotas: Quotas { watches, ..Quotas::default() } });
        };
        cluster.apply([role("one", Vec::new()), role("other", Vec::new())]);
        let roles = vec!["one".into(), "other".into()];
        change(AccessChange::PutUser(User { name: "alice".into(), password: "hash".into(), roles }));
        change(AccessChange::Enforce(true));
        let quotas = Bounds::new(Most { watches: Some(2), ..Most::default() });
        let _open = quotas.watch(replica, &alice).unwrap();
        let room = || (0..9).map_while(|_| quotas.watch(replica, &alice).ok()).collect::<Vec<_>>().len();
        assert_eq!(room(), 1);
        set("one", Some(1));
        assert_eq!(room(), 0);
        set("other", Some(5));
        assert_eq!(room(), 4);

        let forged = Principal::proven("alice", u64::MAX, Box::new(|_| false));
        let _forged = quotas.watch(replica, &forged);
        assert_eq!(room(), 4);
        change(AccessChange::DeleteRole("other".into()));
        set("one", None);
        assert_eq!(room(), 1);
    }
}
