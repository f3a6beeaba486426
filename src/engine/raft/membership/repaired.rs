//! A member's side of its readmission: whether it has room, and the part of a
//! [repair](crate::storage::repair) that involves the other members.

use std::{sync::Arc, time::Duration};

use openraft_rt::AsyncRuntime;
use ringfence_consensus::AlarmKind;
use ringfence_proto::peer::Offer;
use ringfence_replica::blocking;
use tonic::Status;

use super::parts::Parts;
use crate::{
    alarms::alarm,
    codec,
    failure::{Ending, Stop},
    runtime::Runtime,
    storage::repair::{
        rules::Refusal,
        waiting::{LOG_BYTES, Repair},
    },
    types::SnapshotMeta,
};

const POLL_EVERY: Duration = Duration::from_millis(250);

impl Parts {
    /// Reports the damage on which this member has started, and ends the member if it waits in
    /// vain.
    pub fn await_barrier(self: &Arc<Self>) {
        let Some(repair) = self.disk.waiting_repair().cloned() else { return };
        let message = format!(
            "member {} has started on damaged files ({}). They stay in place until the leader has committed an entry \
             without this member. It then keeps them in .damaged, and gets everything from the leader",
            self.settings.id, repair.flaw
        );
        self.admission.alarms.raise(self.settings.id, alarm(AlarmKind::Damaged, message));
        self.file_checks.lock().findings += 1;
        let parts = self.clone();
        Runtime::spawn(async move { parts.stopping.run(parts.give_up_in_time(&repair)).await });
    }

    async fn give_up_in_time(&self, repair: &Repair) {
        #[cfg(madsim)]
        ringfence_probes::plant!(RepairWithoutBarrier => super::mistakes::repair_at_once(&self.disk, repair).await);
        while repair.is_waiting() {
            if let Some(error) = repair.has_failed() {
                return self.failure.end(Ending { message: error.to_string(), stop: Stop::Refused });
            }
            Runtime::sleep(POLL_EVERY).await;
        }
    }

    /// Whether the snapshot that readmits this member fits on its disk. It may use the reserve,
    /// because a full member that votes helps the cluster more than one that waits.
    pub fn has_room_to_return(&self, snapshot_bytes: u64) -> bool {
        let log_bytes = if self.disk.waiting_repair().is_some() { LOG_BYTES } else { 0 };
        self.disk.free_space.holds_using_reserve(snapshot_bytes.saturating_add(log_bytes))
    }

    /// Answers a leader's poll, of which an earlier version sends only `has_barrier`.
    ///
    /// # Errors
    /// The reason why this member would refuse the snapshot.
    pub fn consider(&self, offer: Option<Offer>, has_barrier: bool) -> Result<(), String> {
        let repair = self.disk.waiting_repair();
        if let Some(Offer { bytes, voters_since }) = offer {
            let has_room = self.has_room_to_return(bytes);
            let voters_since = voters_since.as_ref().map(codec::log_id_from);
            repair.map_or(Ok(()), |repair| repair.consider(voters_since, has_room)).map_err(keeps_files)?;
            if !has_room {
                return Err(format!("the member's disk has no room for a snapshot of {bytes} bytes"));
            }
        }
        repair.filter(|_| has_barrier).inspect(|repair| repair.heard_of_barrier());
        Ok(())
    }

    /// Replaces the damaged files with empty ones, now that a leader sends the snapshot `sent` to
    /// readmit this member.
    ///
    /// # Errors
    /// If the files stay, or the disk fails.
    pub async fn leave_damaged_files(self: &Arc<Self>, sent: SnapshotMeta, has_room: bool) -> Result<(), Status> {
        let Some(repair) = self.disk.waiting_repair().cloned() else { return Ok(()) };
        let (parts, identity) = (self.clone(), self.disk.identity.get().await);
        // This goes on even if the leader's call ends.
        let replace = move || {
            let replaced = repair.replace_files(&sent, has_room, &parts.disk.identity.member_file, &identity);
            replaced.inspect_err(|error| parts.failure.set_by_disk("the damaged files can't be replaced", error))
        };
        let replaced = blocking(replace).await.flatten().map_err(|error| Status::internal(error.to_string()))?;
        replaced.map_err(|why| Status::resource_exhausted(keeps_files(why)))
    }
}

fn keeps_files(why: Refusal) -> String {
    format!("the member keeps its damaged files, because {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_told_why_the_files_stay() {
        assert!(keeps_files(Refusal::NoRoom).ends_with(&Refusal::NoRoom.to_string()));
    }
}
