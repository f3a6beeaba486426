//! Calls the other members, through the peer protocol (`ringfence.peer.v1`). Frequent messages use
//! links, our own lightweight framing, and all others use gRPC.
//!
//! - [`append`] pipelines the replication stream.
//! - [`snapshot`] sends a snapshot, and [`transfers`] tracks those in progress.
//! - [`traffic`] counts the bytes in flight, and [`resignation`] silences a leader that gives up.
//! - [`confirmations`] confirms with a majority that this member still leads.
//! - [`forward`] sends the requests that don't come from openraft.
//! - [`pool`] keeps the connections, one for each [`lane`]. [`sockets`] opens them.
//! - [`ping`] tests whether large messages pass.
//! - [`trouble`] remembers which members are unreachable, and explains why.
//! - [`link`] implements links.
//! - [`leader_contact`] records when a leader's message last arrived.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use tonic::{Response, Status};

use crate::runtime::Runtime;

/// Calls a member. The simulation may drop, delay or duplicate the message.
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
pub(crate) use ask;

pub mod append;
pub mod confirmations;
pub mod convert;
pub mod forward;
pub mod lane;
pub mod leader_contact;
pub mod link;
pub mod ping;
pub mod pool;
pub mod resignation;
pub mod snapshot;
#[cfg_attr(madsim, path = "simulated.rs")]
pub mod sockets;
pub mod timeouts;
pub mod traffic;
pub mod transfers;
pub mod trouble;

/// Maximum size of a peer message, in bytes. The largest message is a batch of entries. The batch
/// may exceed [`crate::storage::log_store::REPLICATE_BYTES_MAX`] by one entry, plus protobuf
/// overhead. That entry is itself a batch of requests of up to 2.1 MiB each.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The size of a snapshot chunk. It is smaller in simulation, where snapshots are small.
pub const SNAPSHOT_CHUNK_BYTES: usize = if cfg!(madsim) { 1 << 11 } else { 1 << 20 };

/// Awaits a member's answer for at most `limit`.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>> + Send,
) -> Result<T, Status> {
    let answer = Runtime::timeout(limit, call).await.map_err(|_| Status::deadline_exceeded("no answer in time"))?;
    Ok(answer?.into_inner())
}
