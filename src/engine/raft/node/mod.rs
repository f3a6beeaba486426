//! Starts and stops a member of the cluster. The `consensus` submodule implements the interface
//! that the service uses.

mod consensus;
pub mod purging;
#[cfg(not(madsim))]
pub mod reclaim;

use std::{collections::BTreeMap, fs::File, future::Future, sync::Arc, time::Duration};

use openraft::errors::Fatal;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use parking_lot::Mutex;
use ringfence_consensus::{AdminError, Alarm, Consensus as _, Forwards, Member};
#[cfg(not(madsim))]
use ringfence_listen::BetweenMembers;
use ringfence_proto::peer::Motive;
use ringfence_replica::{Replica, Stopping, blocking};

use self::purging::{Retention, Upkeep};
use super::{
    BootstrapError, NodeSettings, StartError,
    admin::{Administrator, check_member},
    alarms::Alarms,
    failure::{Ending, Failure, says_full},
    handle::Raft,
    network::{leader_contact::LeaderContact, pool::Pool},
    runtime::Runtime,
    types::{Addresses, TypeConfig},
};
use crate::{
    leadership::{dead_leader::DeadLeaderDetector, driver::Driver, eligibility::Eligibility, timeouts::Timeouts},
    membership::{
        comparison::Comparison,
        foreign_history::ForeignHistory,
        founding::Founder,
        participation::Participation,
        readmission::{Readmission, SnapshotSender},
        replaced::sharing::Sharing,
        restored::meeting::Meeting,
        sender_check::Admission,
        unsafe_founding::FoundingCheck,
    },
    network::transfers::Transfers,
    peer_port::{
        listen::{Listener, Serving},
        service::PeerService,
    },
    replication::client::Network,
    storage::{
        disk::{self, Disk},
        disk_records::DiskRecords,
        free_space::FreeSpace,
        growth::Growth,
        log_store::LogStore,
        snapshots::Snapshots,
        stall::{LogPosition, Stall},
        state_machine::{StateMachine, checkpoints::Checkpoints},
    },
};

/// The longest pause between attempts to reach a member. It bounds the delay in noticing that the
/// member is back. If the heartbeat interval is shorter, that interval is used instead.
const TRY_PAUSE_MAX: Duration = Duration::from_millis(100);

/// A running member. Clones refer to the same member.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    settings: NodeSettings,
    raft: Raft,
    log: LogStore,
    snapshots: Snapshots,
    free_space: FreeSpace,
    stall: Stall,
    eligibility: Eligibility,
    participation: Participation,
    comparison: Comparison,
    founding_check: FoundingCheck,
    meeting: Meeting,
    pool: Pool,
    administrator: Administrator,
    heard: LeaderContact,
    failure: Arc<Failure>,
    stopping: Stopping,
    serving: Mutex<Option<Serving>>,
    lock: Mutex<Option<File>>,
    /// Whether the node has stopped. The task that stops the node holds this lock until it is done.
    stopped: tokio::sync::Mutex<bool>,
}

/// The parts of a node whose creation can fail.
struct Opened {
    disk: Disk,
    raft: Raft,
    network: Network,
    checkpoints: Checkpoints,
    listener: Listener,
    failure: Arc<Failure>,
}

impl Inner {
    /// Starts the maintenance tasks for the disk, leadership and membership.
    fn start_maintenance(&self, growth: Arc<Growth>, network: Network, sharing: Sharing) {
        let (settings, raft, stopping) = (&self.settings, || self.raft.clone(), || self.stopping.clone());
        Runtime::spawn(self.administrator.clone().finish_changes());
        Runtime::spawn(crate::admin::promotion::promote_restored(self.administrator.clone()));
        let (administrator, silence) = (self.administrator.clone(), settings.silence_max());
        // A founder first learns its list of members, in `bootstrap`.
        if settings.joins {
            Runtime::spawn(self.meeting.clone().run());
        }
        Runtime::spawn(sharing.clone().run());
        let Network { transfers, snapshots, participation, disks, .. } = network;
        let sender = SnapshotSender { snapshots, transfers: transfers.clone(), disks };
        Runtime::spawn(Readmission { administrator, participation, sender, sharing, silence }.run());
        let kept = Retention { entries: settings.keep_entries, bytes: settings.snapshot_bytes };
        let (log, snapshots, free_space) = (self.log.clone(), self.snapshots.clone(), self.free_space.clone());
        Runtime::spawn(Upkeep { growth, kept, raft: raft(), log, snapshots, transfers, free_space }.run(stopping()));
        if self.free_space.is_bounded() {
            Runtime::spawn(self.free_space.clone().watch(stopping()));
        }
        let driver = Driver {
            administrator: self.administrator.clone(),
            eligibility: self.eligibility.clone(),
            heard: self.heard.clone(),
            alarms: self.founding_check.alarms.clone(),
            timeouts: Timeouts::new(silence),
            priority: settings.leader_priority,
        };
        Runtime::spawn(driver.run());
        let (stalls_after, data) = (Duration::from_millis(settings.election_timeout_ms_min), self.raft.data_metrics());
        let log_position = move || {
            let data = data.borrow_watched();
            let [last, applied] = [data.last_log, data.last_applied].map(|id| id.map_or(0, |id| id.index));
            LogPosition { last, applied }
        };
        Runtime::spawn(self.stall.clone().watch(stalls_after, log_position, stopping()));
        let (founding_check, comparison, heard) =
            (self.founding_check.clone(), self.comparison.clone(), self.heard.clone());
        Runtime::spawn(self.comparison.clone().run(move || {
            founding_check.review();
            // Requests that wait for a leader must learn that this member can't serve them.
            if comparison.differs() {
                heard.wake();
            }
        }));
    }
}

