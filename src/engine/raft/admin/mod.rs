//! Membership changes. They run only on the leader.

mod founders;
mod joint;
pub mod newcomer;
pub mod promotion;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
    time::Duration,
};

use openraft::{
    ChangeMembers, ServerState,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    raft::Precondition,
};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_consensus::{Admin, AdminDone, AdminError, Member};
use ringfence_proto::peer::Motive;
use ringfence_replica::Stopping;

use self::newcomer::{check_addresses, expect_itself};
use super::{
    handle::{Raft, membership, read_state},
    network::pool::Pool,
    runtime::Runtime,
    types::{Addresses, LogId, Payload, StoredMembership, TypeConfig},
};

/// Maximum replication lag, in entries, at which a learner may be promoted. A learner catches up on
/// that many entries within a heartbeat or two.
const PROMOTION_LAG_MAX: u64 = 1000;
/// How long a newly added learner may take to receive its first entries.
const FIRST_ENTRIES_TIMEOUT: Duration = Duration::from_secs(2);
/// The polling interval while waiting for a new learner's first entries.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The interval between the leader's checks for a half-done voter change. If two consecutive checks
/// see the same change, the leader finishes that change.
const UNFINISHED_AFTER: Duration = Duration::from_secs(1);
/// The highest node id. Ids must stay positive when stored as signed 64-bit integers.
const NODE_ID_MAX: u64 = i64::MAX as u64;

type Change = ChangeMembers<u64, Addresses>;
/// openraft's type for a point in time.
pub type Instant = <Runtime as AsyncRuntime>::Instant;

/// How far a member is behind.
pub struct Lag {
    pub entries: u64,
    /// Whether the member has acknowledged any entries since this node became leader.
    has_acknowledged: bool,
}

/// Changes the cluster's membership and transfers leadership.
#[derive(Clone)]
pub struct Administrator {
    pub raft: Raft,
    pub pool: Pool,
    /// The maximum time that a change waits for a quorum.
    pub timeout: Duration,
    /// A member that doesn't answer within this time counts as unreachable.
    pub patience: Duration,
    /// The stop signal, after which no more changes are made.
    pub stopping: Stopping,
    /// The members, this one included, that found a cluster if all their disks are empty. Unset if
    /// this member joins.
    pub founders: Arc<OnceLock<Vec<u64>>>,
}

impl Administrator {
    pub async fn admin(&self, admin: Admin) -> Result<AdminDone, AdminError> {
        if self.stopping.is_stopping() {
            return Err(AdminError::Stopped);
        }
        self.expect_leader()?;
        match admin {
            Admin::AddLearner(member) => self.add_learner(member).await?,
            Admin::Promote { id, force } => self.promote(id, force).await?,
            Admin::Remove { id, force } => self.remove(id, force).await?,
            Admin::TransferLeader { id } => return self.transfer(id, Motive::Asked).await,
        }
        Ok(AdminDone::default())
    }

