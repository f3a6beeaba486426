//! Changes the cluster's membership as a human operator would. The simulated operator works from a
//! machine that is never cut off, makes one change at a time, and retries until it knows the
//! outcome.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use madsim::{runtime::Handle, task::NodeId};
use ringfence_client::{Client, Error, Members};
use ringfence_consensus::AlarmKind;
use ringfence_probes::{hit, marks};

use crate::{
    history::{Action, Answer, ClientId, Ended},
    world::{World, client, member},
};

const DEADLINE: Duration = Duration::from_secs(8);
/// A new leader finishes an abandoned change of voters within this time.
const ABSENCE: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(500);
/// The time after which the operator gives up an optional change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a removed server keeps running before it is switched off, so that it can learn of its
/// removal.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(2);
/// The interval at which the operator reads the servers' alarms.
const ALARM_POLL_INTERVAL: Duration = Duration::from_secs(5);
const MEMBERS_MAX: usize = 7;
const VOTERS_MIN: usize = 3;

/// A handle to the operator. All clones refer to the same operator.
#[derive(Clone)]
pub struct Operator {
    world: World,
    machine: NodeId,
    /// The client id under which the operator's calls are recorded.
    number: ClientId,
    /// Held during a change of members, so that only one change runs at a time.
    turn: Arc<tokio::sync::Mutex<()>>,
    view: Arc<Mutex<MembershipView>>,
}

struct MembershipView {
    voters: BTreeSet<u64>,
    lost: BTreeSet<u64>,
    /// True while a change has an unknown outcome.
    unsure: bool,
    /// The number of servers that have lost their disks, and haven't yet returned or been replaced.
    replacing: usize,
}

impl MembershipView {
    /// Returns true if a majority of the voters other than `leaver` has intact disks. The cluster
    /// then still has all acknowledged writes, and can commit.
    fn has_intact_majority(&self, leaver: Option<u64>) -> bool {
        let voters = || self.voters.iter().filter(|id| Some(**id) != leaver);
        voters().filter(|id| !self.lost.contains(id)).count() > voters().count() / 2
    }
}

impl Operator {
    /// Creates the operator on a machine of its own.
    #[must_use]
    pub fn new(world: &World) -> Self {
        let machine =
            Handle::current().create_node().name("operator").ip(Ipv4Addr::new(10, 0, 2, 1).into()).build().id();
        let voters = world.servers().into_iter().collect();
        let view = MembershipView { voters, lost: BTreeSet::new(), unsure: false, replacing: 0 };
        let number = ClientId::try_from(world.clients().len()).unwrap_or(ClientId::MAX - 1) + 1;
        Self { world: world.clone(), machine, number, turn: Arc::default(), view: Arc::new(Mutex::new(view)) }
    }

    fn view(&self) -> MutexGuard<'_, MembershipView> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the voters whose disks are intact, and the total number of voters. Returns `None`
    /// while the outcome of a membership change is unknown.
    #[must_use]
    pub fn settled(&self) -> Option<(BTreeSet<u64>, usize)> {
        let view = self.view();
        let settled = !view.unsure && self.turn.try_lock().is_ok() && !self.world.is_between_voters();
        settled.then(|| (view.voters.difference(&view.lost).copied().collect(), view.voters.len()))
    }

    /// Returns true if no server is left to replace.
    #[must_use]
    pub fn replaced_all(&self) -> bool {
        self.view().replacing == 0
    }

    /// Marks a disk as lost, if the cluster can tolerate that. Returns false during a membership
    /// change, since the voters are then unknown.
    #[must_use]
    pub fn may_lose(&self, id: u64) -> bool {
        let Ok(_turn) = self.turn.try_lock() else { return false };
        let mut view = self.view();
        if view.unsure || !view.lost.insert(id) {
            return false;
        }
        let may = view.has_intact_majority(None);
        if !may {
            view.lost.remove(&id);
        }
        may
    }

