//! The conformance suite's driver for the Rust client. `drivers.py` describes its protocol.

use std::{collections::HashMap, time::Duration};

use ringfence_client::{Client, Error, LockGuard, Op, Result, Txn, WatchItem, WatchOptions};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, stdin},
    runtime::Handle,
    sync::mpsc,
};

/// One lock, campaign or watch, and the later commands for it.
struct Job {
    client: Client,
    command: Value,
    inbox: mpsc::UnboundedReceiver<Value>,
}

fn say(command: &Value, event: &str, value: impl Into<Value>) {
    println!("{}", json!({"id": command["id"], "event": event, "value": value.into()}));
}

fn text<'a>(command: &'a Value, field: &str) -> &'a str {
    command[field].as_str().unwrap_or_default()
}

fn describe<T>(result: Result<T>) -> String {
    match result {
        Ok(_) => String::new(),
        Err(Error::Compacted { .. }) => "compacted".to_owned(),
        Err(Error::Timeout { .. }) => "timeout".to_owned(),
        Err(error) => error.to_string(),
    }
}

impl Job {
    fn millis(&self, field: &str) -> Duration {
        Duration::from_millis(self.command[field].as_u64().unwrap_or_default())
    }

    async fn run(mut self) {
        let result = match text(&self.command, "do") {
            "lock" => self.lock().await,
            "lead" => self.lead().await,
            _ => self.watch().await,
        };
        say(&self.command, "ended", describe(result));
    }

    async fn lock(&mut self) -> Result<()> {
        let mut lock = self.client.lock(text(&self.command, "name")).ttl(self.millis("ttl"));
        if !self.millis("limit").is_zero() {
            lock = lock.wait(self.millis("limit"));
        }
        let guard = tokio::select! {
            guard = lock.acquire() => guard?,
            _ = self.inbox.recv() => return Err(Error::Closed),
        };
        say(&self.command, "acquired", guard.token());
        let report_loss = async {
            guard.lost().await;
            say(&self.command, "lost", true);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = report_loss => {}
            () = work(&mut self.inbox, &guard) => {}
        }
        guard.release().await
    }

    async fn lead(&mut self) -> Result<()> {
        let latch = self.client.latch(text(&self.command, "name")).ttl(self.millis("ttl")).start();
        loop {
            let token = latch.wait_for_leadership().await?;
            say(&self.command, "acquired", token);
            let (mut changes, mut is_lost) = (latch.changes(), false);
            loop {
                tokio::select! {
                    _ = changes.next(), if !is_lost => {
                        is_lost = latch.token() != Some(token);
                        if is_lost {
                            say(&self.command, "lost", true);
                        }
                    }
                    command = self.inbox.recv() => match command {
                        Some(command) if command["do"] == "check" => say(&command, "held", latch.token() == Some(token)),
                        _ if is_lost => break,
                        _ => return latch.close().await,
                    },
                }
            }
        }
    }

    async fn watch(&mut self) -> Result<()> {
        let options = WatchOptions::prefix(text(&self.command, "name"));
        let options = match self.command["after"].as_u64() {
            Some(after) => options.from_revision(after + 1),
            None => options.snapshot(),
        };
        let mut watcher = self.client.watch(options).await?;
        loop {
            let item = tokio::select! {
                item = watcher.next() => item.ok_or(Error::Closed)??,
                _ = self.inbox.recv() => return Ok(()),
            };
            match item {
                WatchItem::Snapshot { kvs, .. } => say(&self.command, "snapshot", kvs.len()),
                WatchItem::Events(events) => {
                    for revision in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
                        say(&self.command, "change", json!([revision[0].kv.mod_revision, revision.len()]));
                    }
                }
                _ => {}
            }
        }
    }
}

async fn work(inbox: &mut mpsc::UnboundedReceiver<Value>, guard: &LockGuard) {
    while let Some(command) = inbox.recv().await {
        match text(&command, "do") {
            "check" => say(&command, "held", guard.is_valid()),
            "put" => {
                let put = Op::put(text(&command, "name"), text(&command, "value"));
                let kv = guard.session().kv().with_deadline(Duration::from_mins(1));
                say(&command, "written", describe(kv.txn(Txn::new().when_holds_all(guard).then(put)).await));
            }
            "finish" => return,
            _ => {}
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let mut client = Some(Client::from_environment()?.with_deadline(Duration::from_mins(1)));
    let mut jobs = HashMap::<String, mpsc::UnboundedSender<Value>>::new();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        match text(&command, "do") {
            "lock" | "lead" | "watch" => {
                let (sender, inbox) = mpsc::unbounded_channel();
                jobs.insert(text(&command, "id").to_owned(), sender);
                tokio::spawn(Job { client: client.clone().ok_or("the client is closed")?, command, inbox }.run());
            }
            // A Rust program closes by dropping its client, its waits and its watchers.
            "close" => {
                client = None;
                jobs.retain(|_, job| job.send(command.clone()).is_ok());
                say(&command, "closed", true);
            }
            "count" => say(&command, "threads", Handle::current().metrics().num_alive_tasks()),
            _ => jobs[text(&command, "id")].send(command.clone())?,
        }
    }
    Ok(())
}
