//! Lets clients call a server's service directly, for requests that the public API doesn't offer.

use std::time::Duration;

use madsim::{rand::random, runtime::NodeHandle, time::sleep};
use ringfence_probes::messages::pass;
use ringfence_server::server::Server;
use ringfence_service::Service;

use super::{Machine, Setup, World};

/// Maximum latency of a message to or from a server.
const LATENCY_MAX: Duration = Duration::from_millis(4);

/// The reason for a missing answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The server is down or too old, so the request certainly had no effect.
    NotDone,
    /// The request may have taken effect.
    Unknown,
}

impl World {
    /// Sends `question` from the calling client's machine to a server, and runs it on that server.
    /// Cancel safe: once the request is sent, the server runs it even if the caller cancels.
    pub async fn ask<T, F>(
        &self,
        server: u64,
        question: impl Fn(Service) -> F + Clone + Send + 'static,
    ) -> Result<T, Unanswered>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let call = || {
            let (world, question) = (self.clone(), question.clone());
            async move {
                sleep(LATENCY_MAX.mul_f64(random())).await;
                let (machine, service) = world.service(server).ok_or(Unanswered::NotDone)?;
                let answer = machine.spawn(question(service)).await.map_err(|_| Unanswered::Unknown);
                sleep(LATENCY_MAX.mul_f64(random())).await;
                answer
            }
        };
        pass("call", server, false, Err(Unanswered::Unknown), call).await
    }

    /// Returns the service of a running server, if the server's version is new enough.
    fn service(&self, id: u64) -> Option<(NodeHandle, Service)> {
        let inner = self.inner();
        let service = inner.servers.get(&id)?.service.clone()?;
        let node = *inner.machines.get(&Machine::Server(id))?;
        Some((self.shared.handle.get_node(node)?, service))
    }

    /// Saves the handles of a server that has started, so that the world can call and inspect it.
    pub(super) fn register_serving(&self, id: u64, server: &Server) {
        let mut inner = self.inner();
        if let Some(machine) = inner.servers.get_mut(&id) {
            machine.node = Some(server.node().clone());
            machine.replica = Some(server.replica().clone());
            machine.service = (machine.setup == Setup::Member).then(|| server.service().clone());
        }
    }
}
