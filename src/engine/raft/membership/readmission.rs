//! Readmits members whose disks are empty. Runs only on the leader.
//!
//! Such a member has forgotten its votes and acknowledgements, so it refuses all Raft messages
//! ([`crate::membership::participation`]). Two steps make it safe for the member to take part
//! again:
//!
//! 1. The leader proposes an empty entry, called the barrier. The empty member acknowledges
//!    nothing, so the barrier commits only once a majority has it without counting that member.
//! 2. The leader sends its own vote and a snapshot that includes the barrier. The member takes part
//!    once the vote and the snapshot are on its disk.
//!
//! No acknowledged entry is lost: every entry that the member had acknowledged precedes the
//! barrier, and so is in the snapshot. A forgotten vote does no harm either. A candidate for a
//! later term may still count that vote, but it also needs the vote of a member that has the
//! barrier. That member refuses, because the candidate's log lacks the barrier.
//! docs/raft.md has the whole proof.
//!
//! Between the two steps, a majority stores that the member's former disk is
//! [replaced](crate::membership::replaced).
//!
//! The proof holds for any barrier that this leader proposed after the member last started. So when
//! an attempt fails, the leader reuses its barrier and snapshot, and retries with backoff.
//!
//! A member on damaged files looks like an empty one to the leader. Each poll of a member carries
//! an *offer*, so a member that would refuse the snapshot says so before the leader has written
//! anything. No member's readmission waits for another's.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::ServerState;
use openraft_rt::{AsyncRuntime, WatchReceiver};
use ringfence_core::{Entry, query::Stats};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::{
    peer::{Offer, SnapshotStart, StatusResponse},
    storage::DiskRecord,
};
use ringfence_replica::Replica;

use super::{
    participation::{Stage, stage_of},
    parts::Parts,
};
use crate::{
    admin::Instant,
    assertions::assert_in_tests,
    codec,
    handle::membership,
    network::{
        pool::Lane,
        snapshot::{is_large, send_snapshot},
        transfers::Kind,
        trouble::reason,
    },
    runtime::Runtime,
    storage::snapshots::Snapshot,
    types::{Addresses, LogId, Proposal, Vote},
};

/// How often the leader looks for members that don't acknowledge anything.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long to wait for a snapshot before requesting one again. A snapshot that was already in
/// progress may not cover the barrier.
const SNAPSHOT_RETRY_AFTER: Duration = Duration::from_millis(500);
/// How often the leader tells a member that its readmission is still under way.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// The longest pause between two attempts to readmit a member, unless the member restarts in
/// between. It is long because each attempt may send the whole state.
const PAUSE_MAX: Duration = Duration::from_secs(8);

#[derive(Clone, Copy)]
struct Attempts {
    /// The leader's vote and the member's run id, which changes with every restart. If either
    /// changes, the attempts start over.
    of: (Vote, u64),
    barrier: Option<LogId>,
    pause: Duration,
    not_before: Instant,
}

impl Attempts {
    fn is_due(&self, now: Instant) -> bool {
        now >= self.not_before
    }

    /// Schedules the next attempt. `is_refused` says whether the member has refused the offer.
    fn after_failure(self, is_refused: bool, now: Instant) -> Self {
        // A barrier that didn't commit is cheap to retry, and the cluster may need this member
        // urgently.
        let backs_off = is_refused || self.barrier.is_some();
        let pause = if backs_off { (self.pause * 2).min(PAUSE_MAX) } else { POLL_EVERY };
        Self { pause, not_before: now + pause, ..self }
    }
}

/// The leader's task that readmits members with empty disks.
pub struct Readmission {
    pub parts: Arc<Parts>,
    pub replica: Arc<Replica>,
}

impl Readmission {
    /// Runs until the member stops.
    pub async fn run(self) {
        self.parts.stopping.run(self.check_members()).await;
    }

    /// Keeps one check running for each silent member.
    async fn check_members(&self) -> Infallible {
        let mut failed: BTreeMap<u64, Attempts> = BTreeMap::new();
        let mut busy = BTreeSet::new();
        let mut checks = FuturesUnordered::new();
        loop {
            let mut pause = pin!(Runtime::sleep(POLL_EVERY));
            loop {
                let (id, attempts): (u64, Option<Attempts>) = tokio::select! {
                    biased;
                    Some(checked) = checks.next() => checked,
                    () = &mut pause => break,
                };
                let was_busy = busy.remove(&id);
                assert!(was_busy, "a member had two checks at once");
                failed.extend(attempts.map(|attempts| (id, attempts)));
            }
            #[cfg(madsim)]
            plant!(ReadmissionsInTurn if !busy.is_empty() => continue);
            let Some(vote) = self.leading_vote() else { continue };
            for (id, addresses) in self.silent().into_iter().filter(|(id, _)| busy.insert(*id)) {
                let earlier = failed.remove(&id);
                checks.push(async move { (id, self.check_member(vote, id, addresses, earlier).await) });
            }
        }
    }

