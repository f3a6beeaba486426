//! Programs without our client, which make plain calls of etcd's API and of ours. They contend for
//! the same locks and elections as all others. They exist only in the simulated world.

mod calls;
mod leaders;
mod lease;
mod looks;
mod own;
mod predecessor;
mod queues;

pub(super) use leaders::listener;
pub(super) use looks::inspector;
pub(super) use queues::{contender, patient_contender};