impl Node {
    /// Opens the disk, replays its contents into `replica`, serves the peer port and takes part in
    /// the cluster.
    ///
    /// # Errors
    /// See [`StartError`]. Each message says what to do.
    pub async fn start(
        settings: NodeSettings,
        replica: Arc<Replica>,
        forwards: Arc<dyn Forwards>,
    ) -> Result<Self, StartError> {
        let mut config = settings.openraft()?;
        // Read the TLS files before touching any data.
        #[cfg(not(madsim))]
        let tls = settings.peer_tls.as_ref();
        #[cfg(not(madsim))]
        let tls = tls.map(|files| BetweenMembers::read(files, &settings.peer_address)).transpose()?;
        let failure = Arc::new(Failure::default());
        let disk = open_disk(settings.clone(), failure.clone()).await?;
        let listener = Listener::open(settings.peer_listen).await?;
        let pause = TRY_PAUSE_MAX.min(Duration::from_millis(settings.heartbeat_ms));
        let pool = Pool::new(settings.cluster, settings.id, pause);
        #[cfg(not(madsim))]
        let (listener, pool) = match tls {
            Some(BetweenMembers { acceptor, connector }) => {
                let pool = Pool::with_tls(settings.cluster, settings.id, pause, connector);
                (listener.with_tls(acceptor), pool)
            }
            None => (listener, pool),
        };
        let patience = (settings.silence_max() * 2).max(Duration::from_secs(1));
        let participation = Participation::open(&disk, settings.joins).await.map_err(raft_error)?;
        let disks = DiskRecords::open(&disk).await;
        let pool = pool.with_ids(disk.identity.instance().clone(), disks.clone());
        // A restored member may be its cluster's only voter, and must look for a second cluster
        // before it elects itself.
        config.enable_elect = participation.origin().is_none();
        let (snapshots, transfers, alarms) = (disk.snapshots.clone(), Transfers::default(), Alarms::default());
        let network = Network { pool, snapshots, transfers, participation, disks, reply_timeout: patience, alarms };
        let machine = StateMachine::new(replica.clone(), &disk, settings.level);
        let checkpoints = machine.checkpoints();
        let raft = Raft::new(settings.id, Arc::new(config), network.clone(), disk.log.clone(), machine).await;
        let raft = raft.map_err(raft_error)?;
        // Wait for openraft's first answer. Until then, its metrics claim term 0 and an empty log.
        raft.with_raft_state(|_| ()).await.map_err(raft_error)?;
        let opened = Opened { disk, raft, network, checkpoints, listener, failure };
        Ok(Self::serve(settings, opened, replica, forwards))
    }

