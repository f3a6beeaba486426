//! Workers that make raw ("plain") gRPC calls to etcd's API and to ours, without our client. These
//! workers contend for the same locks and elections as all other workers. They exist only in the
//! simulated world.

pub(super) mod calls;
pub(super) mod etcd_keys;
pub(super) mod etcd_watches;
mod holds;
mod leaders;
mod lease;
mod looks;
mod predecessor;
mod queues;
mod resends;
mod unscripted;
pub(super) mod watching;

pub(super) use holds::holder;
pub(super) use leaders::listener;
pub(super) use looks::inspector;
pub(super) use queues::{contender, patient_contender};
pub(super) use resends::resender;
pub(super) use unscripted::improviser;
