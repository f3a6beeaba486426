//! Compares this member's state with the other members' states, and quarantines this member if its
//! state has diverged.
//!
//! Raft never compares committed entries. If a disk was rolled back or `apply` has a bug, members
//! could therefore give different answers for ever. So each member asks every other member for its
//! state's hash, at an index that both members have applied.
//!
//! - If a majority of the voters agree with each other and differ from this member, this member
//!   quarantines itself: it neither serves clients nor votes, even after a restart.
//! - The logs can show such a majority too. A leader quarantines itself if a majority refuses its
//!   entries. A follower does so if a majority has committed a history that contradicts its own.
//! - If there is no such majority but this member differs from the leader, this member refuses
//!   linearizable reads. It keeps voting.
//!
//! A member never quarantines another member. Nothing is blocked by a member that doesn't answer,
//! or that runs a release without this comparison.

mod sides;
mod verdict;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use parking_lot::Mutex;
use ringfence_consensus::{Alarm, AlarmKind};
use ringfence_proto::peer as pb;
use ringfence_replica::Replica;

use self::{sides::Sides, verdict::Finding};
use super::{participation::Stage, parts::Parts, sender_check::Admission};
use crate::{
    alarms::{alarm, named},
    codec,
    handle::{leading_term, read_state},
    majority::has_majorities,
    network::{confirmations::Unconfirmed, forward::Forwarder},
    runtime::Runtime,
    storage::state_machine::checkpoints::Checkpoints,
    types::LeaderId,
};

/// The pause between two comparisons. A comparison takes up to two rounds of requests, so a member
/// whose state differs stops serving within 2 s.
const COMPARE_EVERY: Duration = Duration::from_millis(500);
/// The longest wait for a member's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum time for which a quarantined leader tries to hand leadership over.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// Compares this member's state hash with those of the other members.
pub struct Comparison {
    parts: Arc<Parts>,
    replica: Arc<Replica>,
    checkpoints: Checkpoints,
    /// Whether this member has compared its state at least once since it started and caught up.
    has_compared: AtomicBool,
    /// Whether this member's state differs from the leader's, or from the state of a majority.
    differs: AtomicBool,
    /// Whether this member is quarantined. The lock is held while the member enters quarantine.
    quarantined: tokio::sync::Mutex<bool>,
    have_run: Mutex<BTreeSet<u64>>,
}

/// The cluster's members and leader, according to this member's Raft instance.
struct View {
    /// The other members' peer addresses.
    others: BTreeMap<u64, String>,
    voters: Vec<BTreeSet<u64>>,
    leader: Option<u64>,
    /// The leader or candidate that has this member's vote.
    voted_for: LeaderId,
}

impl Comparison {
    /// Creates the comparison. If this member was quarantined in an earlier run, raises the
    /// quarantine alarm again.
    pub fn new(parts: Arc<Parts>, replica: Arc<Replica>, checkpoints: Checkpoints) -> Self {
        let admission = &parts.admission;
        let since = admission.participation.quarantined_since();
        if let Some(since) = since {
            let alarm = quarantine_alarm(admission.node, "the majority", since);
            let message = admission.participation.quarantine_reason().unwrap_or(alarm.message);
            admission.alarms.raise(admission.node, Alarm { message, ..alarm });
        }
        Self {
            parts,
            replica,
            checkpoints,
            has_compared: false.into(),
            differs: since.is_some().into(),
            quarantined: since.is_some().into(),
            have_run: Mutex::default(),
        }
    }

    /// Runs comparisons until the member stops, and calls `after_each` after each comparison.
    pub async fn run(self: Arc<Self>, after_each: impl Fn() + Send) {
        loop {
            let compared = async {
                self.compare(false).await;
                after_each();
                Runtime::sleep(COMPARE_EVERY).await;
            };
            let Some(()) = self.parts.stopping.run(compared).await else { return };
        }
    }

