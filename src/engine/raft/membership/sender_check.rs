//! Refuses messages that come from another cluster or too old a version, or are addressed to
//! another member, before Raft sees them. A message can also show that this member's disk was
//! replaced.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use ringfence_consensus::AlarmKind;
use ringfence_proto::{peer as pb, storage::DiskRecord};
use tonic::Status;

use super::foreign_history::ForeignHistory;
use super::participation::{Participation, Stage};
use crate::{
    alarms::{Alarms, alarm},
    storage::{disk_records::DiskRecords, identity::InstanceId},
};

/// How long this member reports one of another cluster instance, or of too old a version, after the
/// last contact with it. Members contact each other twice a second.
const ALARM_LASTS: Duration = Duration::from_secs(10);

/// The reason why a member on its former disk refuses calls, and ends.
pub const REPLACED: &str = "this member runs on a disk that was replaced, and lacks what it has acknowledged since. Its \
    next start keeps these files in .damaged, and gets everything from the leader";

/// Checks the senders of messages.
pub struct Admission {
    /// The cluster id that requests must carry.
    pub cluster: u64,
    /// The node id to which requests must be addressed.
    pub node: u64,
    /// The cluster's instance id, as this member has stored it.
    pub instance: InstanceId,
    pub disks: Arc<DiskRecords>,
    /// Notified when a sender proves that the cluster already exists.
    pub participation: Arc<Participation>,
    /// Used to raise an alarm when a sender belongs to another cluster instance.
    pub alarms: Alarms,
    /// Refuses entries that contradict this member's committed ones.
    pub foreign_history: ForeignHistory,
    /// The last member that was refused for its version, and when.
    pub outdated: Mutex<Option<(u64, Instant)>>,
}

impl Admission {
    /// Checks that a request comes from the same cluster and instance, and is addressed to this
    /// member.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION`, with a message that names the expected and the actual ids.
    pub fn check(&self, sender: Option<&pb::Sender>) -> Result<(), Status> {
        let sender = self.check_names(sender)?;
        if let Some(message) = self.other_instance(sender.node, sender.instance) {
            return Err(Status::failed_precondition(message));
        }
        // Versions below feature level 5 have no disk ids. This member can't work beside
        // them, because it serves only from that level on.
        if sender.disk == 0 {
            return Err(self.refuse_outdated(sender.node));
        }
        let founding = self.instance.founding();
        if founding != sender.founding && founding != 0 && sender.founding != 0 {
            return Err(Status::failed_precondition(format!(
                "members {} and {} belong to two clusters that were restored separately",
                self.node, sender.node
            )));
        }
        if !self.may_be_foreign(sender) {
            self.learn_disks(sender.to_disk.as_slice());
        } else if sender.to_disk.is_some_and(|record| self.disks.would_replace_own(&record)) {
            return Err(Status::failed_precondition("the sender knows another disk of this member"));
        }
        Ok(())
    }

    /// Returns the refusal for a member whose version is too old, and reports that member.
    pub fn refuse_outdated(&self, member: u64) -> Status {
        let message = format!("member {member} runs a version before 0.8: upgrade all members to 0.8 first");
        if self.outdated().is_none() {
            tracing::error!("{message}");
        }
        *self.outdated.lock() = Some((member, Instant::now()));
        Status::failed_precondition(message)
    }

    /// Returns a member that was just refused for its version.
    pub fn outdated(&self) -> Option<u64> {
        self.outdated.lock().filter(|(_, at)| at.elapsed() < ALARM_LASTS).map(|(member, _)| member)
    }

    /// Whether the sender doesn't know its instance yet, although this member does. Its records of
    /// disks may then be those of another cluster, and must not quarantine a member of this one.
    pub fn may_be_foreign(&self, sender: &pb::Sender) -> bool {
        sender.instance == 0 && self.instance.get() != 0
    }

    /// Merges another member's records, and sets this member apart if its disk was replaced. A
    /// member that awaits readmission ignores them, because its disk is about to become the newest.
    pub fn learn_disks(&self, records: &[DiskRecord]) {
        if !matches!(self.participation.stage(), Stage::TakesPart | Stage::Founding) {
            return;
        }
        self.disks.merge(records);
        if self.disks.is_own_replaced() {
            self.participation.withdraw(REPLACED);
        }
    }

    /// Checks the cluster id and the node id like [`Self::check`], but accepts any instance id.
    pub fn check_names<'a>(&self, sender: Option<&'a pb::Sender>) -> Result<&'a pb::Sender, Status> {
        let Self { cluster, node, .. } = self;
        let sender = sender.ok_or_else(|| Status::invalid_argument("the request doesn't name its sender"))?;
        if sender.cluster != *cluster {
            return Err(Status::failed_precondition(format!(
                "this is a member of cluster {cluster:016x}, and the request is from node {} of cluster {:016x}",
                sender.node, sender.cluster
            )));
        }
        if sender.to != *node {
            return Err(Status::failed_precondition(format!(
                "this is node {node}, and the request is for node {}: an address is wrong",
                sender.to
            )));
        }
        // If the sender has an instance id, the cluster already exists, because only a leader can
        // create that id.
        if sender.instance != 0 && self.instance.get() == 0 {
            self.participation.note_contact(sender.node);
        }
        Ok(sender)
    }

    /// Checks whether `member` belongs to a different cluster with the same name. If so, raises an
    /// alarm and returns the alarm's message.
    pub fn other_instance(&self, member: u64, instance: u64) -> Option<String> {
        let (node, own) = (self.node, self.instance.get());
        #[cfg(madsim)]
        ringfence_probes::plant!(InstanceNotCompared => let own = instance);
        if own == instance || own == 0 || instance == 0 {
            return None;
        }
        let message = format!(
            "members {node} and {member} belong to two clusters of one name (instances {own:016x} and {instance:016x}), and \
             refuse each other. Neither cluster has the other's writes. Stop the member of the wrong cluster. To bring it \
             back, move its data directory away and start it with join = true"
        );
        self.alarms.raise_for(ALARM_LASTS, member, alarm(AlarmKind::OtherInstance, message.clone()));
        Some(message)
    }
}

#[cfg(test)]
#[path = "sender_check_tests.rs"]
mod tests;
