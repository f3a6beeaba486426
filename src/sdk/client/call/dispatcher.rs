//! What all clones of a client and its background tasks share: the members, and what is known of
//! them.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use ringfence_proto::v1;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::{
    backoff::RetryPolicy,
    error::{Error, Result},
    health::Health,
    random::random_below,
    router::{Router, Toward},
    verdict::Trouble,
};
use crate::wire::{Address, Dialer, HasHeader, Member, Pool};

/// Members are asked who leads no more often.
const REFRESH_PAUSE: Duration = Duration::from_millis(200);
/// How long one member may take to say who leads.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) retry: RetryPolicy,
    pool: Arc<Pool>,
    health: Health,
    router: Mutex<Router>,
    refresh: Mutex<Refresh>,
    /// 0 until a member has said it.
    cluster_id: Mutex<u64>,
    /// Members that weren't named are never asked.
    keeps_to_named: bool,
}

#[derive(Debug, Default)]
struct Refresh {
    running: bool,
    last: Option<Instant>,
}

impl Dispatcher {
    /// # Errors
    /// [`Error::InvalidArgument`] for an endpoint that can't be one, and for none at all.
    pub(crate) fn new(endpoints: &[String], dialer: Dialer, retry: RetryPolicy) -> Result<Self> {
        let keeps_to_named = dialer.keeps_to_named();
        let pool = Arc::new(Pool::new(dialer));
        let seeds: Result<Vec<Address>, String> = endpoints.iter().map(|endpoint| pool.address(endpoint)).collect();
        let seeds = seeds.and_then(|seeds| match seeds.is_empty() {
            true => Err("no endpoint was given".to_owned()),
            false => Ok(seeds),
        });
        let seeds = seeds.map_err(|message| Error::InvalidArgument { message })?;
        let home = random_below(seeds.len());
        Ok(Self {
            retry,
            health: Health::new(pool.clone()),
            pool,
            router: Mutex::new(Router::new(seeds, home)),
            refresh: Mutex::default(),
            cluster_id: Mutex::new(0),
            keeps_to_named,
        })
    }

    /// Whom to ask next, given who was asked already in this round; `None`: all were.
    pub(crate) fn pick(&self, toward: Toward, tried: &[Address]) -> Option<Address> {
        self.router.lock().pick(toward, tried, Instant::now())
    }

    pub(crate) fn member(&self, address: &Address) -> Arc<Member> {
        self.pool.member(address)
    }

    /// Waits until a member is out of touch with the cluster and another one isn't. Cancel safe.
    pub(crate) async fn out_of_touch(&self, address: &Address) {
        self.health.out_of_touch(address, || self.router.lock().addresses()).await;
    }

    /// The member has answered within this time.
    pub(super) fn answered_within(&self, address: &Address, time: Duration) -> bool {
        self.router.lock().answered_within(address, time, Instant::now())
    }

    /// Takes note of a response's header. An error if it comes from another cluster.
    pub(crate) fn heard<A: HasHeader>(self: &Arc<Self>, address: &Address, response: &A) -> Result<()> {
        let Some(header) = response.header() else {
            self.router.lock().answered(address, Instant::now());
            return Ok(());
        };
        if header.cluster_id != 0 {
            let mut cluster_id = self.cluster_id.lock();
            if *cluster_id == 0 {
                *cluster_id = header.cluster_id;
            } else if *cluster_id != header.cluster_id {
                return Err(Error::Protocol {
                    message: format!(
                        "{address} belongs to cluster {:016x}, and this client began with {:016x}",
                        header.cluster_id, *cluster_id
                    ),
                });
            }
        }
        let outdated = {
            let mut router = self.router.lock();
            router.answered(address, Instant::now());
            router.outdated(header.term) || router.leader().is_none()
        };
        if outdated {
            self.refresh_soon();
        }
        Ok(())
    }

    /// Takes note of an attempt that failed.
    pub(crate) fn failed(self: &Arc<Self>, address: &Address, trouble: &Trouble) {
        {
            let mut router = self.router.lock();
            if trouble.member_failed {
                router.failed(address, Instant::now());
            } else {
                router.answered(address, Instant::now());
            }
            if trouble.no_leader {
                router.no_leader();
            }
            if let Some(leader) = &trouble.leader
                && let Ok(leader) = self.pool.address(leader)
            {
                router.hint(leader);
            }
        }
        self.refresh_soon();
    }

    /// Learns in the background who leads, unless that was asked a moment ago.
    pub(crate) fn refresh_soon(self: &Arc<Self>) {
        {
            let mut refresh = self.refresh.lock();
            let recent = refresh.last.is_some_and(|last| last + REFRESH_PAUSE > Instant::now());
            if refresh.running || recent {
                return;
            }
            refresh.running = true;
        }
        let dispatcher = Arc::clone(self);
        tokio::spawn(async move {
            dispatcher.refresh().await;
            let mut refresh = dispatcher.refresh.lock();
            refresh.running = false;
            refresh.last = Some(Instant::now());
        });
    }

    /// Asks the members, one after the other, until one knows a leader.
    async fn refresh(&self) {
        let mut tried = Vec::new();
        while let Some(address) = self.pick(Toward::Home, &tried) {
            match timeout(REFRESH_TIMEOUT, self.ask_members(&address, REFRESH_TIMEOUT)).await {
                Ok(Ok(answer)) => {
                    self.router.lock().answered(&address, Instant::now());
                    if self.learn(answer) {
                        return;
                    }
                }
                _ => self.router.lock().failed(&address, Instant::now()),
            }
            tried.push(address);
        }
    }

    /// A member's own account of who belongs to the cluster, and who leads.
    pub(super) async fn ask_members(
        &self,
        address: &Address,
        patience: Duration,
    ) -> Result<v1::ClusterMembersResponse, Status> {
        let request = v1::ClusterMembersRequest { consistency: v1::Consistency::Stale.into() };
        self.member(address).ask(request, patience).await
    }

    /// Takes over a member's account of the cluster. True if it knows the leader.
    pub(crate) fn learn(&self, answer: v1::ClusterMembersResponse) -> bool {
        if self.keeps_to_named {
            return true;
        }
        let term = answer.header.map(|header| header.term).unwrap_or_default();
        let address_of = |member: &v1::Member| self.pool.address(&member.client_address).ok();
        let leader = answer
            .members
            .iter()
            .find(|member| answer.leader != 0 && member.node_id == answer.leader)
            .and_then(address_of);
        let members = answer.members.iter().filter_map(address_of).collect();
        let known = leader.is_some();
        let addresses = {
            let mut router = self.router.lock();
            router.learn(term, members, leader);
            router.addresses()
        };
        self.pool.keep_only(&addresses);
        known
    }
}
