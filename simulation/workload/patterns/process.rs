//! One process of a fleet, and the environment that all processes share.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ringfence_client::{Client, GetOptions};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    history::{
        ClientId,
        patterns::{NAME, Note, Noted},
    },
    workload::Stop,
    world::World,
};

pub(super) struct Environment {
    pub world: World,
    /// Signals that the faults are over. From then on there is no new input, failure or deployment.
    pub calm: Stop,
    /// Signals that the time for recovery is over.
    pub over: Stop,
    pub counter: AtomicU64,
}

impl Environment {
    /// Returns a number that no other call returns.
    pub fn unique(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn draw(&self, end: u64) -> u64 {
        xxh3_64_with_seed(&self.unique().to_le_bytes(), self.world.plan().seed) % end
    }

    /// Returns a number below `end` that depends only on the seed and the purpose.
    pub fn setting(&self, purpose: &str, end: u64) -> u64 {
        xxh3_64_with_seed(purpose.as_bytes(), self.world.plan().seed) % end
    }

    /// Decides whether to inject a failure. Returns true once in `once_in` calls on average, and
    /// never after the faults.
    pub fn mishap(&self, once_in: u64) -> bool {
        !self.calm.stopped() && self.draw(once_in) == 0
    }

    pub fn ttl(&self) -> Duration {
        Duration::from_millis(1500 + self.setting("ttl", 3500))
    }

    pub fn now_ms(&self) -> u64 {
        self.world.recorder().now() / 1_000_000
    }

    pub async fn pause(&self, ms_max: u64) {
        tokio::time::sleep(Duration::from_millis(1 + self.draw(ms_max))).await;
    }
}

#[derive(Clone)]
pub(super) struct Process {
    pub environment: Arc<Environment>,
    pub machine: ClientId,
    pub id: u64,
    pub client: Client,
}

impl Deref for Process {
    type Target = Environment;

    fn deref(&self) -> &Environment {
        &self.environment
    }
}

impl Process {
    pub fn note(&self, note: Note) {
        let noted = Noted { at: self.world.recorder().now(), client: self.machine, process: self.id, note };
        self.world.recorder().add(|history| history.patterns.push(noted));
    }

    /// Runs `work` until a deployment replaces this process, or until the time for recovery is
    /// over. Returns true if the time for recovery is over.
    pub async fn live(&self, life_ms_max: u64, work: impl Future<Output = ()>) -> bool {
        let working = async {
            work.await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = self.over.wait() => true,
            Some(()) = self.calm.or(self.pause(life_ms_max)) => false,
            never = working => never,
        }
    }

    /// Compacts all history, so that watches that are behind must start over.
    pub async fn compact(&self) {
        if let Ok(read) = self.client.kv().get_with(GetOptions::key(NAME)).await {
            drop(self.client.kv().compact(read.revision).await);
        }
    }
}
