//! The connections and the routing state. All clones of a client, and its background tasks, share
//! them.

use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant as SharedInstant},
};

use parking_lot::Mutex;
use ringfence_proto::v1;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    backoff::RetryPolicy,
    binding::{Binding, Known, Origin},
    error::{Error, Result},
    health_table::Table,
    login::Login,
    pulse::Pulse,
    random::random_below,
    router::{Router, Toward},
    runtimes::PerRuntime,
    turnstile::Turnstile,
    verdict::{Trouble, Verdict},
};
use crate::wire::{Address, Dialer, Member, Pool};

/// How often a new client checks whether a lookup has ended.
const LOOKUP_POLL: Duration = Duration::from_millis(2);

/// Routes a client's calls to members.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) retry: RetryPolicy,
    pub(crate) turnstile: Turnstile,
    pub(super) login: Option<Login>,
    dialer: Dialer,
    locals: PerRuntime<Local>,
    /// Wakes the task that renews sessions, when the client has moved to another cluster.
    pub(crate) moved: Notify,
    /// Wakes the calls that wait for a leader's successor, when a member has named a new one.
    leader_named: Notify,
    router: Mutex<Router>,
    /// Lock order: lock this mutex before `router`.
    binding: Mutex<Binding>,
    /// The client uses only the configured endpoints, and ignores discovered members.
    skips_discovery: bool,
}

/// The connections, timers and background checks of one runtime.
#[derive(Debug, Default)]
pub(super) struct Local {
    pool: Pool,
    pub(super) health: Table,
    pub(super) refresh: Mutex<Refresh>,
    /// When the last background check for a rollback began.
    pub(super) rollback_checked: Mutex<Option<Instant>>,
}

/// The state of the search for the leader.
#[derive(Debug, Default)]
pub(super) struct Refresh {
    pub(super) running: bool,
    pub(super) last: Option<Instant>,
}

impl Dispatcher {
    /// Creates a dispatcher for these endpoints.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid endpoint, an empty list, or a password's file
    /// that can't be read.
    pub(crate) fn new(endpoints: &[String], dialer: Dialer, retry: RetryPolicy) -> Result<Self> {
        let skips_discovery = dialer.skips_discovery();
        let seeds: Result<Vec<Address>, String> =
            endpoints.iter().map(|endpoint| Address::parse(endpoint, dialer.scheme())).collect();
        let seeds = seeds.and_then(|seeds| match seeds.is_empty() {
            true => Err("no endpoint was given".to_owned()),
            false => Ok(seeds),
        });
        let seeds = seeds.map_err(|message| Error::InvalidArgument { message })?;
        let home = random_below(seeds.len());
        Ok(Self {
            retry,
            turnstile: Turnstile::new(),
            moved: Notify::new(),
            leader_named: Notify::new(),
            login: Login::new(dialer.credentials())?,
            dialer,
            locals: PerRuntime::new(),
            router: Mutex::new(Router::new(seeds, home)),
            binding: Mutex::default(),
            skips_discovery,
        })
    }

    /// The `authorization` header that the next call would have.
    pub(crate) fn authorization(&self) -> Option<String> {
        self.dialer.credentials()?.authorization()?.to_str().ok().map(str::to_owned)
    }

    /// Picks the next member that isn't in `tried`, or returns `None` if all were tried. A member
    /// whose name is still being looked up comes last.
    pub(crate) fn pick(&self, toward: Toward, tried: &[Address]) -> Option<Address> {
        let first = self.router.lock().pick(toward, tried, SharedInstant::now())?;
        if !self.member(&first).awaits_lookup() {
            return Some(first);
        }
        let skipped = [tried, &self.awaiting_lookup()[..]].concat();
        self.router.lock().pick(toward, &skipped, SharedInstant::now()).or(Some(first))
    }

    /// Starts the lookups of all new members, and returns the members that still wait for theirs.
    fn awaiting_lookup(&self) -> Vec<Address> {
        self.addresses().into_iter().filter(|address| self.member(address).awaits_lookup()).collect()
    }

