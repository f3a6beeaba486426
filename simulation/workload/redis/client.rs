//! A Redis client that records its calls, and connects to a random server after each failure.
//!
//! Methods return `None` unless the command got a regular reply.

use std::{mem::take, time::Duration};

use ringfence_probes::{
    hit,
    hooks::{Happening, happened},
};
use tokio::time::{sleep, timeout};

use super::{
    marks,
    wire::{Socket, encode, request},
};
use crate::{
    history::{
        Server,
        redis::{Call, Command, Outcome, Reply},
    },
    workload::worker::Worker,
};

/// The errors that faults can cause. Any other error is recorded as a reply, which the checkers
/// reject.
pub(super) const REFUSALS: [&str; 2] = ["LOADING", "TRYAGAIN"];
/// All Redis workers pause together for `REST` at the end of each period of this length.
const PERIOD: Duration = Duration::from_secs(15);
const REST: Duration = Duration::from_secs(4);

pub(in crate::workload) struct Client {
    pub worker: Worker,
    key: String,
    socket: Option<Socket>,
    /// The only server that the client uses, and its timeout there.
    pub pinned: Option<(Server, Duration)>,
}

impl Client {
    /// Creates a client whose commands are all about one key.
    pub fn new(worker: Worker, key: String) -> Self {
        Self { worker, key, socket: None, pinned: None }
    }

    pub fn key(&self) -> &str {
        &self.key
    }

    /// Pauses for at most `longest_ms`, and then, if all Redis workers are resting, until that rest
    /// is over. Returns false once the worker must stop.
    pub async fn pause(&mut self, longest_ms: f64) -> bool {
        let pause = self.worker.time(1.0, longest_ms);
        self.worker.stop().sleep(pause).await;
        let left = PERIOD - Duration::from_nanos(self.worker.recorder().now() % PERIOD.as_nanos() as u64);
        if left < REST {
            self.worker.stop().sleep(left).await;
        }
        !self.worker.stopped()
    }

    pub async fn call(&mut self, command: Command) -> Option<Reply> {
        self.pipeline(vec![command]).await
    }

    /// Sends the commands together, and returns the last reply.
    pub async fn pipeline(&mut self, commands: Vec<Command>) -> Option<Reply> {
        let mut socket = self.connect().await?;
        let reply = self.record(&mut socket, commands).await?;
        self.socket = Some(socket);
        Some(reply)
    }

    /// Runs a command in a transaction that watches the key. With a `holder`, it first reads the
    /// key, and does nothing unless the key has that holder's value.
    pub async fn call_watching(&mut self, holder: Option<&str>, command: Command) -> Option<Reply> {
        let mut socket = self.connect().await?;
        let (from, watch) = (self.worker.recorder().now(), request(&["WATCH", &self.key]));
        self.expect_ok(&mut socket, &watch).await?;
        let until = self.worker.recorder().now();
        if let Some(holder) = holder {
            let value = self.record(&mut socket, vec![Command::Get]).await;
            value.filter(|value| *value == Reply::Text(holder.to_owned()))?;
        }
        self.expect_ok(&mut socket, &request(&["MULTI"])).await?;
        let reply = self.record(&mut socket, vec![Command::Exec { from, until, command: Box::new(command) }]).await?;
        self.socket = Some(socket);
        Some(reply)
    }

    /// Returns the open connection, or opens a new one. Sometimes drops a working connection, to
    /// move to another server.
    pub(super) async fn connect(&mut self) -> Option<Socket> {
        if let Some(socket) = self.socket.take().filter(|_| self.pinned.is_some() || self.worker.chance(0.95)) {
            return Some(socket);
        }
        let socket = Socket::open(self.pinned.map(|(server, _)| server).or_else(|| self.worker.any_server())?).await;
        if socket.is_none() {
            sleep(Duration::from_millis(50)).await;
        }
        socket
    }

    fn deadline(&mut self) -> Duration {
        self.pinned.map_or_else(|| self.worker.deadline(), |(_, deadline)| deadline)
    }

    async fn expect_ok(&mut self, socket: &mut Socket, request: &str) -> Option<()> {
        let reply = timeout(self.deadline(), socket.ask(request)).await.ok()??;
        (reply == Reply::Text("OK".to_owned())).then_some(())
    }

    /// Sends the commands, and records each with its outcome.
    async fn record(&mut self, socket: &mut Socket, commands: Vec<Command>) -> Option<Reply> {
        let recorder = self.worker.recorder().clone();
        let mut unsent: String = commands.iter().map(|command| encode(&self.key, command)).collect();
        let (client, server, start) = (self.worker.me(), socket.server, recorder.now());
        let sent = Vec::from_iter(commands.into_iter().map(|command| {
            let (key, is_exec) = (self.key.clone(), matches!(command, Command::Exec { .. }));
            let call = Call { client, server, start, end: start, key, command, outcome: Outcome::Unknown };
            (recorder.push(|history| &mut history.redis.calls, call), is_exec)
        }));
        let mut last = None;
        for (recorded, is_exec) in sent {
            let replied = timeout(self.deadline(), exchange(socket, &take(&mut unsent), is_exec)).await;
            let outcome;
            (outcome, last) = match replied.ok().flatten() {
                None => {
                    hit(marks::UNANSWERED);
                    return None;
                }
                Some(Reply::Error(error)) if REFUSALS.iter().any(|kind| error.starts_with(kind)) => {
                    hit(marks::REFUSED);
                    (Outcome::Refused(error), None)
                }
                Some(reply) => (Outcome::Replied(reply.clone()), Some(reply)),
            };
            recorded.update(|call, now| (call.end, call.outcome) = (now, outcome));
            happened(Happening::ClientAnswered);
        }
        last
    }
}

/// Sends the requests, and returns the next command's reply.
async fn exchange(socket: &mut Socket, requests: &str, is_exec: bool) -> Option<Reply> {
    let first = socket.ask(requests).await?;
    if !is_exec || first != Reply::Text("QUEUED".to_owned()) {
        return Some(first);
    }
    match socket.read().await? {
        Reply::Array(mut replies) if replies.len() == 1 => replies.pop(),
        other => {
            if other == Reply::Aborted {
                hit(marks::ABORTED);
            }
            Some(other)
        }
    }
}