    /// Serves the peer port, and starts the background tasks.
    fn serve(settings: NodeSettings, opened: Opened, replica: Arc<Replica>, forwards: Arc<dyn Forwards>) -> Self {
        let Opened { disk, raft, network, checkpoints, listener, failure } = opened;
        let Network { pool, participation, reply_timeout: patience, alarms, .. } = network.clone();
        let stopping = Stopping::new();
        #[cfg(not(madsim))]
        crate::node::reclaim::start(&disk, raft.clone(), replica.clone(), stopping.clone());
        let administrator = Administrator {
            raft: raft.clone(),
            pool: pool.clone(),
            timeout: settings.quorum_timeout,
            patience,
            stopping: stopping.clone(),
        };
        let heard = LeaderContact::default();
        let eligibility = Eligibility::new(raft.clone(), disk.free_space.clone(), disk.stall.clone(), heard.clone());
        let dead_leader = DeadLeaderDetector::new(pool.clone(), eligibility.clone(), stopping.clone());
        let admission = Admission {
            foreign_history: ForeignHistory::default(),
            cluster: settings.cluster,
            node: settings.id,
            instance: disk.identity.instance().clone(),
            disks: network.disks.clone(),
            participation: participation.clone(),
            alarms: alarms.clone(),
        };
        let comparison = Comparison::new(administrator.clone(), admission.clone(), replica, checkpoints);
        let founding_check = FoundingCheck {
            raft: raft.clone(),
            comparison: comparison.clone(),
            alarms,
            founders: Arc::default(),
            without: settings.found_without.clone(),
        };
        let sharing = Sharing { administrator: administrator.clone(), admission: admission.clone() };
        let listens = settings.listens_before_founding;
        let meeting = Meeting::new(administrator.clone(), admission.clone(), eligibility.clone(), listens);
        let service = PeerService {
            meeting: meeting.clone(),
            admission,
            comparison: comparison.clone(),
            participation: participation.clone(),
            raft: raft.clone(),
            snapshots: disk.snapshots.clone(),
            free_space: disk.free_space.clone(),
            eligibility: eligibility.clone(),
            administrator: administrator.clone(),
            forwards,
            log: disk.log.clone(),
            leader_priority: settings.leader_priority,
            dead_leader,
            heard: heard.clone(),
            stopping: stopping.clone(),
        };
        let serving = listener.serve(service, stopping.clone());
        watch_for_failure(&raft, failure.clone(), disk.free_space.clone());
        let inner = Inner {
            settings,
            raft,
            log: disk.log,
            snapshots: disk.snapshots,
            free_space: disk.free_space,
            stall: disk.stall,
            eligibility,
            participation,
            comparison,
            founding_check,
            meeting,
            pool,
            administrator,
            heard,
            failure,
            stopping,
            serving: Mutex::new(Some(serving)),
            lock: Mutex::new(disk.lock),
            stopped: tokio::sync::Mutex::new(false),
        };
        inner.start_maintenance(disk.growth, network, sharing);
        Self { inner: Arc::new(inner) }
    }

    /// Bootstraps a new cluster with these voters. At startup, every initial member calls this
    /// method with the same list. The call does nothing if the disk already belongs to a cluster.
    ///
    /// The call returns at once, and the cluster is founded later, when all initial members are
    /// running. A member that has lost its disk waits for the leader instead.
    ///
    /// # Errors
    /// See [`BootstrapError`].
    pub fn bootstrap(&self, members: Vec<Member>) -> Result<(), BootstrapError> {
        let mut nodes = BTreeMap::new();
        for member in members.clone() {
            check_member(&member).map_err(|error| BootstrapError::Members(error.to_string()))?;
            let addresses = Addresses { client: member.client_address, peer: member.peer_address, promote: false };
            if nodes.insert(member.id, addresses).is_some() {
                return Err(BootstrapError::Members(format!("node {} is listed twice", member.id)));
            }
        }
        if !nodes.contains_key(&self.inner.settings.id) {
            return Err(BootstrapError::Members(format!("this node, {}, isn't among them", self.inner.settings.id)));
        }
        if self.inner.stopping.is_stopping() {
            return Err(BootstrapError::Stopped);
        }
        *self.inner.founding_check.founders.lock() = nodes.keys().copied().collect();
        self.inner.meeting.set_founders(members);
        let founder = Founder {
            raft: self.inner.raft.clone(),
            pool: self.inner.pool.clone(),
            participation: self.inner.participation.clone(),
            founders: nodes,
            listens: self.inner.settings.listens_before_founding,
            without: self.inner.settings.found_without.clone(),
            patience: self.inner.settings.silence_max(),
            stopping: self.inner.stopping.clone(),
        };
        let lone = (founder.founders.len() == 1).then(|| self.inner.eligibility.clone());
        Runtime::spawn(async move {
            founder.run().await;
            if let Some(eligibility) = lone {
                eligibility.announce();
            }
        });
        Runtime::spawn(self.inner.meeting.clone().run());
        Ok(())
    }

    fn alarms(&self) -> Vec<Alarm> {
        // Update the founding check's alarm first, so that the very next status reflects a
        // membership change.
        self.inner.founding_check.review();
        self.inner.founding_check.alarms.list()
    }

