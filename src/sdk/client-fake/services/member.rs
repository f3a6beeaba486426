//! The parts that all services of a fake member share.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use ringfence_proto::v1;
use tonic::{Code, Response, Status};

use crate::{FakeCluster, Fault, Script, header, status};

#[derive(Clone)]
pub struct Member {
    pub id: u64,
    pub cluster: Arc<FakeCluster>,
    pub script: Arc<Script>,
}

impl Member {
    /// Runs a call, or injects the script's next fault.
    pub async fn serve<A>(&self, call: &'static str, done: impl AsyncFnOnce() -> Result<A, Status>) -> Reply<A> {
        match self.script.next(call) {
            None => done().await.map(Response::new),
            Some(Fault::Refuse(status)) => Err(status),
            Some(Fault::DoneBut(status)) => {
                done().await?;
                Err(status)
            }
            Some(Fault::Slow(time)) => {
                tokio::time::sleep(time).await;
                done().await.map(Response::new)
            }
            Some(Fault::Hang) => std::future::pending().await,
        }
    }

    pub fn header(&self) -> Option<v1::ResponseHeader> {
        header(&self.cluster, self.id)
    }

    /// Waits in a lock's queue. A cancelled wait leaves its claim behind, as if the member had
    /// died. That is the worst case for the client.
    pub async fn wait(
        &self,
        name: bytes::Bytes,
        session: u64,
        suffix: bytes::Bytes,
        value: bytes::Bytes,
    ) -> Result<v1::Claim, Status> {
        let mine = self.cluster.claim(&name, session, &suffix, &value)?;
        loop {
            let changed = self.cluster.changed.notified();
            match self.cluster.queue(&name).into_iter().find(|claim| claim.token == mine.token) {
                Some(claim) if claim.owner => return Ok(claim),
                Some(_) => changed.await,
                None => return Err(status(Code::Aborted, "CLAIM_LOST")),
            }
        }
    }

    pub fn leader(&self, name: &[u8]) -> v1::ElectionLeaderResponse {
        let mut queue = self.cluster.queue(name).into_iter();
        v1::ElectionLeaderResponse { header: self.header(), leader: queue.next(), waiting: queue.count() as u64 }
    }
}

pub fn not_implemented<A>() -> Reply<A> {
    Err(Status::unimplemented("the fake cluster doesn't implement this call"))
}

pub type Boxed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The outcome of a gRPC call.
pub type Reply<T> = Result<Response<T>, Status>;
