//! Refuses Raft's messages that this member can't store, and holds back its promises while a
//! restart wouldn't find its [log](crate::storage::log_store::loss).
//!
//! The status code isn't one that a broken connection causes, so the leader still asks this member
//! to confirm reads.

use ringfence_proto::peer as pb;
use tonic::Status;

use crate::{network::convert, storage::disk::Disk};

/// Checks a leader's request before Raft gets it.
pub fn expect_storable(disk: &Disk, message: &pb::AppendRequest) -> Result<(), Status> {
    expect_space(!disk.free_space.is_full() || message.records.is_empty())?;
    expect_log(disk)
}

pub fn expect_space(has_space: bool) -> Result<(), Status> {
    if has_space { Ok(()) } else { Err(convert::disk_full()) }
}

/// Fails during a lasting loss of the log.
pub fn expect_log(disk: &Disk) -> Result<(), Status> {
    if disk.log.loss().is_lasting() { Err(lost()) } else { Ok(()) }
}

/// Call this between Raft's answer and sending it, because the answer's own write may be the one
/// that has found the log gone. Cancel safe.
pub async fn await_log(disk: &Disk) -> Result<(), Status> {
    #[cfg(madsim)]
    ringfence_probes::plant!(LostLogAcknowledges => return Ok(()));
    if disk.log.loss().is_mended_in_time().await { Ok(()) } else { Err(lost()) }
}

fn lost() -> Status {
    Status::resource_exhausted("the member's log is damaged, and isn't written anew yet")
}