    pub fn expect_leader(&self) -> Result<(), AdminError> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        match metrics.state {
            ServerState::Leader => Ok(()),
            ServerState::Shutdown => Err(AdminError::Stopped),
            _ => Err(AdminError::NotLeader { leader: metrics.current_leader }),
        }
    }

    /// Returns the members in this node's newest configuration, ordered by id.
    pub fn members(&self) -> Vec<Member> {
        members_in(&membership(&self.raft))
    }

    /// Whether this node's newest configuration lists that member.
    pub fn is_member(&self, id: u64) -> bool {
        membership(&self.raft).get_node(&id).is_some()
    }

    /// Returns the voters in this node's newest configuration.
    pub fn voters(&self) -> BTreeSet<u64> {
        membership(&self.raft).voter_ids().collect()
    }

    async fn add_learner(&self, member: Member) -> Result<(), AdminError> {
        check_member(&member)?;
        let configuration = *self.raft.server_metrics().borrow_watched().membership_config.log_id();
        if self.is_member(member.id) {
            return Err(AdminError::MemberExists(member.id));
        }
        check_addresses(&member, &self.members())?;
        expect_itself(&self.pool, &member).await?;
        let addresses = Addresses::new(member.client_address, member.peer_address);
        // Make the change only if the configuration is still the same: a member that was added
        // meanwhile could have the same address.
        self.change_of(configuration, ChangeMembers::AddNodes(BTreeMap::from([(member.id, addresses)]))).await
    }

    async fn promote(&self, id: u64, force: bool) -> Result<(), AdminError> {
        if !self.is_member(id) {
            return Err(AdminError::MemberUnknown(id));
        }
        if self.voters().contains(&id) {
            return Ok(());
        }
        if !force {
            self.expect_follows(id).await?;
            self.expect_safe_founders(id).await?;
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(VoterSwappedInOneStep => return self.change(self.swap_voter(id)).await);
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await
    }

    /// Checks that a learner answers and has caught up. Promoting a dead or nonexistent learner
    /// could leave the cluster permanently without a quorum.
    async fn expect_follows(&self, id: u64) -> Result<(), AdminError> {
        let silent = self.ask(&BTreeSet::from([id]), 1).await.is_empty();
        if !silent {
            // Wait for the learner's first entries, so that a caller can add a learner and promote
            // it straight away.
            let _ = Runtime::timeout(FIRST_ENTRIES_TIMEOUT, self.first_entries(id)).await;
        }
        let lag = self.lag(id);
        if !silent && lag.has_acknowledged && lag.entries <= PROMOTION_LAG_MAX {
            return Ok(());
        }
        self.expect_leader()?;
        Err(AdminError::LearnerLags { id, behind: lag.entries, limit: PROMOTION_LAG_MAX, silent })
    }

    async fn first_entries(&self, id: u64) {
        while !self.lag(id).has_acknowledged && self.expect_leader().is_ok() {
            Runtime::sleep(POLL_EVERY).await;
        }
    }

    /// On the leader, returns a member's replication lag.
    pub fn lag(&self, id: u64) -> Lag {
        let next = |last: Option<u64>| last.map_or(0, |last| last + 1);
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let matched = self.matched(id);
        let entries = next(last.map(|last| last.index)).saturating_sub(next(matched));
        Lag { entries, has_acknowledged: matched.is_some() }
    }

    /// On the leader, returns a member's match index: the index of the last entry that the member
    /// is known to have.
    pub fn matched(&self, id: u64) -> Option<u64> {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let matched = *metrics.replication.as_ref()?.get(&id)?;
        matched.map(|matched| matched.index)
    }

    async fn remove(&self, id: u64, force: bool) -> Result<(), AdminError> {
        if !self.is_member(id) {
            return Err(AdminError::MemberUnknown(id));
        }
        if !self.voters().contains(&id) {
            return self.change(ChangeMembers::RemoveNodes(BTreeSet::from([id]))).await;
        }
        let (configuration, left) = self.voters_without(id);
        if left.is_empty() {
            return Err(AdminError::LastVoter(id));
        }
        if !force {
            self.expect_majority(id, &left).await?;
        }
        if id == *self.raft.node_id() {
            // Transfer leadership first. The new leader then removes this node as it would remove
            // any follower, so the cluster is without a leader only during the transfer.
            let successor = self.successor(&left, self.patience, Motive::Removed).await;
            self.expect_leader()?;
            match successor {
                Ok(successor_id) => {
                    return Err(AdminError::NotLeader { leader: self.hand_to(successor_id, Motive::Removed).await? });
                }
                Err(ineligible) if !force => return Err(AdminError::CannotLead(ineligible)),
                Err(_) => {}
            }
        }
        // Make the change only if the configuration is still the same. Otherwise the majority check
        // above would be out of date.
        self.change_of(configuration, ChangeMembers::RemoveVoters(BTreeSet::from([id]))).await
    }

    /// Returns the newest configuration's log id, and its voters without `id`. If a change is in
    /// progress, the voters are those after the change.
    fn voters_without(&self, id: u64) -> (Option<LogId>, BTreeSet<u64>) {
        let configuration = membership(&self.raft);
        let voters = configuration.membership().get_joint_config().last().cloned().unwrap_or_default();
        (*configuration.log_id(), voters.into_iter().filter(|voter| *voter != id).collect())
    }

    /// Checks that a majority of the remaining voters is reachable now.
    async fn expect_majority(&self, id: u64, left: &BTreeSet<u64>) -> Result<(), AdminError> {
        let needed = left.len() / 2 + 1;
        let answer = self.ask(left, needed).await;
        if answer.len() >= needed {
            return Ok(());
        }
        self.expect_leader()?;
        let silent = left.difference(&answer).copied().collect();
        Err(AdminError::QuorumAtRisk { id, reachable: answer.len() as u64, needed: needed as u64, silent })
    }

    /// Sends a heartbeat to all members, and waits up to [`Administrator::patience`] until `enough`
    /// of the members in `these` have answered. Returns the members in `these` that answered. This
    /// node always counts as having answered. Answers to earlier messages don't count, because a
    /// member may have died since. Cancel safe.
    async fn ask(&self, these: &BTreeSet<u64>, enough: usize) -> BTreeSet<u64> {
        let asked = Instant::now();
        let answer = || &self.acknowledged(|sent| sent >= asked) & these;
        let mut metrics = self.raft.metrics();
        // Send a heartbeat now instead of waiting for the next regular one. The call fails only if
        // raft has stopped.
        let _ = self.raft.trigger().heartbeat().await;
        let waiting = metrics.wait_until(|_| answer().len() >= enough || self.expect_leader().is_err());
        let _ = Runtime::timeout(self.patience, waiting).await;
        answer()
    }

    /// On the leader, returns this node's id and the id of each member that passes the test `at`.
    /// The test is given the send time of the newest message that the member has acknowledged.
    pub fn acknowledged(&self, at: impl Fn(Instant) -> bool) -> BTreeSet<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.iter().flatten();
        let others = others.filter(|(_, sent)| sent.is_some_and(|sent| at(*sent))).map(|(id, _)| *id);
        others.chain([*self.raft.node_id()]).collect()
    }

    /// Finishes abandoned voter changes. Runs until the node stops.
    ///
    /// A voter change has two steps. Between the steps, the cluster is in a joint configuration,
    /// which needs majorities of both the old and the new voters and so tolerates fewer failures.
    /// If the leader steps down or dies before the second step, the cluster would stay in the joint
    /// configuration for ever without this task.
    pub async fn finish_changes(self) {
        let mut before = None;
        while self.stopping.run(Runtime::sleep(UNFINISHED_AFTER)).await.is_some() {
            let unfinished = self.unfinished();
            if unfinished.is_some() && unfinished == before {
                tracing::info!(?unfinished, "finishing an interrupted change of voters");
                // A change that adds an empty set of voters makes openraft complete the unfinished
                // change, with the voters that it intended.
                match self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await {
                    Ok(()) => {
                        #[cfg(madsim)]
                        ringfence_probes::hit(ringfence_probes::marks::CHANGE_FINISHED);
                    }
                    Err(error) => tracing::warn!(%error, "the change of voters isn't finished yet"),
                }
            }
            before = unfinished;
        }
    }

    /// On the leader, returns the log id of the current configuration, if that is a joint
    /// configuration.
    fn unfinished(&self) -> Option<LogId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let joint = metrics.membership_config.membership().get_joint_config().len() > 1;
        (metrics.state == ServerState::Leader && joint).then(|| *metrics.membership_config.log_id())?
    }

    async fn change(&self, change: Change) -> Result<(), AdminError> {
        self.change_of(None, change).await
    }

    /// Changes the membership. If `configuration` is given, the change is made only if the current
    /// configuration has that log id.
    async fn change_of(&self, configuration: Option<LogId>, change: Change) -> Result<(), AdminError> {
        #[cfg(madsim)]
        ringfence_probes::hooks::happened(ringfence_probes::hooks::Happening::MembersProposed);
        let changing = self.propose_change(configuration, change);
        let changed = Runtime::timeout(self.timeout, changing).await;
        changed.unwrap_or_else(|_| Err(AdminError::Unknown("no quorum in time".to_owned())))
    }

    async fn propose_change(&self, configuration: Option<LogId>, change: Change) -> Result<(), AdminError> {
        let is_at = |at| Precondition::LastMembershipLogId { last_membership_log_id: at };
        let first_error = |error| match error {
            // Another change came first, and this one didn't begin.
            RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => AdminError::Busy,
            error => admin_error(error),
        };
        let current = read_state(&self.raft, |state| state.membership_state.effective().clone()).await;
        let current = current.ok_or(AdminError::Stopped)?;
        let Some(joint) = joint::before(&current, &change)? else {
            let changing = self.raft.change_membership_if(change, false, configuration.map(|at| is_at(Some(at))));
            return changing.await.map(drop).map_err(first_error);
        };
        let begun = self.raft.append_membership(joint, Payload::Blank, [is_at(configuration.or(*current.log_id()))]);
        let begun = begun.await.map_err(first_error)?;
        let finish = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.raft.change_membership_if(finish, false, [is_at(Some(begun.log_id))]).await.map(drop).map_err(admin_error)
    }
}

