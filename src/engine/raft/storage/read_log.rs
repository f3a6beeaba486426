//! Lets the simulation's checkers read the log on a simulated disk.

use bytes::Bytes;
use ringfence_proto::storage as pb;

use crate::{
    MemoryDisk,
    storage::{
        backends::Mark,
        log_store::record::{open_entry, open_mark},
    },
};

/// Returns the durable records that aren't purged, by index, and the durable commit index (0 if
/// there is none).
pub fn durable(disk: &MemoryDisk) -> (Vec<(u64, Bytes)>, u64) {
    let index = |mark| open_mark::<pb::LogId>(mark, &disk.durable_mark(mark)?).ok().map(|id| id.index);
    let first = index(Mark::Purged).map_or(0, |purged| purged + 1);
    (disk.durable_records(first), index(Mark::Committed).unwrap_or(0))
}

/// Returns the term and the candidate of the durable vote, if there is one.
pub fn durable_vote(disk: &MemoryDisk) -> Option<(u64, u64)> {
    let vote = open_mark::<pb::Vote>(Mark::Vote, &disk.durable_mark(Mark::Vote)?).ok()?;
    Some((vote.term, vote.node))
}

/// Returns the term and the id of the leader that proposed a record; `None` if the record is
/// damaged.
pub fn leadership(index: u64, record: &Bytes) -> Option<(u64, u64)> {
    let leader = open_entry(index, record).ok()?.log_id.leader_id;
    Some((leader.term, leader.node_id))
}