    /// Returns this member's vote if it is the leader, and isn't quarantined.
    fn leading_vote(&self) -> Option<Vote> {
        let metrics = self.parts.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let takes_part = self.parts.participation.stage() == Stage::TakesPart;
        (takes_part && metrics.state == ServerState::Leader && metrics.vote.committed).then_some(metrics.vote)
    }

    /// Members that haven't acknowledged anything lately, and so may await readmission.
    fn silent(&self) -> Vec<(u64, Addresses)> {
        let since = Instant::now().checked_sub(self.parts.settings.silence_max());
        let heard = self.parts.administrator.acknowledged(|sent| since.is_none_or(|since| sent >= since));
        let members = membership(&self.parts.raft);
        let nodes = members.nodes().filter(|(id, _)| !heard.contains(id));
        nodes.map(|(id, addresses)| (*id, addresses.clone())).collect()
    }

    /// Describes the snapshot that a member would get.
    fn offer(&self, has_barrier: bool) -> Offer {
        let newest_bytes = self.parts.disk.snapshots.disk_bytes();
        // The state may have shrunk since the newest snapshot, unless that was written for the
        // barrier. An estimate that is too low costs one snapshot, which corrects it.
        let state_bytes = self.replica.read(&Stats).map_or(0, |stats| stats.bytes);
        Offer {
            bytes: if has_barrier { newest_bytes } else { newest_bytes.min(state_bytes) },
            voters_since: membership(&self.parts.raft).log_id().as_ref().map(codec::log_id_to),
        }
    }

    /// Returns the member's status if it awaits readmission: its disk is empty, or was restored
    /// from the same backup as this cluster. With `has_barrier`, a damaged member goes on waiting.
    async fn awaiting(&self, id: u64, addresses: &Addresses, has_barrier: bool) -> Option<StatusResponse> {
        let can_commit = self.leading_vote().is_some() && !self.parts.eligibility.is_cut_off();
        let member = self.parts.call(id, &addresses.peer);
        let status = member.offer_readmission(self.offer(has_barrier), has_barrier && can_commit).await.ok()?;
        match stage_of(status.stage) {
            Stage::Blank => Some(status),
            Stage::Restored if status.backup == self.parts.participation.backup() => Some(status),
            _ => None,
        }
    }

    /// Readmits the member if it awaits readmission and its backoff has passed. Returns the updated
    /// record of failed attempts, if there are any.
    async fn check_member(
        &self,
        vote: Vote,
        id: u64,
        addresses: Addresses,
        failed: Option<Attempts>,
    ) -> Option<Attempts> {
        let failed = failed.filter(|failed| failed.of.0 == vote);
        let has_barrier = failed.is_some_and(|failed| failed.barrier.is_some());
        let Some(StatusResponse { start, refusal, .. }) = self.awaiting(id, &addresses, has_barrier).await else {
            return failed;
        };
        let mut attempts = failed.filter(|failed| failed.of == (vote, start)).unwrap_or_else(|| {
            tracing::info!(member = id, "the member doesn't take part yet; it is sent a snapshot first");
            Attempts { of: (vote, start), barrier: None, pause: POLL_EVERY, not_before: Instant::now() }
        });
        if !attempts.is_due(Instant::now()) {
            return Some(attempts);
        }
        let is_refused = !refusal.is_empty();
        #[cfg(madsim)]
        plant!(RefusedOfferIgnored => let is_refused = false);
        match if is_refused { Err(refusal) } else { self.readmit(id, &addresses, &mut attempts).await } {
            Ok(upto) => {
                tracing::info!(member = id, upto, "the member has everything, and takes part");
                None
            }
            Err(why) => {
                let attempts = attempts.after_failure(is_refused, Instant::now());
                tracing::warn!(member = id, why, next_try_in = ?attempts.pause, "the member can't be readmitted yet");
                Some(attempts)
            }
        }
    }

    /// Makes one attempt to readmit the member. Returns the last index of the snapshot that the
    /// member received.
    async fn readmit(&self, id: u64, addresses: &Addresses, attempts: &mut Attempts) -> Result<u64, String> {
        #[cfg(madsim)]
        plant!(ReadmittedWithoutBarrier if self.readmit_at_once(id, addresses, attempts.of).await? => return Ok(0));
        let barrier = match attempts.barrier {
            Some(barrier) => barrier,
            None => *attempts.barrier.insert(self.barrier(attempts.of.0).await?),
        };
        tokio::select! {
            biased;
            sent = self.send_covering(barrier, id, addresses, attempts.of) => sent,
            never = self.keep_announcing_barrier(id, addresses) => match never {},
        }
    }

