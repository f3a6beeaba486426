//! A door without a protocol: what clients ask a server's service for that no call of the public
//! API offers.

use std::{future::Future, time::Duration};

use madsim::{rand::random, runtime::NodeHandle, time::sleep};
use ringfence_core::levels::LEVEL_DOORS;
use ringfence_probes::messages::pass;
use ringfence_server::server::Server;
use ringfence_service::Service;

use super::{Machine, Setup, World};

/// The way of a message to a server or back, at most.
const WAY_MAX: Duration = Duration::from_millis(4);

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The server is down, or of a version that doesn't have this. Surely nothing was done.
    NotDone,
    /// What was asked for may be done.
    Unknown,
}

impl World {
    /// Has a server answer a client, on whose machine this is called. Cancel safe: what was sent
    /// goes on.
    ///
    /// # Errors
    /// Why no answer comes.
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
                sleep(WAY_MAX.mul_f64(random())).await;
                let (machine, service) = world.service(server).ok_or(Unanswered::NotDone)?;
                let answer = machine.spawn(question(service)).await.map_err(|_| Unanswered::Unknown);
                sleep(WAY_MAX.mul_f64(random())).await;
                answer
            }
        };
        pass("call", server, false, Err(Unanswered::Unknown), call).await
    }

    /// The service of a server that runs, if its version has what is asked for here.
    fn service(&self, id: u64) -> Option<(NodeHandle, Service)> {
        let inner = self.inner();
        let service = inner.servers.get(&id)?.service.clone()?;
        let node = *inner.machines.get(&Machine::Server(id))?;
        Some((self.shared.handle.get_node(node)?, service))
    }

    /// A life of a server has begun to serve.
    pub(super) fn serves(&self, id: u64, server: &Server, level: u32) {
        let mut inner = self.inner();
        if let Some(machinery) = inner.servers.get_mut(&id) {
            machinery.node = Some(server.node().clone());
            machinery.replica = Some(server.replica().clone());
            let has_door = level >= LEVEL_DOORS && machinery.setup == Setup::Member;
            machinery.service = has_door.then(|| server.service().clone());
        }
    }
}
