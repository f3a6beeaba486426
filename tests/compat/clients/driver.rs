//! The conformance suite's driver for the Rust client. `drivers.py` describes its protocol.
//! With a database's address as its argument, the program is a candidate of `election.py` instead.

mod candidate;

use std::{
    collections::HashMap,
    future::pending,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::{FutureExt as _, future::try_join_all};
use ringfence_client::{
    CampaignError, CampaignState, CampaignStatus, Candidate, Client, ClientBuilder, Credentials, Error, HeldLock,
    Result, Term, WatchItem, WatchOptions, WorkError,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, stdin},
    runtime::{Builder, Handle},
    sync::{Mutex, Notify, mpsc},
};

/// One lock, campaign or watch, and the later commands for it.
struct Job {
    client: Client,
    command: Value,
    inbox: mpsc::UnboundedReceiver<Value>,
    status: Arc<OnceLock<CampaignStatus>>,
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

fn describe_campaign(result: Result<(), CampaignError>) -> String {
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

fn describe_status(status: Option<&CampaignStatus>) -> Value {
    let Some(status) = status else { return json!(["waiting", ""]) };
    let state = match status.state() {
        CampaignState::Waiting => "waiting",
        CampaignState::Leading { .. } => "leading",
        CampaignState::Hung => "hung",
        CampaignState::Ended { .. } => "ended",
    };
    json!([state, status.obstacle().map(|error| error.to_string()).or(status.last_error()).unwrap_or_default()])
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
            "lock" => describe(self.lock().await),
            "lead" => describe_campaign(self.lead().await),
            "once" => describe(self.once().await),
            "serve" => describe_campaign(self.serve().await),
            "batch" => describe_campaign(self.batch().await),
            "hang" => describe(self.hang().await),
            "deploy" => {
                // With worker threads, a flush can overtake the client's other tasks.
                let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
                Box::leak(Box::new(runtime.expect("a thread starts"))).spawn(self.deploy());
                return;
            }
            _ => describe(self.watch().await),
        };
        say(&self.command, "ended", result);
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
        work(&self.command, &mut self.inbox, &guard, None).await;
        guard.release().await
    }

    fn candidate(&self, suffix: &str) -> Candidate {
        let name = format!("{}{suffix}", text(&self.command, "name"));
        self.client.election(name).candidate().ttl(self.millis("ttl"))
    }

    async fn lead(&mut self) -> Result<(), CampaignError> {
        let stop = &Arc::new(Notify::new());
        // The suite's work runs until its `finish`, even after a loss.
        let candidate = self.candidate("").interrupt(false).until(stop.clone().notified_owned());
        let command = &self.command;
        let inbox = &Mutex::new(&mut self.inbox);
        let lead = |term: Term| async move {
            work(command, *inbox.lock().await, &term, Some(&term)).await;
            term.check()?;
            stop.notify_one();
            Ok(())
        };
        candidate.while_leading(lead).await
    }

    async fn once(&mut self) -> Result<()> {
        let once = self.client.once(text(&self.command, "name")).with_lock(|lock| lock.ttl(self.millis("ttl")));
        let once = if self.command["skip"] == true { once.skip_if_busy() } else { once };
        let Self { command, inbox, .. } = self;
        let command = &*command;
        let cancelled = &Notify::new();
        let job = |lock: HeldLock| async move {
            say(command, "acquired", lock.token());
            match text(&inbox.recv().await.unwrap_or_default(), "do") {
                "finish" => return Ok(()),
                "cancel" => cancelled.notify_one(),
                _ => return Err(job_failed()),
            }
            pending().await
        };
        tokio::select! {
            ran = once.run(job) => ran.map(|ran| say(command, "ran", ran.is_some())),
            () = cancelled.notified() => Err(Error::Closed),
        }
    }

    async fn deploy(mut self) {
        let candidates = ["", "-standby"].map(|suffix| self.candidate(suffix));
        let stop = async move { self.inbox.recv().await }.shared();
        let lead = |term: Term| {
            say(&self.command, "acquired", term.token());
            async move { Err(term.stopping().await.into()) }
        };
        let ended = try_join_all(candidates.map(|one| one.until(stop.clone()).while_leading(lead))).await;
        std::process::exit(ended.is_err().into())
    }