    /// Returns a guard during which no disk may be lost and no member changes, if all of this many
    /// servers are voters with intact disks.
    #[must_use]
    pub fn suspend_losses(&self, servers: usize) -> Option<impl Sized + Send + '_> {
        self.settled().filter(|(whole, _)| whole.len() == servers)?;
        self.turn.try_lock().ok()
    }

    /// Like [`Operator::may_lose`], but for a server that never returns. Also returns false before
    /// the first election: the founding members would wait forever for the missing server, since
    /// this operator doesn't use `--found-without`.
    #[must_use]
    pub fn may_retire(&self, id: u64) -> bool {
        self.world.recorder().read(|history| !history.leaders.is_empty()) && self.may_lose(id)
    }

    /// Runs `work` with a client on the operator's machine.
    pub async fn with_client<F, T>(&self, work: impl FnOnce(Client) -> F + Send + 'static) -> Result<T, String>
    where
        F: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        let servers = self.world.servers();
        let node = Handle::current().get_node(self.machine).ok_or("no machine for the operator")?;
        let done = node.spawn(async move { Ok(work(client(&servers, DEADLINE)?).await) });
        done.await.map_err(|error| error.to_string())?
    }

    /// Reads the members linearizably, and remembers them.
    pub async fn members(&self) -> Option<Members> {
        let read = self.with_client(|client| async move { client.cluster().members().await }).await;
        let members = read.ok()?.ok()?;
        let mut view = self.view();
        view.voters = members.members.iter().filter(|member| member.voter).map(|member| member.id).collect();
        view.unsure = false;
        Some(members)
    }

    /// Makes a call, and records it. Returns true if it succeeded.
    async fn call<F>(&self, what: String, work: impl FnOnce(Client) -> F + Send + 'static) -> bool
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let call = self.world.recorder().call(self.number, Action::Admin { what });
        let ended = match self.with_client(work).await {
            Ok(Ok(())) => Ended::Ok(Answer::Done),
            Ok(Err(Error::Refused { reason, .. })) => Ended::Refused(reason),
            _ => Ended::Unknown,
        };
        let is_done = matches!(ended, Ended::Ok(_));
        call.end(ended);
        is_done
    }

    async fn add(&self, id: u64) {
        let member = member(id);
        let add = move |client: Client| async move {
            client.cluster().add_learner(id, &member.client_address, &member.peer_address).await.map(drop)
        };
        self.view().unsure = true;
        self.call(format!("add {id}"), add).await;
    }

    async fn promote_this(&self, id: u64) {
        let world = self.world.clone();
        // If the leader dies halfway, the operator often doesn't retry, so that the next leader
        // must finish the change by itself.
        let walks_away = async move {
            while world.plan().seed.is_multiple_of(3) || world.leader().is_some() || !world.is_between_voters() {
                tokio::time::sleep(PAUSE / 50).await;
            }
        };
        let promote = move |client: Client| async move {
            let cluster = client.cluster();
            let promoting = async {
                match cluster.promote(id, false).await {
                    // Three founders may grow to seven voters. No run loses all of their disks.
                    Err(Error::Refused { reason, .. }) if reason == "UNSAFE_FOUNDING" => {
                        cluster.promote(id, true).await
                    }
                    promoted => promoted,
                }
            };
            tokio::select! {
                biased;
                promoted = promoting => return promoted.map(drop),
                () = walks_away => {}
            }
            tokio::time::sleep(ABSENCE).await;
            Err(Error::Closed)
        };
        self.view().unsure = true;
        self.call(format!("promote {id}"), promote).await;
    }

    /// Removes a server. With `force`, the removal goes ahead even if other servers are down. The
    /// cluster may then stall until those servers return.
    async fn remove_this(&self, id: u64, force: bool) {
        let remove = move |client: Client| async move { client.cluster().remove(id, force).await.map(drop) };
        let what = if force { format!("remove {id} by force") } else { format!("remove {id}") };
        self.view().unsure = true;
        self.call(what, remove).await;
    }

    /// Adds `newcomer` as a voter or learner and removes `leaver`, step by step. Returns false if
    /// the operator gave up. If `insist` is true, the operator never gives up.
    async fn bring(&self, newcomer: Option<(u64, bool)>, leaver: Option<u64>, insist: bool) -> bool {
        let until = self.world.recorder().now() + u64::try_from(CHANGE_TIMEOUT.as_nanos()).unwrap_or(u64::MAX);
        let mut removals = 0;
        loop {
            if let Some(members) = self.members().await {
                let role = |id: u64| members.members.iter().find(|member| member.id == id).map(|member| member.voter);
                match (newcomer.map(|(id, votes)| (id, votes, role(id))), leaver.filter(|id| role(*id).is_some())) {
                    (Some((id, _, None)), _) => self.add(id).await,
                    (Some((id, true, Some(false))), _) => self.promote_this(id).await,
                    (_, Some(id)) => {
                        removals += 1;
                        // Force the removal if the first attempt failed. That is safe: most servers
                        // that are down come back, and `may_lose` limits how many are lost for
                        // good.
                        self.remove_this(id, removals > 1).await;
                    }
                    (_, None) => return true,
                }
            } else if !insist && self.world.recorder().now() > until {
                return false;
            }
            if !insist && self.world.recorder().now() > until {
                // Read the members again, since the last change may or may not have taken effect.
                self.members().await;
                return false;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Adds a learner, and promotes it after the time `learns`. If `learns` is `None`, the server
    /// stays a learner. Returns true on success.
    pub async fn grow(&self, learns: Option<Duration>) -> bool {
        let _turn = self.turn.lock().await;
        let Some(members) = self.members().await else { return false };
        if members.members.len() >= MEMBERS_MAX {
            return false;
        }
        let id = self.world.new_server();
        let joined = self.bring(Some((id, false)), None, false).await;
        match learns {
            Some(learns) if joined => {
                tokio::time::sleep(learns).await;
                self.bring(Some((id, true)), None, false).await
            }
            _ => joined,
        }
    }

    /// Promotes the oldest learner. Returns false if there is none, or the change failed.
    pub async fn promote(&self) -> bool {
        let _turn = self.turn.lock().await;
        let Some(members) = self.members().await else { return false };
        let learner = members.members.iter().filter(|member| !member.voter).map(|member| member.id).min();
        learner.is_some() && self.bring(learner.map(|id| (id, true)), None, false).await
    }

    /// Removes a server, if the cluster can work without it. Returns true on success.
    pub async fn remove(&self, id: u64) -> bool {
        let _turn = self.turn.lock().await;
        if self.members().await.is_none() {
            return false;
        }
        let bears = {
            let view = self.view();
            // A learner may leave at any time.
            !view.voters.contains(&id) || (view.voters.len() > VOTERS_MIN && view.has_intact_majority(Some(id)))
        };
        bears && self.bring(None, Some(id), false).await && self.shut_down(id).await
    }

    /// Replaces a server by a new one. Returns true on success.
    pub async fn replace(&self, id: u64) -> bool {
        let _turn = self.turn.lock().await;
        let Some(members) = self.members().await else { return false };
        if !members.members.iter().any(|member| member.id == id) || !self.view().has_intact_majority(Some(id)) {
            return false;
        }
        let newcomer = self.world.new_server();
        self.bring(Some((newcomer, true)), Some(id), false).await && self.shut_down(id).await
    }

    /// Replaces a server that lost its disk, however long that takes. [`Operator::may_lose`] must
    /// have allowed the loss.
    pub async fn replace_lost(&self, id: u64) {
        self.view().replacing += 1;
        self.world.retire(id);
        let _turn = self.turn.lock().await;
        self.bring(Some((self.world.new_server(), true)), Some(id), true).await;
        self.view().replacing -= 1;
    }

    /// Runs until the world ends, and empties the disk of each server that reports being
    /// quarantined.
    pub async fn end_quarantines(&self) {
        loop {
            tokio::time::sleep(ALARM_POLL_INTERVAL).await;
            for id in self.world.servers().into_iter().filter(|id| self.world.has_alarm(*id, AlarmKind::Quarantined)) {
                hit(marks::QUARANTINED);
                self.world.lose_disk(id);
                self.world.boot(id);
            }
        }
    }

    /// Runs a `fault` in which a server loses data (see [`Operator::may_lose`]). Then waits until
    /// the server participates in Raft again, or has left the cluster. If the server refuses to
    /// start, empties its disk.
    pub async fn await_return(&self, id: u64, fault: impl Future<Output = ()>) {
        self.view().replacing += 1;
        fault.await;
        while !self.world.takes_part(id) && !self.world.is_retired(id) {
            if self.world.refuses_disk(id) {
                hit(marks::DISK_REFUSED);
                self.world.lose_disk(id);
                self.world.boot(id);
            }
            tokio::time::sleep(PAUSE).await;
        }
        let mut view = self.view();
        if !self.world.is_retired(id) {
            view.lost.remove(&id);
        }
        view.replacing -= 1;
    }

    /// Switches off a server that has left the cluster.
    async fn shut_down(&self, id: u64) -> bool {
        tokio::time::sleep(SHUTDOWN_DELAY).await;
        self.view().lost.insert(id);
        self.world.retire(id);
        true
    }

    pub async fn transfer(&self, to: u64) -> bool {
        let transfer = move |client: Client| async move { client.cluster().transfer_leader(Some(to)).await.map(drop) };
        self.call(format!("transfer {to}"), transfer).await
    }
}
