//! A session, or an etcd lease, that is managed without our client. Raw gRPC calls renew the lease
//! three times per TTL, until the lease is dropped or runs out.

use std::{
    future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream};
use rand::RngExt;
use ringfence_etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, lease_client::LeaseClient,
};
use ringfence_probes::hooks;
use ringfence_proto::v1::{SessionCloseRequest, SessionOpenRequest, SessionRenewRequest};
use tonic::Status;

use super::calls::GrpcCaller;
use crate::{testbed::Testbed, workload::worker::Worker};

/// The allowance for clock drift is the TTL divided by this number.
const ALLOWANCE_SHARE: u32 = 100;

/// The API through which a call is made. Each call for a lease may use either API.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Api {
    Etcd,
    Own,
}

impl Api {
    pub(super) fn any(worker: &mut Worker) -> Self {
        if worker.chance(0.5) { Self::Etcd } else { Self::Own }
    }
}

pub(super) struct Lease {
    pub(super) id: u64,
    /// The time at which the lease expires, in nanoseconds on the client's clock.
    until: Arc<AtomicU64>,
    renewing: tokio::task::JoinHandle<()>,
}

/// The time at which a renewal was sent.
struct Sent {
    true_ns: u64,
    local_ns: u64,
}

impl Sent {
    fn now(testbed: &Testbed) -> Self {
        Self { true_ns: testbed.recorder().now(), local_ns: hooks::local_ns() }
    }

    /// Records the acknowledgement, and returns the lease's new expiry time on the client's clock.
    fn answered(&self, lease: u64, ttl: Duration) -> u64 {
        hooks::renewed(lease, ttl, self.true_ns);
        self.local_ns + u64::try_from((ttl - ttl / ALLOWANCE_SHARE).as_nanos()).unwrap_or(u64::MAX)
    }
}

impl Lease {
    /// Requests a lease with this TTL.
    pub(super) async fn grant(worker: &mut Worker, seconds: u64) -> Result<Self, Status> {
        let testbed = worker.common.testbed.clone();
        let (api, caller, sent) = (Api::any(worker), worker.new_grpc_caller(), Sent::now(&testbed));
        let (id, ttl) = match api {
            Api::Etcd => {
                let granted = caller.ask(LeaseGrantRequest { ttl: seconds.cast_signed(), id: 0 }).await?;
                (granted.id.unsigned_abs(), Duration::from_secs(granted.ttl.unsigned_abs()))
            }
            Api::Own => {
                let question = SessionOpenRequest { ttl_ms: seconds * 1000, owner: "plain".to_owned(), claim: None };
                let opened = caller.ask(question).await?;
                (opened.session_id, Duration::from_millis(opened.ttl_ms))
            }
        };
        let until = Arc::new(AtomicU64::new(sent.answered(id, ttl)));
        let first = worker.rng.random_range(0..4);
        let renewing = tokio::spawn(renew(testbed, id, ttl, until.clone(), first));
        Ok(Self { id, until, renewing })
    }

    pub(super) fn is_valid(&self) -> bool {
        hooks::local_ns() < self.until.load(Ordering::Relaxed)
    }

    /// Ends the lease in the cluster.
    pub(super) async fn revoke(self, api: Api, caller: GrpcCaller) -> Result<(), Status> {
        match api {
            Api::Etcd => caller.ask(LeaseRevokeRequest { id: self.id.cast_signed() }).await.map(drop),
            Api::Own => caller.ask(SessionCloseRequest { session_id: self.id, outcome: None }).await.map(drop),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

/// Renews the lease until it ends, rotating through all servers and both APIs.
async fn renew(testbed: Testbed, id: u64, ttl: Duration, until: Arc<AtomicU64>, first: usize) {
    // etcd's clients renew a new lease at once, often at a member that doesn't have it yet.
    let mut pause = if first == 3 { ttl / 3 } else { Duration::ZERO };
    for turn in first.. {
        tokio::time::sleep(pause).await;
        let (servers, sent) = (testbed.servers(), Sent::now(&testbed));
        let Some(server) = servers.get(turn % servers.len().max(1)) else { continue };
        let caller = GrpcCaller { server: *server, patience: ttl / 4 };
        let answer = if turn % 4 < 2 { caller.keep_alive(id).await } else { caller.renew_once(id).await };
        // After a failure, retry soon with the next server.
        pause = if matches!(answer, Ok(Some(_))) { ttl / 3 } else { ttl / 20 };
        // Never extend a lease that has run out, since the worker may already have treated it as
        // lost.
        if hooks::local_ns() >= until.load(Ordering::Relaxed) {
            return;
        }
        if let Ok(Some(is_alive)) = answer {
            let now = testbed.recorder().now();
            testbed.recorder().add(|history| history.timely_renewals.push((now, id, is_alive)));
        }
        match answer {
            Ok(Some(true)) => until.store(sent.answered(id, ttl), Ordering::Relaxed),
            Ok(Some(false)) => return until.store(0, Ordering::Relaxed),
            Ok(None) | Err(_) => {}
        }
    }
}

impl GrpcCaller {
    /// Renews a lease by etcd's API. Returns whether the lease is alive, or `None` if the stream
    /// ended without an answer.
    async fn keep_alive(self, id: u64) -> Result<Option<bool>, Status> {
        // Keep the request stream open, since ending it would end the response stream.
        let requests = stream::once(future::ready(LeaseKeepAliveRequest { id: id.cast_signed() }));
        let requests = requests.chain(stream::pending());
        let answered = self.ask_by(requests, |channel, request| async move {
            let mut answers = LeaseClient::new(channel).lease_keep_alive(request).await?.into_inner();
            answers.message().await.map(tonic::Response::new)
        });
        Ok(answered.await?.map(|answer| answer.ttl > 0))
    }

    /// Like [`Self::keep_alive`], by our own API.
    async fn renew_once(self, id: u64) -> Result<Option<bool>, Status> {
        let renewals = self.ask(SessionRenewRequest { session_ids: vec![id], request: 0 }).await?.renewals;
        Ok(renewals.iter().find(|renewal| renewal.session_id == id).map(|renewal| renewal.alive))
    }
}