    /// Whether this member may answer a linearizable read at `index`. The first read after the
    /// member starts waits for a comparison.
    pub async fn allows_read(self: &Arc<Self>, index: u64) -> bool {
        if !self.has_compared.load(Ordering::Acquire) {
            // Compare in a separate task, so that cancelling the read can't interrupt this member
            // while it enters quarantine.
            let _ = Runtime::spawn(self.clone().compare_at(index)).await;
        }
        self.is_trusted()
    }

    /// Whether this member has compared its state, and found no difference.
    pub fn is_trusted(&self) -> bool {
        self.has_compared.load(Ordering::Acquire) && !self.differs()
    }

    /// Whether this member's state differs from the leader's, or the member is quarantined.
    pub fn differs(&self) -> bool {
        self.differs.load(Ordering::Acquire) || self.parts.participation.stage() == Stage::Quarantined
    }

    /// Returns the members that have been seen taking part in Raft since this member started.
    pub fn have_run(&self) -> BTreeSet<u64> {
        self.have_run.lock().clone()
    }

    pub async fn answer(&self, sender: &pb::Sender, index: u64) -> pb::CompareResponse {
        let (admission, checkpoints) = (&self.parts.admission, &self.checkpoints);
        let instance = admission.instance.get();
        if admission.other_instance(sender.node, sender.instance).is_some() {
            return pb::CompareResponse { instance, ..pb::CompareResponse::default() };
        }
        let checkpoint = checkpoints.up_to(index);
        let is_behind = checkpoint.is_some_and(|checkpoint| checkpoint.index < index);
        let leads_without_it = is_behind && self.leads_without(index).await;
        let participation = &admission.participation;
        let stage = if participation.shares_state() { participation.stage() } else { Stage::Quarantined };
        pb::CompareResponse {
            instance,
            stage: stage.into(),
            checkpoint,
            leads_without_it,
            committed: self.parts.local_committed().as_ref().map(codec::log_id_to),
            refuses_sender: self.refuses(sender.node),
        }
    }

    /// Whether `member` leads, and its entries contradict this member's committed ones.
    fn refuses(&self, member: u64) -> bool {
        let leader = self.parts.raft.server_metrics().borrow_watched().vote.leader_id;
        leader.node_id == member && self.parts.admission.foreign_history.refuses(leader, self.parts.local_committed())
    }

    /// Whether this member is the leader although its log ends before `index`, an index that
    /// another member has applied. A leader that a majority still confirms must have every
    /// committed entry, so a true result means that the two members' histories have diverged.
    async fn leads_without(&self, index: u64) -> bool {
        let Parts { raft, pool, .. } = &*self.parts;
        let leads = leading_term(raft).is_some();
        let last = raft.data_metrics().borrow_watched().last_log;
        if !leads || last.is_some_and(|last| last.index >= index) {
            return false;
        }
        let confirmed = async { Unconfirmed::take(raft, pool).await?.confirm(pool, ANSWER_TIMEOUT).await };
        if !matches!(Runtime::timeout(ANSWER_TIMEOUT, confirmed).await, Ok(Ok(()))) {
            return false;
        }
        // Ask raft directly, because the metrics may lag behind the log.
        let last = read_state(raft, |state| state.log_ids.last().map(|last| last.index)).await;
        matches!(last, Some(Some(last)) if last < index)
    }

    async fn compare_at(self: Arc<Self>, index: u64) {
        let caught_up = Runtime::timeout(ANSWER_TIMEOUT, self.replica.wait_applied(index)).await;
        if caught_up.is_ok() {
            self.compare(true).await;
            self.has_compared.store(true, Ordering::Release);
        }
    }