    /// Starts building a snapshot, after which the log can be purged. Doesn't wait for the
    /// snapshot.
    pub async fn snapshot(&self) {
        // The trigger fails only if raft has stopped.
        let _ = self.inner.raft.trigger().snapshot().await;
    }

    /// Stops gracefully: a leader first hands over leadership, for at most
    /// [`NodeSettings::handover_timeout`]. The node then stops raft, syncs and closes the disk, and
    /// closes the peer port. A second call waits for the first to finish.
    pub async fn stop(&self) {
        let mut stopped = self.inner.stopped.lock().await;
        if *stopped {
            return;
        }
        self.hand_over().await;
        self.inner.stopping.stop();
        let _ = self.inner.raft.shutdown().await;
        let serving = self.inner.serving.lock().take();
        if let Some(serving) = serving {
            serving.end().await;
        }
        self.inner.log.close().await;
        self.inner.lock.lock().take();
        *stopped = true;
    }

    async fn hand_over(&self) {
        if !self.leadership().is_me || self.inner.failure.message().is_some() {
            return;
        }
        let timeout = self.inner.settings.handover_timeout;
        let handed_over = async {
            match self.inner.administrator.give_away(timeout, Motive::Stopping).await {
                Ok(()) => drop(self.inner.administrator.led_by_another(self.inner.settings.id).await),
                Err(why) if why.is_empty() => {}
                Err(why) => tracing::warn!(why = %AdminError::CannotLead(why), "leadership isn't handed over"),
            }
        };
        let _ = Runtime::timeout(timeout, handed_over).await;
    }

    /// Stops abruptly, like a killed process.
    #[cfg(test)]
    pub(super) async fn die(&self) {
        self.inner.stopping.stop();
        let serving = self.inner.serving.lock().take();
        if let Some(serving) = serving {
            serving.cut().await;
        }
        let _ = self.inner.raft.shutdown().await;
        self.inner.log.close().await;
        self.inner.lock.lock().take();
        *self.inner.stopped.lock().await = true;
    }

    /// Makes the member take part in Raft, as if a leader had readmitted it.
    #[cfg(test)]
    pub(super) async fn take_part(&self) {
        self.inner.participation.take_part().await.expect("the disk works");
    }

    /// Starts an election now, as in a leadership transfer, so the other members' leader leases
    /// don't block it.
    #[cfg(test)]
    pub(super) async fn stand(&self) {
        let vote = self.inner.raft.server_metrics().borrow_watched().vote;
        let request = openraft::raft::TransferLeaderRequest::<TypeConfig>::new(vote, self.inner.settings.id, None);
        let _ = self.inner.raft.handle_transfer_leader(request).await;
    }

    /// Resolves with a message when the node fails, for example after a failed sync or on damaged
    /// data. The node has then stopped taking part in Raft, and the process must exit. Cancel safe.
    pub fn failed(&self) -> impl Future<Output = Ending> + Send + 'static {
        let failure = self.inner.failure.clone();
        async move { failure.wait().await }
    }
}

async fn open_disk(settings: NodeSettings, failure: Arc<Failure>) -> Result<Disk, StartError> {
    let opened = blocking(move || disk::open(&settings, failure)).await;
    // The database allocated memory to read whole segments. Return that memory to the operating
    // system.
    #[cfg(not(madsim))]
    ringfence_allocator::give_back();
    opened.map_err(raft_error)?
}

fn raft_error(error: impl ToString) -> StartError {
    StartError::Raft(error.to_string())
}

/// Marks the node as failed when openraft stops with an error. Storage errors can surface in
/// openraft as well as in the log store.
fn watch_for_failure(raft: &Raft, failure: Arc<Failure>, free_space: FreeSpace) {
    // Wait on `server_metrics`, which changes only with the membership or the leader; `metrics`
    // changes with every entry. Both channels close when openraft stops.
    let (metrics, mut server_metrics) = (raft.metrics(), raft.server_metrics());
    Runtime::spawn(async move {
        while server_metrics.changed().await.is_ok() {}
        let ended = metrics.borrow_watched().running_state.clone();
        match ended {
            Ok(()) | Err(Fatal::<TypeConfig>::Stopped) => {}
            // openraft keeps an I/O error's message but not its kind. The free space alone doesn't
            // show a full disk, because a failed snapshot is removed.
            Err(Fatal::StorageError(error)) if says_full(&error.to_string()) || free_space.is_used_up().await => {
                failure.set_full(format!("raft has stopped: {error}"));
            }
            Err(fatal) => failure.set(format!("raft has stopped: {fatal}")),
        }
    });
}
