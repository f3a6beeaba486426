//! Keeps a disk that was replaced from ever voting again.
//!
//! A member's former disk looks whole, but lacks everything that the member has promised since. So
//! a [readmission](crate::membership::readmission) makes a record of the new disk, and a majority
//! stores that record before the new disk takes part. docs/decisions/lost-disks.md has the reasons.
//!
//! A member that learns that its own disk was replaced stores that record, and ends. Its next start
//! finds the record, and [repairs](crate::storage::repair) the disk like a damaged one.
//!
//! [`crate::storage::disk_records`] holds the records, and recognizes a replaced disk.
//! A member exchanges its records with each other member once after its start, and again when they
//! change. So a cluster at rest sends nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use openraft_rt::AsyncRuntime;
use ringfence_consensus::Member;
use ringfence_proto::storage::DiskRecord;

use super::{participation::Stage, parts::Parts, sender_check::REPLACED};
use crate::{
    failure::{Ending, Stop},
    handle::membership,
    majority::has_majorities,
    runtime::Runtime,
};

/// The pause before the next attempt to reach the members that may lack a record.
const RETRY_EVERY: Duration = Duration::from_millis(500);

impl Parts {
    /// Sends this member's records to the other members, and merges theirs, until the member stops.
    pub async fn share_disks(self: Arc<Self>) {
        let mut sent = BTreeMap::new();
        loop {
            let round = async {
                self.admission.learn_disks(&[]);
                // A failed write stops the node.
                if self.participation.stage() == Stage::TakesPart && self.admission.disks.store().await.is_ok() {
                    self.share_news(&mut sent).await;
                }
                if self.has_withdrawn().await && self.admission.disks.store().await.is_ok() {
                    self.failure.end(Ending { message: REPLACED.to_owned(), stop: Stop::Replaced });
                }
                Runtime::sleep(RETRY_EVERY).await;
            };
            let Some(()) = self.stopping.run(round).await else { return };
        }
    }

    /// Whether this member has learnt in this run that its disk was replaced.
    async fn has_withdrawn(&self) -> bool {
        self.participation.stage() == Stage::Quarantined
            && self.admission.disks.is_own_replaced()
            && self.disk.identity.get().await.quarantined_wall_ms == 0
    }

    /// Makes a record durable on a majority of the voters, not counting the record's member.
    ///
    /// # Errors
    /// The reason why no majority has the record yet.
    pub async fn publish_disk(&self, record: DiskRecord) -> Result<(), String> {
        self.admission.disks.merge(&[record]);
        self.admission.disks.store().await.map_err(|error| error.to_string())?;
        let voters = membership(&self.raft).get_joint_config().clone();
        let others = self.others().filter(|member| member.id != record.node);
        let mut answers: FuturesUnordered<_> = others.map(|member| self.exchange(member)).collect();
        let mut have_it = BTreeSet::from([self.admission.node]);
        while !has_majorities(&have_it, &voters) {
            have_it.extend(answers.next().await.ok_or("no majority has stored the id of its new disk")?);
        }
        Ok(())
    }

    /// Calls the members that may lack a record. `sent` holds the records that each has confirmed.
    async fn share_news(&self, sent: &mut BTreeMap<u64, Vec<DiskRecord>>) {
        let records = self.admission.disks.all();
        let behind: Vec<Member> = self.others().filter(|member| sent.get(&member.id) != Some(&records)).collect();
        let reached = join_all(behind.into_iter().map(|member| self.exchange(member))).await;
        sent.extend(reached.into_iter().flatten().map(|id| (id, records.clone())));
    }

    fn others(&self) -> impl Iterator<Item = Member> {
        self.administrator.members().into_iter().filter(|member| member.id != self.admission.node)
    }

    /// Returns the member's id if it has answered.
    async fn exchange(&self, member: Member) -> Option<u64> {
        let theirs = self.call(member.id, &member.peer_address).share_disks(self.admission.disks.all()).await?;
        self.admission.learn_disks(&theirs);
        Some(member.id)
    }
}