    /// Sends the member a snapshot that covers the barrier, and returns its last index.
    async fn send_covering(
        &self,
        barrier: LogId,
        id: u64,
        addresses: &Addresses,
        (vote, start): (Vote, u64),
    ) -> Result<u64, String> {
        assert!(vote.committed && barrier.leader_id == vote.leader_id, "the barrier isn't this leader's");
        let snapshot = self.snapshot_with(barrier).await?;
        // Don't send a snapshot with a later leader's entries under this leader's vote.
        let last = snapshot.meta.last_log_id.filter(|last| last.leader_id <= barrier.leader_id);
        let last = last.ok_or("another member is now the leader")?;
        assert!(last >= barrier, "the snapshot lacks the barrier");
        // Ask again: the member may have got its former disk back, and committed the barrier.
        let status = self.awaiting(id, addresses, true).await.filter(|status| status.start == start);
        let disk = status.ok_or("the member has restarted, or doesn't answer")?.disk;
        self.parts.publish_disk(DiskRecord { node: id, disk, since: Some(codec::log_id_to(&barrier)) }).await?;
        let recorded = || self.parts.admission.disks.of(id)?.since.as_ref().map(codec::log_id_from);
        assert_in_tests!(recorded() >= Some(barrier), "the member's former disk isn't recorded as replaced");
        self.send(id, addresses, vote, snapshot, start).await?;
        Ok(last.index)
    }

    /// Sends the snapshot that readmits the member. `start` identifies the member's process.
    pub(super) async fn send(
        &self,
        id: u64,
        addresses: &Addresses,
        vote: Vote,
        snapshot: Snapshot,
        start: u64,
    ) -> Result<(), String> {
        let Parts { pool, transfers, admission, disk, .. } = &*self.parts;
        let client = pool.client(&addresses.peer, Lane::Bulk).map_err(|status| reason(&status))?;
        let header = SnapshotStart {
            sender: Some(pool.sender(id)),
            vote: Some(codec::vote_to(&vote)),
            readmits: start,
            disks: admission.disks.all(),
            origin: self.parts.participation.origin(),
            ..SnapshotStart::default()
        };
        // openraft doesn't know of this transfer. If a purge passed the last entry that it has seen
        // at the member, it would send a snapshot of its own.
        let transfer = transfers.begin(id, Kind::Readmission, snapshot.meta.last_log_id, is_large(&disk.snapshots));
        let participation = self.parts.participation.clone();
        let may_go_on = move || participation.shares_state();
        let answered =
            send_snapshot(client, header, disk.snapshots.clone(), snapshot.snapshot, pool.traffic(), may_go_on).await;
        let answered = answered.map_err(|status| reason(&status))?;
        if answered != vote {
            return Err(format!("the member has seen a newer vote: {answered}"));
        }
        transfer.installed(vote);
        Ok(())
    }

    /// Proposes an empty entry, and waits until it is committed.
    async fn barrier(&self, vote: Vote) -> Result<LogId, String> {
        let entry = Proposal::new(&Entry::default()).map_err(|error| error.to_string())?;
        let proposed = Runtime::timeout(self.parts.administrator.timeout, self.parts.raft.client_write(entry)).await;
        let written = proposed.map_err(|_| "no majority of the other members answers")?;
        let barrier = written.map_err(|error| error.to_string())?.log_id;
        let of_vote = barrier.leader_id == vote.leader_id;
        of_vote.then_some(barrier).ok_or_else(|| "this member now leads in another term".to_owned())
    }

    /// A member on damaged files exits unless it hears of its barrier. Writing, verifying and
    /// sending the snapshot may each take long.
    async fn keep_announcing_barrier(&self, id: u64, addresses: &Addresses) -> Infallible {
        loop {
            Runtime::sleep(ANNOUNCE_EVERY).await;
            #[cfg(madsim)]
            plant!(BarrierAnnouncedBriefly if self.parts.transfers.is_readmitting(id) => continue);
            self.awaiting(id, addresses, true).await;
        }
    }

    /// Returns a snapshot that covers the barrier, and has one built if necessary.
    async fn snapshot_with(&self, barrier: LogId) -> Result<Snapshot, String> {
        let raft = &self.parts.raft;
        loop {
            let newest = raft.get_snapshot().await.map_err(|error| error.to_string())?;
            if let Some(newest) = newest.filter(|newest| newest.meta.last_log_id >= Some(barrier)) {
                return Ok(newest);
            }
            self.parts.administrator.expect_leader().map_err(|error| error.to_string())?;
            let mut metrics = raft.data_metrics();
            raft.trigger().snapshot().await.map_err(|error| error.to_string())?;
            let covered = metrics.wait_until(|now| now.snapshot >= Some(barrier));
            let _ = Runtime::timeout(SNAPSHOT_RETRY_AFTER, covered).await;
        }
    }
}

#[cfg(test)]
#[path = "readmission_tests.rs"]
mod tests;