    async fn serve(&mut self) -> Result<(), CampaignError> {
        if let Some(user) = self.command["user"].as_str() {
            let login = Credentials::password_file(user, text(&self.command, "password_file"));
            let built = ClientBuilder::from_environment().and_then(|builder| builder.credentials(login).build());
            self.client = built.map_err(CampaignError::Refused)?;
        } else if text(&self.command, "value") == "read" {
            self.client = self.client.with_deadline(self.millis("limit"));
        }
        self.campaign().await
    }

    async fn campaign(&self) -> Result<(), CampaignError> {
        let lead = |term: Term| async move {
            say(&self.command, "acquired", term.token());
            let _stopped = SaysStopped(&self.command);
            self.step(&term).await
        };
        let mut candidate = self.candidate("").interrupt(!matches!(text(&self.command, "value"), "sleep" | "stall"));
        if !self.millis("idle").is_zero() {
            candidate = candidate.max_idle(self.millis("idle"));
        }
        self.status.get_or_init(|| candidate.status());
        let mut errors = 0;
        let twice = |_: &WorkError| {
            errors += 1;
            errors <= 2
        };
        match text(&self.command, "on_error") {
            "continue" => candidate.keep_going().while_leading(lead).await,
            "twice" => candidate.run_with(lead, twice).await,
            _ => candidate.while_leading(lead).await,
        }
    }

    async fn batch(&mut self) -> Result<(), CampaignError> {
        let stop = &Arc::new(Notify::new());
        let candidate = self.candidate("").interrupt(false).until(stop.clone().notified_owned());
        let command = &self.command;
        let inbox = &Mutex::new(&mut self.inbox);
        let lead = |term: Term| async move {
            say(command, "acquired", term.token());
            while text(&inbox.lock().await.recv().await.unwrap_or_default(), "do") == "cancel" {
                stop.notify_one();
                term.stopping().await;
                say(command, "stopping", true);
            }
            term.kv().put(format!("{}-cursor", text(command, "name")), "saved").await.map(drop)
        };
        candidate.run(lead).await
    }

    async fn hang(&mut self) -> Result<()> {
        let lock = self.client.lock(text(&self.command, "name")).ttl(self.millis("ttl"));
        let lock = lock.max_hold(self.millis("limit"));
        let command = &self.command;
        let inbox = &Mutex::new(&mut self.inbox);
        let job = |lock: HeldLock| async move {
            say(command, "acquired", lock.token());
            inbox.lock().await.recv().await;
            say(command, "working", true);
            loop {
                std::thread::park();
            }
        };
        tokio::join!(lock.clone().run(job), lock.run(job)).0
    }

    async fn step(&self, term: &Term) -> Result<(), WorkError> {
        let limit = self.millis(if self.command["limit"].is_null() { "ttl" } else { "limit" });
        let name = format!("{}-job", text(&self.command, "name"));
        let job = |_| {
            say(&self.command, "working", true);
            pending::<Result<()>>()
        };
        match text(&self.command, "value") {
            "fail" => return Err(job_failed().into()),
            "abort" | "crash" | "sleep" | "progress" | "check" | "stall" | "persist" => {
                return self.unattended(term).await;
            }
            "return" => return Ok(()),
            "once" => return Ok(self.client.once(name).with_lock(|lock| lock.ttl(limit)).run(job).await.map(drop)?),
            "guard" => {
                let guard = self.client.lock(name).ttl(limit).acquire().await?;
                say(&self.command, "working", true);
                return Err(guard.lost().await.into());
            }
            "write" => loop {
                term.kv().put(format!("{}-key", text(&self.command, "name")), "").await?;
                say(&self.command, "working", true);
                term.sleep(Duration::from_millis(100)).await?;
            },
            "read" => {
                say(&self.command, "working", true);
                loop {
                    self.client.kv().with_deadline(limit).get("key").await?;
                    term.sleep(Duration::from_millis(100)).await?;
                }
            }
            "swallow" => drop(term.stopping().await),
            _ => {}
        }
        Ok(self.client.lock(name).ttl(limit).run(job).await?)
    }

