//! The peer protocol (`ringfence.peer.v1`): frequent messages use links, and the rest use gRPC.
//!
//! openraft reaches a member through [`client`]. [`append`] pipelines the log's stream, and
//! [`commit_notice`] times the commit notices in it. [`forward`] sends the requests of the rest of
//! the server. [`service`] answers all of them, once [`admission`] has checked the sender. [`pool`]
//! holds the connections, [`gate`] paces connection attempts, [`trouble`] explains their failures,
//! and [`listen`] opens the port. `link` carries frequent messages in our own frames.
//! [`dead_leader`] detects a dead leader, and [`leader_contact`] records when a leader last spoke.

/// Calls a member. In simulation the world decides what becomes of the message.
macro_rules! ask {
    ($kind:literal, $to:expr, $client:ident.$method:ident($request:ident)) => {{
        #[cfg(not(madsim))]
        let asked = $client.$method(tonic::Request::new($request));
        #[cfg(madsim)]
        let asked = {
            let _ = &mut $client;
            let lost = tonic::Status::unavailable("the message is lost");
            ringfence_probes::messages::pass($kind, $to, true, Err(lost), move || {
                let (mut client, request) = ($client.clone(), $request.clone());
                async move { client.$method(tonic::Request::new(request)).await }
            })
        };
        asked
    }};
}

pub mod admission;
pub mod append;
pub mod client;
pub mod commit_notice;
pub mod compare;
pub mod convert;
pub mod dead_leader;
mod foreign_history;
pub mod forward;
pub mod gate;
pub mod leader_contact;
pub mod leader_watch;
#[cfg(not(madsim))]
pub mod link;
pub mod listen;
pub mod peers;
pub mod pool;
pub mod service;
pub mod trouble;

/// Bytes of a message between members. The largest is a batch of entries:
/// [`super::log_store::REPLICATE_BYTES_MAX`], passed by at most one entry of requests of 2.1 MiB
/// each that the proposer batches, and protobuf around them.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Bytes of a snapshot in one message; fewer in simulation, where snapshots are small.
pub const SNAPSHOT_CHUNK_BYTES: usize = if cfg!(madsim) { 1 << 11 } else { 1 << 20 };