    /// Compares this member's state once with that of every other member. If `is_urgent` is true,
    /// stops as soon as the leader and a majority agree with this member.
    async fn compare(&self, is_urgent: bool) {
        let own = self.parts.admission.node;
        let Some(applied) = self.checkpoints.up_to(u64::MAX).map(|newest| newest.index) else { return };
        if self.parts.participation.stage() != Stage::TakesPart {
            return;
        }
        let view = self.view();
        let (mut findings, mut agreeing, mut sides) = (BTreeMap::new(), BTreeSet::from([own]), Sides::default());
        let mut answers = self.ask(&view, view.others.keys().copied(), applied);
        while let Some((id, answer)) = answers.next().await {
            let Some(answer) = answer else { continue };
            sides.note(id, &answer, view.voted_for);
            let Some(finding) = self.finding(&answer) else {
                if self.refuses(id) {
                    self.note_leader(id, Finding::Differs(applied)).await;
                }
                continue;
            };
            findings.insert(id, finding);
            agreeing.extend(matches!(finding, Finding::Same(_)).then_some(id));
            if let Some(majority) = self.outvoted_by(&view, &findings).await {
                return self.quarantine(&named(&majority)).await;
            }
            if view.leader == Some(id) {
                self.note_leader(id, finding).await;
            }
            let leader_agrees = view.leader.is_none_or(|leader| agreeing.contains(&leader));
            if is_urgent && leader_agrees && has_majorities(&agreeing, &view.voters) {
                break;
            }
        }
        let foreign_history = &self.parts.admission.foreign_history;
        if foreign_history.is_committed_by(view.voted_for) && has_majorities(&sides.with_leader, &view.voters) {
            return self.quarantine("the majority").await;
        }
        #[cfg(madsim)]
        if foreign_history.is_committed_by(view.voted_for) && has_majorities(&agreeing, &view.voters) {
            ringfence_probes::hit(ringfence_probes::marks::MINORITY_LEADER_REFUSED);
        }
        if has_majorities(&sides.refusing, &view.voters) {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::LEADER_REFUSED_BY_MAJORITY);
            return self.quarantine(&named(&sides.refusing)).await;
        }
        let leader = view.voted_for.node_id;
        if !view.others.contains_key(&leader) && self.refuses(leader) {
            self.note_unknown_leader(leader).await;
        }
        // If this member is the leader, it can't differ from the leader, so clear that alarm. A
        // follower with a different state raises its own alarm.
        if view.leader == Some(own) {
            self.note_leader(own, Finding::Same(applied)).await;
        }
    }

    fn view(&self) -> View {
        let metrics = self.parts.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.membership_config.nodes().filter(|(id, _)| **id != metrics.id);
        View {
            others: others.map(|(id, addresses)| (*id, addresses.peer.clone())).collect(),
            voters: metrics.membership_config.membership().get_joint_config().clone(),
            leader: metrics.current_leader,
            voted_for: metrics.vote.leader_id,
        }
    }

    /// Asks members for their checkpoints at `index`. A member returns a checkpoint only if it
    /// takes part in Raft and has this cluster's instance id.
    fn ask<'a>(
        &'a self,
        view: &'a View,
        members: impl Iterator<Item = u64>,
        index: u64,
    ) -> FuturesUnordered<futures::future::BoxFuture<'a, (u64, Option<pb::CompareResponse>)>> {
        let ask_one = move |id: u64| async move {
            let (pool, address) = (&self.parts.pool, view.others.get(&id)?);
            let answer = Forwarder { pool, to: id, address, deadline: ANSWER_TIMEOUT }.compare(index).await?;
            let is_ours = self.parts.admission.other_instance(id, answer.instance).is_none();
            (is_ours && answer.stage == i32::from(pb::Stage::TakesPart)).then(|| {
                self.have_run.lock().insert(id);
                answer
            })
        };
        members.map(|id| Box::pin(async move { (id, ask_one(id).await) }) as _).collect()
    }

    fn finding(&self, answer: &pb::CompareResponse) -> Option<Finding> {
        let pb::Checkpoint { index, hash } = answer.checkpoint?;
        Some(match self.checkpoints.at(index) {
            _ if answer.leads_without_it => Finding::LeadsWithout(index),
            Some(own) if own == hash => Finding::Same(index),
            Some(_) => Finding::Differs(index),
            None => Finding::Behind(index),
        })
    }

    /// Asks the members that disagree with this member for their hashes at a common index, to learn
    /// whether they agree with each other.
    async fn outvoted_by(&self, view: &View, findings: &BTreeMap<u64, Finding>) -> Option<BTreeSet<u64>> {
        let opponents = verdict::opponents(findings);
        if !has_majorities(&opponents, &view.voters) {
            return None;
        }
        let indexes: BTreeSet<u64> = opponents.iter().map(|id| findings[id].index()).collect();
        for index in indexes {
            let (mut answers, mut hashes) = (self.ask(view, opponents.iter().copied(), index), BTreeMap::new());
            while let Some((id, answer)) = answers.next().await {
                let checkpoint = answer.and_then(|answer| answer.checkpoint).filter(|found| found.index == index);
                hashes.extend(checkpoint.map(|checkpoint| (id, checkpoint.hash)));
            }
            let own = self.checkpoints.at(index);
            if let Some(majority) = verdict::outvoted_by(&view.voters, findings, own, &hashes) {
                return Some(majority);
            }
        }
        None
    }

    async fn note_leader(&self, leader: u64, finding: Finding) {
        let Admission { node, alarms, .. } = &self.parts.admission;
        let quarantined = self.quarantined.lock().await;
        if *quarantined || matches!(finding, Finding::Behind(_)) {
            return;
        }
        self.differs.store(finding.is_difference(), Ordering::Release);
        if !finding.is_difference() {
            return alarms.clear(AlarmKind::Differs, *node);
        }
        let message = format!(
            "the state of member {node} differs from that of the leader, member {leader}, so acknowledged writes may have \
             been lost. Member {node} refuses fresh reads until a majority decides between them: start the members that are \
             down. If all run, save each state with `ringfence backup --stale`, and restore the right one"
        );
        alarms.raise(*node, alarm(AlarmKind::Differs, message));
    }

    /// Raises the alarm for a refused leader that isn't among the members that this one knows, and
    /// so can't be asked. Either that leader was removed and runs on an old disk, or this member's
    /// disk is from before the cluster grew. The two cases look alike from here, so nobody is
    /// quarantined.
    async fn note_unknown_leader(&self, leader: u64) {
        let Admission { node, alarms, .. } = &self.parts.admission;
        let quarantined = self.quarantined.lock().await;
        if *quarantined {
            return;
        }
        self.differs.store(true, Ordering::Release);
        let message = format!(
            "member {node} refuses all entries of member {leader}, which acts as a leader but isn't among the members that \
             it knows. If member {leader} was removed, it runs on an old copy of its disk: first stop it and all other \
             removed members, because they can grant locks that are held, and keep member {node} as it is. Only if member \
             {leader} was added, the disk of member {node} is from before the cluster grew, and the cluster lacks the \
             writes that it has accepted since. In that case stop member {node}, move its data directory away as \
             evidence, and start it with join = true"
        );
        alarms.raise(*node, alarm(AlarmKind::Differs, message));
    }

    async fn quarantine(&self, majority: &str) {
        let Parts { administrator, admission: Admission { node, alarms, .. }, participation, .. } = &*self.parts;
        let mut quarantined = self.quarantined.lock().await;
        if std::mem::replace(&mut *quarantined, true) {
            return;
        }
        self.differs.store(true, Ordering::Release);
        participation.note_divergence();
        let alarm = quarantine_alarm(*node, majority, SystemTime::now());
        alarms.raise(*node, alarm.clone());
        alarms.clear(AlarmKind::Differs, *node);
        if administrator.expect_leader().is_ok() {
            let giving = administrator.give_away(HANDOVER_TIMEOUT, pb::Motive::Quarantined);
            let _ = Runtime::timeout(HANDOVER_TIMEOUT, giving).await;
        }
        if let Err(error) = participation.quarantine(alarm.since).await {
            tracing::error!(%error, "the quarantine can't be stored; the member compares its state again after a restart");
        }
    }
}

fn quarantine_alarm(node: u64, majority: &str, since: SystemTime) -> Alarm {
    let message = format!(
        "member {node} is quarantined: its state differs from that of {majority}, so acknowledged writes may have been lost. \
         It neither serves nor votes. Stop it, move its data directory away as evidence, and start it again"
    );
    Alarm { kind: AlarmKind::Quarantined, message, since }
}
