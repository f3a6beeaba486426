//! Starts a process on every client machine, replaces each process that exits, and finally stops
//! all processes.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use tokio::time::{sleep, timeout};

use super::{
    breaker, once,
    process::{Environment, Process},
    rate, sagas,
    services::{self, Services},
    shards, streams, views,
};
use crate::{
    history::ClientId,
    schedule::Pattern,
    testbed::JoinHandle,
    workload::{Stop, last::record_keyspace},
    world::World,
};

const DEADLINE: Duration = Duration::from_secs(5);
/// The time in which a fleet must recover after the faults. This is longer than any call to a
/// service can be delayed.
const RECOVERY: Duration = Duration::from_secs(35);
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

/// Returns this pattern's coverage marks. Each mark names a rare situation that a large run of
/// seeds must reach at least once.
#[must_use]
pub fn marks(pattern: Pattern) -> &'static [&'static str] {
    match pattern {
        Pattern::Shards => &[shards::HANDED_OVER],
        Pattern::Sagas => &[
            services::REPEATED,
            services::AFTER_UNDO,
            services::REFUSED_AFTER_EFFECT,
            sagas::FORCED,
            sagas::MOVED_ON,
            sagas::AWAITS,
        ],
        Pattern::Streams => &[streams::CONFLICT, streams::TRIMMED, streams::POISONED],
        Pattern::Views => &[views::BEHIND],
        Pattern::Breaker => &[breaker::OPEN_HERE, breaker::OPEN_FOR_FLEET],
        Pattern::Rate => &[rate::REFUSED],
        Pattern::Once => &[once::INTERRUPTED, once::SKIPPED],
    }
}

/// The processes of a world.
pub struct Fleet {
    environment: Arc<Environment>,
    machines: Vec<JoinHandle<()>>,
}

impl Fleet {
    #[must_use]
    pub fn start(world: &World, pattern: Pattern) -> Self {
        let environment =
            Arc::new(Environment { world: world.clone(), calm: Stop::new(), over: Stop::new(), counter: 0.into() });
        let services = Services::start();
        let supervisor = |machine| tokio::spawn(supervise(environment.clone(), machine, pattern, services.clone()));
        Self { machines: world.clients().into_iter().map(supervisor).collect(), environment }
    }

    /// Waits for the fleet to recover, stops the fleet, and records the keyspace.
    ///
    /// # Errors
    /// If a process doesn't stop, or the keyspace can't be read.
    pub async fn finish(self) -> Result<(), String> {
        self.environment.calm.stop();
        sleep(RECOVERY).await;
        self.environment.over.stop();
        let stopped = timeout(STOP_TIME_MAX, futures::future::join_all(self.machines)).await;
        record_keyspace(&self.environment.world, false).await?;
        stopped.map(drop).map_err(|_| format!("a process doesn't finish within {STOP_TIME_MAX:?}"))
    }
}

async fn supervise(environment: Arc<Environment>, machine: ClientId, pattern: Pattern, services: Services) {
    let world = &environment.world;
    while !environment.over.stopped() {
        if world.is_client_on(machine) {
            let servers = world.servers();
            let outdated = outdated(&environment, servers.clone());
            let (environment, services) = (environment.clone(), services.clone());
            let life = world.spawn_on_client(machine, async move {
                let client = environment.world.client(&servers, DEADLINE);
                let client = client.unwrap_or_else(|error| panic!("client {machine} can't be made: {error}"));
                program(pattern, Process { id: environment.unique(), environment, machine, client }, services).await;
            });
            tokio::select! {
                biased;
                // Ignore the process's result: it fails only if its machine was switched off.
                _ = life => {}
                true = outdated => {
                    world.switch_client(machine, false);
                    world.switch_client(machine, true);
                }
            }
        }
        environment.pause(500).await;
    }
}

/// Waits for the end of the faults, and returns true if all these servers were replaced. A process
/// that was cut off or paused during the replacement can't find the cluster, so an operator
/// restarts it with new endpoints.
async fn outdated(environment: &Environment, servers: Vec<u64>) -> bool {
    environment.calm.wait().await;
    !environment.world.servers().iter().any(|id| servers.contains(id))
}

fn program(pattern: Pattern, process: Process, services: Services) -> BoxFuture<'static, ()> {
    match pattern {
        Pattern::Shards => shards::run(process).boxed(),
        Pattern::Sagas => sagas::run(process, services).boxed(),
        Pattern::Streams => streams::run(process).boxed(),
        Pattern::Views => views::run(process).boxed(),
        Pattern::Breaker => breaker::run(process).boxed(),
        Pattern::Rate => rate::run(process).boxed(),
        Pattern::Once => once::run(process).boxed(),
    }
}
