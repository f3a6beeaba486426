//! Implements the network traits through which openraft sends messages to other members.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{FutureExt, Stream, StreamExt, future::try_join};
use openraft::{
    AnyError, OptionalSend,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use openraft_rt::{AsyncRuntime, BoxFuture, BoxStream};
use ringfence_consensus::AlarmKind;
use ringfence_proto::peer as pb;
use tonic::Status;

use super::{heartbeats::Heartbeats, notices::Notices, search::Search, spare::Spare};
use crate::network::{
    append, ask, convert,
    forward::Forwarder,
    ping::passes_large,
    pool::{Lane, Pool},
    snapshot::{is_large, send_snapshot},
    timeouts::{BACKOFF_MAX, BACKOFF_MIN, doubling},
    transfers::{Kind, Transfers},
    trouble::reason,
    within,
};
use crate::{
    alarms::{Alarms, alarm},
    codec,
    membership::participation::{Participation, Stage, stage_of},
    runtime::Runtime,
    storage::{
        disk_records::DiskRecords,
        log_store::loss::Loss,
        snapshots::{Snapshot, SnapshotFile, Snapshots},
    },
    types::{Addresses, LogId, TypeConfig, Vote},
};

type RpcError = RPCError<TypeConfig>;

/// The reply timeouts for which a candidate whose large messages are lost lets others go first.
/// In that time a stuck leader gives way, and the others elect.
const HELD_BACK_TIMEOUTS: u32 = 5;

/// How long the alarm stays raised after a follower has lost entries. This is long enough for an
/// alert to reach an operator.
const REVERSION_ALARM_LASTS: Duration = Duration::from_secs(3600);

/// Creates openraft's clients for the other members.
#[derive(Clone)]
pub struct Network {
    pub pool: Pool,
    pub snapshots: Snapshots,
    /// Records the snapshots that are sent, so that the entries after them stay.
    pub transfers: Transfers,
    /// Says whether this member takes part in Raft, and therefore whether it may ask for votes.
    pub participation: Arc<Participation>,
    pub disks: Arc<DiskRecords>,
    pub loss: Arc<Loss>,
    /// The timeout for the answer to a small request.
    pub reply_timeout: Duration,
    /// Used to raise an alarm when a follower has lost entries.
    pub alarms: Alarms,
    pub notices: Notices,
    pub spare: Spare,
    /// Set while the leader's silence, without this member's own pauses, is below the timeout.
    pub trusts_leader: Arc<AtomicBool>,
}

/// openraft's client for one member.
pub struct Link {
    network: Network,
    target: u64,
    address: String,
    lane: Lane,
    /// The number of entries that the member has acknowledged to this client. A client is used for
    /// at most one Raft term.
    acknowledged: AtomicU64,
    heartbeats: Heartbeats,
    search: Search,
}

impl Network {
    fn link(&self, target: u64, node: &Addresses, lane: Lane) -> Link {
        Link {
            network: self.clone(),
            target,
            address: node.peer.clone(),
            lane,
            acknowledged: AtomicU64::new(0),
            heartbeats: Heartbeats::default(),
            search: Search::Begins,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &Addresses) -> Link {
        self.link(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Addresses) -> Link {
        self.link(target, node, Lane::Urgent)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Addresses) -> Link {
        self.link(target, node, Lane::Bulk)
    }
}

impl Link {
    fn sender(&self) -> Option<pb::Sender> {
        Some(self.network.pool.sender(self.target))
    }

    /// Fails if this member is muted or quarantined. This check keeps a quarantined leader from
    /// replicating entries if it couldn't hand leadership over.
    fn expect_may_send(&self) -> Result<(), Status> {
        if self.network.participation.stage() != Stage::Quarantined && !self.network.pool.resignation().is_muted() {
            return Ok(());
        }
        Err(Status::unavailable("this member is quarantined, or gives up leading"))
    }

    /// Raises an alarm if the member's answer shows that it lacks an entry that it acknowledged
    /// earlier.
    fn note_answer(&self, answer: &AppendResult<TypeConfig>) {
        match answer {
            Ok(Some(last)) => drop(self.acknowledged.fetch_max(last.index + 1, Ordering::Relaxed)),
            Err(AppendError::Conflict { log_id, .. })
                if log_id.index < self.acknowledged.swap(0, Ordering::Relaxed) =>
            {
                self.report_reversion();
            }
            _ => {}
        }
    }

    /// Decodes an answer on the replication stream.
    fn read(&self, reply: Result<pb::AppendResponse, Status>) -> Result<AppendResult<TypeConfig>, RpcError> {
        let answer = convert::stream_response_from(&reply.map_err(rpc_error)?).map_err(network_error)?;
        self.note_answer(&answer);
        Ok(answer)
    }

    fn report_reversion(&self) {
        let message = format!(
            "member {} has lost entries that it had acknowledged: its disk was rolled back, or doesn't sync. The leader sends \
             them again, so no write is lost this time. Check that disk, and empty a data directory instead of restoring it",
            self.target
        );
        self.network.alarms.raise_for(REVERSION_ALARM_LASTS, self.target, alarm(AlarmKind::LogReverted, message));
    }

    fn record_attempt<T>(&self, result: Result<T, Status>) -> Result<T, RpcError> {
        self.network.pool.record_attempt(self.target, &self.address, result).map_err(rpc_error)
    }

    /// Awaits an answer beyond openraft's deadline, which is the shortest election timeout. A
    /// distant member's vote takes longer than that, and still counts.
    async fn await_late<T>(
        &self,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, Status>> + Send,
    ) -> Result<T, RpcError> {
        let timeout = option.soft_ttl() + self.network.reply_timeout * 2;
        self.record_attempt(within(timeout, call).await)
    }

    /// Sends a snapshot that openraft asks for, and returns the member's vote.
    async fn replicate_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, Status> {
        let (Network { pool, snapshots, transfers, .. }, last) = (&self.network, snapshot.meta.last_log_id);
        let transfer = transfers.begin(self.target, Kind::Replication, last, false);
        let answer = if is_large(snapshots) && !self.needs_snapshot(vote, last).await? {
            vote
        } else {
            let (sender, client) = (self.sender(), pool.client(&self.address, Lane::Bulk)?);
            let header = pb::SnapshotStart { sender, vote: Some(codec::vote_to(&vote)), ..Default::default() };
            let participation = self.network.participation.clone();
            let may_go_on = move || participation.shares_state();
            send_snapshot(client, header, snapshots.clone(), snapshot.snapshot, pool.traffic(), may_go_on).await?
        };
        if answer == vote {
            transfer.installed(vote);
        }
        Ok(answer)
    }

    /// Returns false if the member's readmission gives it all entries up to `last`. Waits for a
    /// readmission in progress.
    ///
    /// # Errors
    /// If the member can't take a snapshot now. openraft retries several times a second, and each
    /// attempt would verify the whole file.
    async fn needs_snapshot(&self, vote: Vote, last: Option<LogId>) -> Result<bool, Status> {
        let Network { pool, transfers, reply_timeout, .. } = &self.network;
        while transfers.is_readmitting(self.target) {
            Runtime::sleep(BACKOFF_MIN).await;
        }
        if transfers.take_readmitted(self.target, vote, last) {
            return Ok(false);
        }
        let member = Forwarder { pool, to: self.target, address: &self.address, deadline: *reply_timeout * 5 };
        let answer = member.ask_status().await.map_err(|error| Status::unavailable(error.reason()))?;
        if stage_of(answer.stage) == Stage::Blank {
            return Err(Status::failed_precondition("the member has an empty disk, and awaits its readmission"));
        }
        match answer.status {
            Some(status) if status.disk_full => Err(convert::disk_full()),
            Some(status) if stage_of(answer.stage) == Stage::TakesPart && !status.waits_for.is_empty() => {
                Err(Status::failed_precondition(status.waits_for))
            }
            _ => Ok(true),
        }
    }

    async fn probe(&mut self, probe: &AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>, RpcError> {
        let Network { pool, reply_timeout, .. } = &self.network;
        let follower = Forwarder { pool, to: self.target, address: &self.address, deadline: *reply_timeout };
        #[cfg(madsim)]
        ringfence_probes::plant!(EarlierTermCommitted => self.network.notices.commit_earlier(&follower, probe).await);
        let answer = self.search.probe(&follower, probe, *self.acknowledged.get_mut() > 0).await;
        answer.inspect(|answer| self.note_answer(answer)).map_err(rpc_error)
    }

    /// Counts a granted pre-vote only once a large message has reached the voter, because a leader
    /// whose entries are lost stops the cluster. If no better candidate wins meanwhile, it counts
    /// after a delay: small entries may still pass.
    async fn ask_pre_vote(
        &self,
        rpc: &VoteRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        #[cfg(madsim)]
        ringfence_probes::plant!(CandidateSkipsLargePing => return self.ask_vote(rpc, option, true).await);
        let Network { pool, reply_timeout, .. } = &self.network;
        let passed = Runtime::timeout(*reply_timeout * HELD_BACK_TIMEOUTS, async {
            if !passes_large(pool, self.target, &self.address).await {
                std::future::pending::<()>().await;
            }
        });
        let granted = async {
            match self.ask_vote(rpc, option, true).await {
                Ok(answer) if answer.vote_granted => Ok((answer, Instant::now())),
                refusal => Err(refusal),
            }
        };
        match try_join(granted, passed.map(Ok)).await {
            Ok(((answer, granted), _)) if granted.elapsed() < option.soft_ttl() => Ok(answer),
            // The voter may follow a new leader by now.
            Ok(_) => self.ask_vote(rpc, option, true).await,
            Err(refusal) => refusal,
        }
    }

    async fn ask_vote(
        &self,
        rpc: &VoteRequest<TypeConfig>,
        option: &RPCOption,
        pre: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // Don't request votes before this member takes part in Raft. Other founders rely on the
        // fact that a member at an earlier stage has never been leader and has acknowledged
        // nothing.
        let takes_part = self.network.participation.stage() == Stage::TakesPart;
        #[cfg(madsim)]
        let takes_part = takes_part || ringfence_probes::plant!(FounderAsksForVotes);
        if !takes_part {
            return Err(rpc_error(Status::unavailable("this member asks for no votes until it takes part")));
        }
        // Raft has counted this candidate's own vote already.
        if !pre && !self.network.loss.is_mended_in_time().await {
            return Err(rpc_error(Status::unavailable("this member asks for no votes until its log is mended")));
        }
        let request = pb::VoteRequest {
            sender: self.sender(),
            vote: Some(codec::vote_to(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(codec::log_id_to),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
            pre,
            disks: self.network.disks.all(),
        };
        let mut client = self.network.pool.client(&self.address, Lane::Urgent).map_err(rpc_error)?;
        let answer = self.await_late(option, ask!("vote", self.target, client.vote(request))).await?;
        let disks = &self.network.disks;
        if !answer.missed_disks.is_empty() {
            disks.merge(&answer.missed_disks);
            return Err(rpc_error(Status::aborted("this member didn't know of a replaced disk")));
        }
        // A leader raises the feature level to 5 without asking, so its majority must support that
        // level. Versions below it have no disk ids.
        if answer.disk == 0 {
            return Err(rpc_error(Status::failed_precondition("the member runs a version before 0.8")));
        }
        // The member may not know yet that its disk was replaced.
        if disks.is_replaced(self.target, answer.disk, answer.last.as_ref().map(codec::log_id_from)) {
            return Err(rpc_error(Status::aborted("the member runs on a disk that was replaced")));
        }
        convert::vote_response_from(&answer).map_err(network_error)
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = Box<SnapshotFile>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        self.expect_may_send().map_err(rpc_error)?;
        let request = convert::append_request_to(&rpc, self.sender());
        let mut client = self.network.pool.link(&self.address, self.lane);
        let pool = self.network.pool.clone();
        let (target, address, timeout) =
            (self.target, self.address.clone(), option.soft_ttl() + self.network.reply_timeout);
        let entry = rpc.prev_log_id;
        let call = Box::pin(async move {
            let answer = within(timeout, ask!("append", target, client.append(request))).await;
            let answer = convert::append_response_from(&pool.record_attempt(target, &address, answer)?, &rpc);
            answer.map_err(|error| Status::internal(error.to_string()))
        });
        let answer = self.heartbeats.send(entry, option.soft_ttl(), call).await.map_err(rpc_error)?;
        // A heartbeat refers to an entry that the member has acknowledged, so a conflict means that
        // the member has lost that entry.
        if matches!(answer, Err(AppendError::Conflict { .. })) {
            self.report_reversion();
        }
        Ok(answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.lane != Lane::Log {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            self.expect_may_send().map_err(rpc_error)?;
            let participation = self.network.participation.clone();
            let mut input = input.take_while(move |_| std::future::ready(participation.stage() != Stage::Quarantined));
            if self.search != Search::Ended {
                let answer = match input.next().await {
                    Some(probe) => Some(self.probe(&probe).await),
                    None => None,
                };
                return Ok(futures::stream::iter(answer).boxed());
            }
            let wire = self.record_attempt(self.network.pool.dial_log(&self.address).await)?;
            let link: &'s Self = self;
            let Network { pool, reply_timeout, notices, spare, .. } = &link.network;
            let in_flight = pool.traffic().begin(link.target);
            let messages = notices.among(spare.pace(input), (link.sender(), link.target), Arc::downgrade(&in_flight));
            Ok(append::carry(wire, messages, *reply_timeout, in_flight).map(|reply| link.read(reply)).boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(&rpc, &option, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        if self.network.trusts_leader.load(Ordering::Acquire) {
            return Err(rpc_error(Status::unavailable("this member hasn't missed its leader for long enough")));
        }
        self.ask_pre_vote(&rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.expect_may_send().map_err(unreachable)?;
        let sending: BoxFuture<'_, _> = Box::pin(self.replicate_snapshot(vote, snapshot));
        let sending = Runtime::timeout(option.soft_ttl(), sending);
        let sent = match Runtime::select2(cancel, sending).await {
            openraft_rt::Select2::First(closed) => return Err(StreamingError::Closed(closed)),
            openraft_rt::Select2::Second(sent) => sent,
        };
        let sent = sent.unwrap_or_else(|_| Err(Status::deadline_exceeded("the snapshot wasn't received in time")));
        // Log the failure here, because openraft retries silently.
        sent.map(SnapshotResponse::new).map_err(|status| {
            tracing::warn!(member = self.target, why = reason(&status), "sending a snapshot failed");
            unreachable(status).into()
        })
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let request = pb::TransferLeaderRequest {
            sender: self.sender(),
            from: Some(codec::vote_to(rpc.from_leader())),
            last: rpc.last_log_id().map(codec::log_id_to),
            to: *rpc.to_node_id(),
        };
        let mut client = self.network.pool.client(&self.address, Lane::Urgent).map_err(rpc_error)?;
        let answer = self.await_late(&option, ask!("transfer", self.target, client.transfer_leader(request))).await?;
        convert::transfer_response_from(answer).map_err(network_error)
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(doubling(BACKOFF_MIN, BACKOFF_MAX)))
    }
}

/// Converts a failure into openraft's `Unreachable` error, which makes openraft back off. Immediate
/// retries would only add load to a failing member.
fn unreachable(status: Status) -> Unreachable<TypeConfig> {
    Unreachable::new(&AnyError::error(format!("{:?}: {}", status.code(), reason(&status))))
}

fn rpc_error(status: Status) -> RpcError {
    RPCError::Unreachable(unreachable(status))
}

fn network_error(error: codec::DecodeError) -> RpcError {
    RPCError::Network(NetworkError::new(&error))
}
