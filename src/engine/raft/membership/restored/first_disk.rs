//! Writes the disk of a restored member.
//!
//! The result looks as if that member had founded a cluster alone, and then purged its log up to a
//! snapshot. The disk contains:
//!
//! - a snapshot of the restored state at the first index, with this member as the only voter and
//!   the other members as learners, which the leader readmits and promotes,
//! - an empty log that follows the snapshot,
//! - a vote for this member, as if it had been elected leader, and
//! - an identity that names the backup.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use ringfence_consensus::Member;
use ringfence_core::{State, levels::file_format, query::Stats, snapshot::Record};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::storage::{BackupHeader, Identity, Origin};

use crate::{
    codec,
    storage::{
        backends::{LogEngine, Mark},
        identity::random_id,
        log_store::record,
        snapshots::{Snapshots, files::Files},
    },
    types::{AddressFields, Addresses, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, Vote},
};

/// The term and the index of the new cluster's snapshot. They equal those of the first entry after
/// a normal founding.
const FIRST: u64 = 1;

/// Identifies the backup in `file` by its contents. `saved` is its state before the revision jumps.
pub fn origin(file: &str, header: &BackupHeader, saved: &State) -> Origin {
    let mut contents = crc32fast::Hasher::new();
    contents.update(&header.revision.to_le_bytes());
    // The state's hash covers its whole history, but a snapshot from etcd has none.
    if saved.hash() == 0 {
        for record in saved.records() {
            if let Ok(Record::Version(version)) = record {
                contents.update(&version.key);
                contents.update(&version.mod_revision.to_le_bytes());
                contents.update(&version.value);
            }
        }
    }
    let backup = (saved.hash() ^ u64::from(contents.finalize())).max(1);
    Origin { backup, name: format!("{file} (revision {}, digest {backup:016x})", header.revision), ..Origin::default() }
}

/// The contents of a restored member's disk.
pub struct FirstDisk<'a> {
    pub cluster: u64,
    pub member: &'a Member,
    /// The new cluster's other members.
    pub others: &'a [Member],
    pub origin: Origin,
    /// The new cluster's first state.
    pub state: &'a State,
}

impl FirstDisk<'_> {
    /// Writes the contents to an empty simulated disk.
    #[cfg(madsim)]
    pub fn write_simulated(self, disk: &crate::MemoryDisk) -> io::Result<()> {
        self.write(Arc::new(disk.open()), &disk.open())
    }

    /// Writes the snapshot and the log's marks. They are durable when this returns.
    pub(crate) fn write(self, files: Arc<dyn Files>, engine: &dyn LogEngine) -> io::Result<()> {
        let Self { cluster, member: own, others, origin, state } = self;
        let first = LogId { leader_id: LeaderId { term: FIRST, node_id: own.id }, index: FIRST };
        let node = |member: &Member| {
            let (client, peer) = (member.client_address.clone(), member.peer_address.clone());
            (member.id, AddressFields { client, peer, promote: member.id != own.id }.into())
        };
        let nodes: BTreeMap<u64, Addresses> = others.iter().chain([own]).map(node).collect();
        let members = Membership::new(vec![BTreeSet::from([own.id])], nodes).map_err(io::Error::other)?;
        let meta =
            SnapshotMeta { last_log_id: Some(first), last_membership: StoredMembership::new(Some(first), members) };
        Snapshots::open(files.clone(), cluster, &Default::default())?.0.write(&meta, state)?;
        // Verify the snapshot by reopening it, as a starting server would.
        if Snapshots::open(files, cluster, &Default::default())?.0.current().is_none_or(|(found, _)| found != meta) {
            return Err(io::Error::other("the snapshot that was written can't be read back"));
        }
        let identity = Identity {
            format: file_format(state.read(&Stats).map_err(io::Error::other)?.level),
            cluster,
            node: own.id,
            disk: random_id(),
            restored: true,
            origin: Some(origin),
            ..Identity::default()
        };
        #[cfg(madsim)]
        plant!(EachRestoreFounds => let identity = Identity { takes_part: true, origin: None, ..identity });
        engine.write(&[
            record::mark(Mark::Identity, &identity),
            record::mark(Mark::Vote, &codec::vote_to(&Vote::new_committed(FIRST, own.id))),
            record::mark(Mark::Committed, &codec::log_id_to(&first)),
            record::mark(Mark::Purged, &codec::log_id_to(&first)),
        ])?;
        engine.sync()
    }
}
