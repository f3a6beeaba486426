//! Workers that take, renew, release and abandon locks as Redis' lock libraries do.

use ringfence_probes::{hit, hooks::local_ns};

use super::{client::Client, marks};
use crate::{
    history::redis::{Belief, Command, PREFIX, Reply},
    workload::worker::Worker,
};

const MS: u64 = 1_000_000;
/// An allowance for rounding, since the state's clock counts whole milliseconds.
const ROUNDING_NS: u64 = 2 * MS;

/// A way to build a lock from Redis' commands.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::workload) enum Recipe {
    /// `SET NX PX`, as in redis-py and in hand-written locks.
    String,
    /// A reentrant lock, as in Redisson.
    Hash,
    /// A deadline from `TIME` in a sorted set, as in Symfony.
    Time,
}

/// One attempt to take a lock.
struct Holder {
    recipe: Recipe,
    id: String,
    ttl_ms: u64,
    /// The time at which the holder's lease expires, on the client's clock.
    until_ns: u64,
    /// The number of times that the holder has entered a reentrant hash lock.
    depth: u32,
}

pub(in crate::workload) async fn locker(worker: Worker, recipe: Recipe) {
    let mut client = Client::new(worker, format!("{PREFIX}{recipe:?}"));
    while client.pause(500.0).await {
        let (id, ttl_ms) = (client.worker.value(), client.worker.time(100.0, 3_000.0).as_millis() as u64);
        Holder { recipe, id, ttl_ms, until_ns: 0, depth: 0 }.one_turn(&mut client).await;
    }
}

impl Holder {
    /// Takes the lock, holds it, and gives it up. After any failure, the holder lets the lock
    /// expire.
    async fn one_turn(&mut self, client: &mut Client) -> Option<()> {
        while !self.lease(client, self.acquire()).await? {
            client.pause(400.0).await.then_some(())?;
        }
        hit(match self.recipe {
            Recipe::String => marks::STRING_TAKEN,
            Recipe::Hash => marks::HASH_TAKEN,
            Recipe::Time => marks::TIME_TAKEN,
        });
        while self.believe(client) && client.worker.chance(0.75) && !client.worker.stopped() {
            self.work(client).await?;
        }
        if client.worker.chance(0.1) {
            while self.believe(client) {
                client.pause(50.0).await.then_some(())?;
            }
            hit(marks::LAPSED);
        }
        self.release(client).await
    }

    fn acquire(&self) -> Command {
        let (holder, ttl_ms) = (self.id.clone(), self.ttl_ms);
        match self.recipe {
            Recipe::String => Command::Set { holder, ttl_ms, only_if_absent: true },
            Recipe::Hash => Command::Enter { holder, ttl_ms },
            Recipe::Time => Command::TakeByTime { holder, ttl_ms },
        }
    }

    /// Sends a command that takes or renews the lock. Returns true if that succeeded.
    async fn lease(&mut self, client: &mut Client, command: Command) -> Option<bool> {
        let sent_ns = local_ns();
        let is_granted = match (self.recipe, client.call(command).await?) {
            (Recipe::Hash, reply) => reply == Reply::Nil,
            (_, reply) => matches!(reply, Reply::Text(_) | Reply::Number(1..)),
        };
        // Don't extend a lease that has already run out, since another holder may have had the lock
        // in between.
        if is_granted && (self.depth == 0 || local_ns() < self.until_ns) {
            self.until_ns = sent_ns + self.ttl_ms * MS * 99 / 100 - ROUNDING_NS;
        }
        self.depth += u32::from(is_granted);
        Some(is_granted)
    }

    /// If the lease is still valid, records that the holder believes it has the lock, and returns
    /// true.
    fn believe(&self, client: &Client) -> bool {
        let recorder = client.worker.recorder();
        let belief = Belief { at: recorder.now(), key: client.key().to_owned(), holder: self.id.clone() };
        let is_valid = local_ns() < self.until_ns;
        if is_valid {
            recorder.add(|history| history.redis.beliefs.push(belief));
        }
        is_valid
    }

    /// Waits, renews the lease, or reads the lock.
    async fn work(&mut self, client: &mut Client) -> Option<()> {
        let (holder, ttl_ms) = (self.id.clone(), self.ttl_ms);
        match (client.worker.below(5), self.recipe) {
            (0, Recipe::String) => self.lease(client, Command::Renew { holder, ttl_ms }).await.map(drop),
            (0, _) => self.lease(client, self.acquire()).await.map(drop),
            (1, Recipe::String) => client.call(Command::Token { holder }).await.map(drop),
            (2, _) => client.call(Command::Pttl).await.map(drop),
            _ => client.pause(ttl_ms as f64 / 2.0).await.then_some(()),
        }
    }

    /// Releases the lock, even if it may have expired.
    async fn release(&self, client: &mut Client) -> Option<()> {
        let (holder, ttl_ms) = (self.id.clone(), self.ttl_ms);
        match self.recipe {
            Recipe::String if client.worker.chance(0.5) => {
                client.call_watching(Some(&holder), Command::Delete).await.map(drop)
            }
            Recipe::String => client.call(Command::Release { holder }).await.map(drop),
            Recipe::Time => client.call(Command::RemoveMember { holder }).await.map(drop),
            Recipe::Hash => {
                while client.call(Command::Leave { holder: holder.clone(), ttl_ms }).await? == Reply::Number(0) {}
                Some(())
            }
        }
    }
}