    /// Waits until the first lookup of any member's name has ended. Returns false at the deadline.
    pub(crate) async fn looked_up(&self, deadline: Instant) -> bool {
        while !self.is_bound() && self.awaiting_lookup().len() == self.addresses().len() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(LOOKUP_POLL).await;
        }
        true
    }

    pub(crate) fn member(&self, address: &Address) -> Arc<Member> {
        self.local().pool.member(address, &self.dialer)
    }

    pub(super) fn local(&self) -> Arc<Local> {
        self.locals.current(Local::default)
    }

    /// The pulse of the caller's runtime.
    pub(crate) fn pulse(&self) -> Weak<Pulse> {
        self.local();
        self.locals.pulse()
    }

    /// Whether the calls of any runtime have met an HTTP proxy at this address.
    pub(crate) fn has_met_proxy(&self, address: &Address) -> bool {
        self.locals.all().iter().any(|local| local.pool.is_proxied(address))
    }

    pub(super) fn addresses(&self) -> Vec<Address> {
        self.router.lock().addresses()
    }

    /// Sends reads to this member from now on.
    pub(super) fn prefer(&self, address: &Address) {
        self.router.lock().prefer(address);
    }

    /// Marks the member as failed, so that calls prefer other members for a while.
    pub(super) fn rest(&self, address: &Address) {
        self.router.lock().failed(address, SharedInstant::now());
    }

    pub(super) fn was_listed(&self, address: &Address) -> bool {
        self.router.lock().was_listed(address)
    }

    /// Whether the cluster has answered at an address that is no member's own.
    pub(crate) fn has_balancer(&self) -> bool {
        self.router.lock().has_balancer()
    }

    /// Whether the client has yet to learn where a call could go if its only member died.
    pub(super) fn lacks_members(&self) -> bool {
        !self.skips_discovery && self.router.lock().lacks_members()
    }

    /// Whether the member has answered within this time.
    pub(super) fn answered_within(&self, address: &Address, time: Duration) -> bool {
        self.router.lock().answered_within(address, time, SharedInstant::now())
    }

    /// Records that a member has answered, and returns which cluster the member belongs to.
    pub(super) fn note(&self, address: &Address, header: Option<&v1::ResponseHeader>) -> Origin {
        let mut binding = self.binding.lock();
        let origin = binding.origin(header);
        self.router.lock().answered_from(address, origin, SharedInstant::now());
        origin
    }

    /// Records the revision of an answer that a caller gets, and returns the answer's origin.
    pub(crate) fn deliver(&self, header: &v1::ResponseHeader) -> Origin {
        self.binding.lock().deliver(header)
    }

    pub(crate) fn known(&self) -> Known {
        self.binding.lock().known()
    }

    /// A feature level that the cluster has reached.
    pub(crate) fn level(&self) -> u32 {
        self.binding.lock().level
    }

    /// Records that the client's cluster has a leader.
    pub(super) fn note_leader(&self) {
        self.binding.lock().had_leader = true;
    }

    pub(super) fn is_settled(&self) -> bool {
        self.binding.lock().is_settled()
    }

    pub(super) fn is_bound(&self) -> bool {
        self.binding.lock().is_bound()
    }

    pub(super) fn is_foreign(&self, address: &Address) -> bool {
        self.router.lock().is_foreign(address)
    }

    /// Whether a member of the client's cluster has ever answered at this address.
    pub(super) fn was_own(&self, address: &Address) -> bool {
        self.router.lock().was_own(address)
    }

    pub(crate) fn knows_leader(&self) -> bool {
        self.router.lock().leader().is_some()
    }

    pub(super) fn knows_no_leader_of(&self, term: u64) -> bool {
        let router = self.router.lock();
        router.outdated(term) || router.leader().is_none()
    }

    /// The member's term, if it is the last leader that a member has named.
    pub(super) fn term_of_leader(&self, address: &Address) -> Option<u64> {
        self.router.lock().last_leader().filter(|(leader, _)| leader == address).map(|(_, term)| *term)
    }

    /// Waits until the client knows another leader, of a later term. Cancel safe.
    pub(super) async fn succeeded(&self, leader: &Address, term: u64) {
        loop {
            let named = self.leader_named.notified();
            if self.router.lock().last_leader().is_some_and(|(last, last_term)| last != leader && *last_term > term) {
                return;
            }
            named.await;
        }
    }

    /// How often the client has moved to another cluster. Revisions from before and after a move
    /// aren't comparable.
    pub(crate) fn moves(&self) -> u64 {
        self.binding.lock().moves
    }

    pub(crate) fn instance(&self) -> Option<u64> {
        self.binding.lock().instance()
    }

    /// Binds the client to the header's cluster. Returns false if another task has moved the client
    /// since the caller read `known`.
    pub(super) fn move_to(&self, header: &v1::ResponseHeader, known: Known) -> bool {
        let mut binding = self.binding.lock();
        if !binding.move_to(header, known) {
            return false;
        }
        self.router.lock().forget_cluster();
        self.moved.notify_one();
        true
    }

    /// Turns a refused login into a failed attempt, if the token's file has a newer token than the
    /// attempt that began at `begun` had, or if the client logs in by itself.
    pub(crate) fn with_renewed_token(&self, verdict: Verdict, begun: SharedInstant) -> Verdict {
        let is_renewed = || match &self.login {
            Some(login) => {
                login.note_refusal(begun);
                true
            }
            None => self.dialer.credentials().is_some_and(|credentials| credentials.reread(begun)),
        };
        match verdict {
            Verdict::Final(error) if error.is_login_refused() && is_renewed() => {
                Verdict::NotDone(Trouble { message: error.to_string(), ..Trouble::default() })
            }
            other => other,
        }
    }

    /// Updates the routing state after a failed attempt, and looks for the leader.
    pub(crate) fn failed(self: &Arc<Self>, address: &Address, trouble: &Trouble) {
        if trouble.member_failed {
            self.member(address).note_silence();
        }
        {
            let mut router = self.router.lock();
            if trouble.member_failed {
                router.failed(address, SharedInstant::now());
            } else {
                router.answered(address, SharedInstant::now());
            }
            if trouble.no_leader {
                router.no_leader();
            }
            if let Some(leader) = &trouble.leader
                && let Ok(leader) = Address::parse(leader, self.dialer.scheme())
            {
                router.hint(leader);
            }
        }
        self.refresh_soon();
    }

    /// Updates the routing state from a member list. Returns true if the list names a leader.
    pub(crate) fn learn(&self, answer: v1::ClusterMembersResponse) -> bool {
        if self.binding.lock().origin(answer.header.as_ref()).is_foreign() {
            return false;
        }
        self.binding.lock().level = answer.level;
        if answer.leader != 0 {
            self.note_leader();
        }
        if self.skips_discovery {
            return true;
        }
        let term = answer.header.map(|header| header.term).unwrap_or_default();
        let address_of = |member: &v1::Member| Address::parse(&member.client_address, self.dialer.scheme()).ok();
        let leader = answer
            .members
            .iter()
            .find(|member| answer.leader != 0 && member.node_id == answer.leader)
            .and_then(address_of);
        let members = answer.members.iter().filter_map(address_of).collect();
        let known = leader.is_some();
        let (addresses, is_news) = {
            let mut router = self.router.lock();
            let before = router.last_leader().cloned();
            router.learn(term, members, leader);
            (router.addresses(), router.last_leader() != before.as_ref())
        };
        if is_news {
            self.leader_named.notify_waiters();
        }
        for local in self.locals.all() {
            local.pool.keep_only(&addresses);
            local.health.keep_only(&addresses);
        }
        // Look the names up now, so that a failover doesn't wait for a name server.
        self.awaiting_lookup();
        known
    }
}
