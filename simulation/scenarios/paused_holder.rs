//! The story in the README's picture. A holder keeps its lock through a partition and a change of
//! leader. It is then paused beyond its lease, and the cluster refuses its next write.
//!
//! Each step waits for the one before it. The sleeps only spread the steps over the picture.

use std::time::Duration;

use ringfence_client::{Client, LockGuard, Op, Txn};
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, agreed, said, same_state};
use crate::{
    history::{Action, Answer, Caption, Ended, Mode},
    workload::ended,
    world::{Machine, World, client, until},
};

const LOCK: &str = "orders";
const KEY: &str = "last-order";
/// Long enough for an election, and for the client to find the new leader.
const TTL: Duration = Duration::from_secs(6);
const WRITE_GAP: Duration = Duration::from_millis(500);

pub(super) async fn script(world: World) -> Result<(), String> {
    let recorder = world.recorder();
    let tell = |machine, text: &str| {
        let caption = Caption { at: recorder.now(), machine, text: text.to_owned() };
        recorder.add(|history| history.captions.push(caption));
    };
    let old = world.on_client(ABOVE, agreed(world.servers(), 0)).await?;
    let (first, first_guard) = world.on_client(1, acquire(world.clone(), 1)).await?;
    tell(Machine::Client(1), "Client 1 takes the lock");
    first.work(4).await?;

    let others = Vec::from_iter(world.servers().into_iter().filter(|id| *id != old));
    world.links(&[Machine::Server(old)], &Vec::from_iter(others.iter().copied().map(Machine::Server)), false);
    recorder.fault("apart", format!("Server {old} (the leader) is cut off from the other servers"), true);
    tell(Machine::Server(old), "A partition cuts off the leader");
    let new = world.on_client(ABOVE, agreed(others, old)).await?;
    tell(Machine::Server(new), "The other two elect a new leader, and client 1 keeps its lock");
    first.work(4).await?;

    recorder.fault("frozen", "Client 1 is paused for longer than its lease", world.pause_client(1, true));
    tell(Machine::Client(1), "It is paused, and its lease runs out");
    let (second, second_guard) = world.on_client(2, acquire(world.clone(), 2)).await?;
    if second.token <= first.token {
        return Err(format!("token {} came after token {}", second.token, first.token));
    }
    tell(Machine::Client(2), "Client 2 gets the lock, with a higher token");
    second.work(3).await?;

    world.pause_client(1, false);
    if first.write().await? {
        return Err(format!("the former holder still writes with token {}", first.token));
    }
    tell(Machine::Client(1), "Its late write is refused");
    second.work(4).await?;
    world.heal_network();
    second.work(6).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    first.release(first_guard).await?;
    second.release(second_guard).await
}

/// A client that has got the lock, and never checks whether it still has it.
#[derive(Clone)]
struct Holder {
    world: World,
    machine: u32,
    client: Client,
    token: u64,
}

async fn acquire(world: World, machine: u32) -> Result<(Holder, LockGuard), String> {
    let client = client(&world.servers(), DEADLINE)?;
    let call = world.recorder().call(machine, Action::acquire(LOCK, Mode::Exclusive, 0));
    let guard = client.lock(LOCK).ttl(TTL).wait(TTL * 10).acquire().await.map_err(said)?;
    let token = guard.token();
    call.end(Ended::Ok(Answer::Token { token }));
    Ok((Holder { world, machine, client, token }, guard))
}

impl Holder {
    /// Makes this many writes, which the cluster must accept.
    async fn work(&self, writes: u32) -> Result<(), String> {
        for _ in 0..writes {
            if !self.write().await? {
                return Err(format!("client {} has lost its lock too early", self.machine));
            }
            sleep(WRITE_GAP).await;
        }
        Ok(())
    }

    /// Writes with the token until the cluster answers. Returns true if it accepts the write.
    async fn write(&self) -> Result<bool, String> {
        until("an answer to a write", || self.world.on_client(self.machine, self.clone().attempt())).await
    }

    async fn attempt(self) -> Result<bool, String> {
        let recorder = self.world.recorder();
        let value = format!("v{}", recorder.now());
        let txn = Txn::new().when_holds(LOCK, self.token).then(Op::put(KEY, &value));
        let action = Action::FencedPut { lock: LOCK.to_owned(), token: self.token, key: KEY.to_owned(), value };
        let call = recorder.call(self.machine, action);
        let result = self.client.kv().txn(txn).await;
        call.end(match &result {
            Ok(done) if done.succeeded => Ended::Ok(Answer::Wrote { revision: done.revision }),
            Ok(done) => Ended::Ok(Answer::Unchanged { revision: done.revision }),
            Err(error) => ended::write(error),
        });
        result.map(|done| done.succeeded).map_err(said)
    }

    /// Drops the guard. The client releases it in the background, so the outcome is unknown.
    async fn release(&self, guard: LockGuard) -> Result<(), String> {
        let action = Action::Release { lock: LOCK.to_owned(), session: guard.session().id(), token: self.token };
        drop(self.world.recorder().call(self.machine, action));
        let dropping = async move {
            drop(guard);
            Ok(())
        };
        self.world.on_client(self.machine, dropping).await
    }
}