    async fn unattended(&self, term: &Term) -> Result<(), WorkError> {
        let step = text(&self.command, "value");
        match step {
            "abort" => {
                let child = tokio::spawn(pending::<()>());
                child.abort();
                return Ok(child.await?);
            }
            "crash" => panic!("the job failed"),
            "sleep" => return Ok(term.sleep(Duration::from_hours(1)).await?),
            "persist" => loop {
                if self.client.kv().get("key").await.is_ok() {
                    say(&self.command, "working", true);
                }
                term.sleep(Duration::from_secs(5)).await?;
            },
            _ => say(&self.command, "working", true),
        }
        while term.is_valid() {
            match step {
                "progress" => term.progress(),
                "check" => term.check()?,
                _ => {}
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        pending().await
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

struct SaysStopped<'a>(&'a Value);

impl Drop for SaysStopped<'_> {
    fn drop(&mut self) {
        say(self.0, "stopped", true);
    }
}

/// Obeys the suite's commands under a lock, until `finish`.
async fn work(job: &Value, inbox: &mut mpsc::UnboundedReceiver<Value>, lock: &HeldLock, term: Option<&Term>) {
    say(job, "acquired", lock.token());
    let report_loss = async {
        lock.lost().await;
        say(job, "lost", true);
        pending::<()>().await;
    };
    let obey = async {
        while let Some(command) = inbox.recv().await {
            match text(&command, "do") {
                "check" => say(&command, "held", lock.is_valid()),
                "put" => {
                    let written = lock.kv().put(text(&command, "name"), text(&command, "value")).await;
                    say(&command, "written", describe(written));
                }
                "proclaim" if let Some(term) = term => {
                    say(&command, "proclaimed", describe(term.proclaim(text(&command, "value")).await));
                }
                "finish" => return,
                _ => {}
            }
        }
    };
    tokio::select! {
        () = report_loss => {}
        () = obey => {}
    }
}

async fn write(client: Client, command: Value) {
    let key = text(&command, "name");
    let result = match text(&command, "do") {
        "delete" => describe(client.kv().delete(key).await),
        _ => describe(client.kv().put(key, text(&command, "value")).await),
    };
    say(&command, "written", result);
}

fn tasks_and_threads() -> std::io::Result<usize> {
    let threads = std::fs::read_dir("/proc/self/task")?.flatten();
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    Ok(Handle::current().metrics().num_alive_tasks() + names.filter(|name| name.starts_with("ringfence")).count())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), WorkError> {
    if let Some(database) = std::env::args().nth(1) {
        return candidate::run(&database).await;
    }
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_max_level(tracing::Level::WARN).init();
    let mut client = Some(Client::from_environment()?.with_deadline(Duration::from_mins(1)));
    let mut jobs = HashMap::<String, mpsc::UnboundedSender<Value>>::new();
    let mut statuses = HashMap::<String, Arc<OnceLock<CampaignStatus>>>::new();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        match text(&command, "do") {
            "lock" | "lead" | "watch" | "once" | "serve" | "batch" | "hang" | "deploy" => {
                let (sender, inbox) = mpsc::unbounded_channel();
                jobs.insert(text(&command, "id").to_owned(), sender);
                let status = Arc::<OnceLock<_>>::default();
                statuses.insert(text(&command, "id").to_owned(), status.clone());
                let client = client.clone().ok_or("the client is closed")?;
                tokio::spawn(Job { client, command, inbox, status }.run());
            }
            "write" | "delete" => {
                tokio::spawn(write(client.clone().ok_or("the client is closed")?, command));
            }
            "holders" => {
                let locks = client.as_ref().ok_or("the client is closed")?.locks();
                let owners = locks.describe(text(&command, "name"), 0).await?.owners;
                let pairs = owners.iter().map(|claim| json!([claim.token, String::from_utf8_lossy(&claim.value)]));
                say(&command, "holders", pairs.collect::<Value>());
            }
            "status" => say(&command, "status", describe_status(statuses[text(&command, "id")].get())),
            // A Rust program closes by dropping its client, its waits and its watchers.
            "close" => {
                client = None;
                jobs.retain(|_, job| job.send(command.clone()).is_ok());
                say(&command, "closed", true);
            }
            "count" => say(&command, "threads", tasks_and_threads()?),
            // A failed or cancelled `once` has ended already.
            "finish" => drop(jobs[text(&command, "id")].send(command.clone())),
            _ => jobs[text(&command, "id")].send(command.clone())?,
        }
    }
    Ok(())
}
