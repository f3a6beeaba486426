//! The conformance suite's driver for the Rust client. `drivers.py` describes its protocol.
//! With a database's address as its argument, the program is a candidate of `election.py` instead.

mod candidate;

use std::{collections::HashMap, time::Duration};

use ringfence_client::{Client, Error, LockGuard, OnceTurn, Op, Result, Txn, WatchItem, WatchOptions};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, stdin},
    runtime::{Builder, Handle},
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

fn job_failed() -> Error {
    Error::InvalidArgument { message: "the job failed".to_owned() }
}

impl Job {
    fn millis(&self, field: &str) -> Duration {
        Duration::from_millis(self.command[field].as_u64().unwrap_or_default())
    }

    async fn run(mut self) {
        let result = match text(&self.command, "do") {
            "lock" => self.lock().await,
            "lead" => self.lead().await,
            "once" => self.once().await,
            "serve" => self.serve().await,
            "deploy" => {
                // With worker threads, a flush can overtake the client's other tasks.
                let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
                Box::leak(Box::new(runtime.expect("a thread starts"))).spawn(self.deploy());
                return;
            }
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

    async fn once(&mut self) -> Result<()> {
        let once = self.client.once(text(&self.command, "name"));
        let guard = self.client.lock(once.name()).ttl(self.millis("ttl")).acquire().await?;
        let turn = once.begin(&guard).await?;
        let ran = matches!(turn, OnceTurn::Ours(_));
        if let OnceTurn::Ours(run) = turn {
            say(&self.command, "acquired", guard.token());
            if self.inbox.recv().await.is_none_or(|command| command["do"] != "finish") {
                return Err(job_failed());
            }
            run.finish().await?;
        }
        say(&self.command, "ran", ran);
        guard.release().await
    }

    async fn deploy(mut self) -> Result<()> {
        let client = Client::from_environment()?.with_deadline(Duration::from_mins(1));
        let name = text(&self.command, "name");
        let leader = client.latch(name).ttl(self.millis("ttl")).start();
        let standby = client.latch(format!("{name}-standby")).ttl(self.millis("ttl")).start();
        say(&self.command, "acquired", leader.wait_for_leadership().await?);
        self.inbox.recv().await;
        leader.close().await?;
        standby.close().await?;
        client.flush().await;
        std::process::exit(0)
    }

    /// A latch never sees the work's errors, so the program itself ends the term.
    async fn serve(&self) -> Result<()> {
        let latch = self.client.latch(text(&self.command, "name")).ttl(self.millis("ttl")).start();
        loop {
            let token = latch.wait_for_leadership().await?;
            say(&self.command, "acquired", token);
            if self.command["value"] == "fail" {
                return Err(job_failed());
            }
            let still_leads = tokio::select! {
                () = candidate::term_ends(&latch, token) => false,
                _ = self.step() => true,
            };
            say(&self.command, "stopped", true);
            if still_leads {
                let _ = latch.step_down().await;
            }
        }
    }

    async fn step(&self) -> Result<()> {
        let limit = self.millis(if self.command["limit"].is_null() { "ttl" } else { "limit" });
        if self.command["value"] == "read" {
            say(&self.command, "working", true);
            loop {
                self.client.kv().with_deadline(limit).get("key").await?;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        let once = self.client.once(format!("{}-job", text(&self.command, "name")));
        let guard = self.client.lock(once.name()).ttl(limit).acquire().await?;
        let _turn = if self.command["value"] == "once" { Some(once.begin(&guard).await?) } else { None };
        say(&self.command, "working", true);
        guard.lost().await;
        Ok(())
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
    if let Some(database) = std::env::args().nth(1) {
        return candidate::run(&database).await;
    }
    let mut client = Some(Client::from_environment()?.with_deadline(Duration::from_mins(1)));
    let mut jobs = HashMap::<String, mpsc::UnboundedSender<Value>>::new();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        match text(&command, "do") {
            "lock" | "lead" | "watch" | "once" | "serve" | "deploy" => {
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
            // A failed or cancelled `once` has ended already.
            "finish" => drop(jobs[text(&command, "id")].send(command.clone())),
            _ => jobs[text(&command, "id")].send(command.clone())?,
        }
    }
    Ok(())
}