pub fn check_member(member: &Member) -> Result<(), AdminError> {
    if member.id == 0 || member.id > NODE_ID_MAX {
        return Err(AdminError::InvalidAddress(format!("node id {}: ids are 1 to 2^63 - 1", member.id)));
    }
    for (what, address) in [("client", &member.client_address), ("peer", &member.peer_address)] {
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port.parse::<u16>());
        if !matches!(port, Some(Ok(1..))) {
            return Err(AdminError::InvalidAddress(format!("{what} address {address:?}: expected host:port")));
        }
    }
    Ok(())
}

fn admin_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> AdminError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            AdminError::NotLeader { leader: forward.leader_id }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => AdminError::Busy,
            ChangeMembershipError::LearnerNotFound(not_found) => AdminError::MemberUnknown(not_found.node_id),
            error => AdminError::Unknown(error.to_string()),
        },
        RaftError::APIError(error) => AdminError::Unknown(error.to_string()),
        RaftError::Fatal(_) => AdminError::Stopped,
    }
}

/// Lists the voters and learners of a configuration.
pub fn members_in(configuration: &StoredMembership) -> Vec<Member> {
    let member = |(id, addresses): (&u64, &Addresses)| Member {
        id: *id,
        client_address: addresses.client.clone(),
        peer_address: addresses.peer.clone(),
        voter: configuration.voter_ids().any(|voter| voter == *id),
    };
    configuration.nodes().map(member).collect()
}
