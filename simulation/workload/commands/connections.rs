//! Workers whose sessions are attached to a connection, as ZooKeeper's sessions are. Each worker
//! sends numbered writes in groups. A group may arrive late or twice, and a session may move to
//! another connection while groups are in flight.

use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use ringfence_core::{Command, Op, OpenSession, Put, Reply, RequestId, SessionId, SessionKind};

use super::{DirectCaller, UNAVAILABLE, ended, only};
use crate::{
    history::{Action, Answer, ClientId, Ended, Terms},
    workload::worker::Worker,
};

/// The minimum TTL of these sessions. With the workload's shortest TTLs, a session wouldn't live
/// longer than one connection.
const TTL_MS_MIN: u64 = 2_000;
/// The pause between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(30);

/// A session, and the connection to which it is attached.
struct Connected {
    id: SessionId,
    password: Bytes,
    ttl_ms: u64,
    connection: u64,
    /// The sequence number of the next write.
    next: u64,
}

pub(in crate::workload) async fn connected(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(mut connected) = open(&mut worker).await {
            for _ in 0..worker.below(30) {
                if worker.stopped() || !renewed(&mut worker, &connected).await {
                    break;
                }
                let moves = worker.chance(0.2);
                burst(&mut worker, &mut connected, moves).await;
                worker.pause().await;
                if moves && !attach(&mut worker, &mut connected).await {
                    break;
                }
            }
        }
        worker.pause().await;
    }
}

async fn open(worker: &mut Worker) -> Option<Connected> {
    let id = SessionId(worker.rng.random_range(1..=i64::MAX as u64));
    let ttl_ms = (worker.ttl().as_millis() as u64).max(TTL_MS_MIN);
    let connection = worker.rng.random_range(1..=u64::MAX);
    let password = Bytes::from(id.to_string());
    let opened = OpenSession {
        kind: SessionKind::Attached,
        password: password.clone(),
        connection,
        ..OpenSession::new(id, ttl_ms, "connection")
    };
    worker.record(Action::OpenSession { ttl_ms }, Command::OpenSession(opened)).await?;
    Some(Connected { id, password, ttl_ms, connection, next: 1 })
}

/// Renews the session. Returns false if the session has ended, or if the renewal's outcome is
/// unknown.
async fn renewed(worker: &mut Worker, connected: &Connected) -> bool {
    let (id, sent) = (connected.id, worker.recorder().now());
    let renewed = worker.new_direct_caller().ask(move |service| async move { service.renew_attached(id).await }).await;
    let lives = renewed.is_ok_and(|ttl_ms| ttl_ms == Some(connected.ttl_ms));
    if lives {
        worker.recorder().renewed(id.0, connected.ttl_ms, sent);
    }
    lives
}

/// Moves the session to a new connection, and learns the session's next sequence number. Returns
/// false if five attempts fail.
async fn attach(worker: &mut Worker, connected: &mut Connected) -> bool {
    for _ in 0..5 {
        let connection = worker.rng.random_range(1..=u64::MAX);
        let action = Action::Attach { session: connected.id.0, connection };
        let command = Command::AttachSession { id: connected.id, password: connected.password.clone(), connection };
        if let Some(Reply::SessionAttached { sequence, .. }) = worker.record(action, command).await {
            (connected.connection, connected.next) = (connection, sequence + 1);
            return true;
        }
        worker.stop().sleep(AGAIN_AFTER).await;
    }
    false
}

/// Sends a group of writes, and waits for the replies unless the session is about to move.
/// Sometimes sends a second group concurrently. No real protocol does that, but the state machine
/// must apply the writes in order anyway.
async fn burst(worker: &mut Worker, connected: &mut Connected, moves: bool) {
    let (caller, mut groups) = (worker.new_direct_caller(), Vec::new());
    for _ in 0..if worker.chance(0.3) { 2 } else { 1 } {
        let values: Vec<String> = (0..=worker.below(4)).map(|_| worker.value()).collect();
        let first = RequestId { session: connected.id, sequence: connected.next };
        connected.next += values.len() as u64;
        let group = Group { caller: caller.clone(), me: worker.me(), first, connection: connected.connection, values };
        groups.push(tokio::spawn(group.record()));
    }
    if !moves {
        // A task fails only if it panics, and a panic aborts the simulation anyway.
        drop(futures::future::join_all(groups).await);
    }
}

struct Group {
    caller: DirectCaller,
    me: ClientId,
    first: RequestId,
    connection: u64,
    values: Vec<String>,
}

impl Group {
    /// Sends the group, and records each write as a call.
    async fn record(self) {
        let key = format!("o/{}", self.first.session);
        let (mut commands, mut calls) = (Vec::new(), Vec::new());
        for (sequence, value) in (self.first.sequence..).zip(self.values.clone()) {
            commands.push(only(Op::Put(Put::new(key.clone(), value.clone()))));
            let terms = Terms::Order { session: self.first.session.0, connection: self.connection, sequence };
            calls.push(self.caller.world.recorder().call(self.me, Action::PutOn { terms, key: key.clone(), value }));
        }
        // A call that gets no result is dropped, which records its outcome as unknown.
        for (call, ended) in calls.into_iter().zip(self.send(commands).await) {
            call.end(ended);
        }
    }

    /// Retries the group until the server replies. After an error, any of the group's writes may
    /// have taken effect.
    async fn send(&self, commands: Vec<Command>) -> Vec<Ended> {
        for attempt in 0..8 {
            let result = |reply| match reply {
                Ok(Reply::Txn(reply)) => Ended::Ok(Answer::Wrote { revision: reply.revision }),
                Err(error) if attempt == 0 => ended(&error),
                _ => Ended::Unknown,
            };
            let (commands, first, connection) = (commands.clone(), self.first, self.connection);
            let asked = self.caller.ask(move |service| {
                let commands = commands.clone();
                async move { service.write_in_order(commands, first, connection).await }
            });
            match asked.await {
                Ok(done) => return done.replies.into_iter().map(result).collect(),
                Err(Ended::Refused(why)) if !matches!(why.as_str(), "PredecessorMissing" | UNAVAILABLE) => break,
                Err(_) => tokio::time::sleep(AGAIN_AFTER).await,
            }
        }
        Vec::new()
    }
}
