//! Divides work into numbered shares, and spreads the shares evenly over a fleet of processes. Each
//! share has one live owner.
//!
//! Invariant: a process works on a share only while it holds that share's lock.
//!
//! - `roster` reads which processes are in the fleet, and which shares they own.
//! - `plan` decides from that which locks a process tries to take. Only the lock grants ownership.
//! - `member` is the task that takes and releases the locks for one process.
//! - `share` runs the work for one share.

mod member;
mod plan;
mod roster;
mod share;

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use ringfence_client::{Client, LockGuard, Session, SessionOptions};
use tokio::sync::watch;

use crate::{
    error::{Error, Result},
    names::check_name,
    pages::read_all,
    task::Task,
};
use member::{Member, Settings, Status};
pub(crate) use roster::Keys;
pub use roster::{Resting, ShardsInfo, ShareOwner};
pub use share::{Share, share_of};

/// Maximum number of shares. Every process watches every share's lock, so the cost grows with
/// shares times processes.
const SHARES_MAX: u32 = 1024;

/// Work that is divided into numbered shares. Every process of a fleet runs the same `Shards`.
#[derive(Clone, Debug)]
#[must_use = "no share is taken before `run`"]
pub struct Shards {
    name: String,
    settings: Settings,
}

impl Shards {
    /// Divides the work called `name` into 1 to 1024 shares. The number of shares can't change
    /// after the name's first use.
    pub fn of(client: &Client, name: impl Into<String>, count: u32) -> Self {
        let name = name.into();
        let (keys, session, grace) = (Keys::of(&name), SessionOptions::new(), Duration::from_secs(30));
        Self { name, settings: Settings { client: client.clone(), keys, count, session, grace } }
    }

    /// Stores the shards' keys under another pattern's prefix, and uses that pattern's session
    /// options.
    pub(crate) fn nested(mut self, keys: Keys, session: SessionOptions) -> Self {
        self.settings = Settings { keys, session, ..self.settings };
        self
    }

    /// Sets how long a dead process keeps its shares. This is also the longest cluster outage
    /// during which the work keeps running. The default is 10 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.session = self.settings.session.ttl(ttl);
        self
    }

    /// Describes this process to operators.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.settings.session = self.settings.session.owner(owner);
        self
    }

    /// Sets how long the work may continue after it was asked to stop. After that time, the work's
    /// future is dropped. The default is 30 s.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.settings.grace = grace;
        self
    }

    /// Joins the fleet in the background. For each share that this process gets, runs `work` in a
    /// separate task.
    ///
    /// The work should return once [`Share::is_leaving`] is true. If the work returns earlier, the
    /// share is released after a second and assigned again. If the work panics, it is restarted
    /// after a pause. If the lease ends or the lock is released by force, the work's future is
    /// dropped.
    pub fn run<F, W>(self, work: F) -> ShardWorker
    where
        F: Fn(Share) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        self.run_weighed(work, |_| Some(0))
    }

    /// Like [`Shards::run`], but a process with too many shares gives up the shares that are
    /// cheapest to move. A share isn't given up while `cost_of_move` returns `None` for that share.
    pub(crate) fn run_weighed<F, W>(
        self,
        work: F,
        cost_of_move: impl Fn(u32) -> Option<usize> + Send + Sync + 'static,
    ) -> ShardWorker
    where
        F: Fn(Share) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        let checked = self.check();
        let (reports, status) = watch::channel(Status::default());
        let (stop, stopping) = watch::channel(false);
        let work = Arc::new(move |share| work(share).boxed());
        let cost_of_move = Box::new(cost_of_move);
        let member = Member { settings: self.settings, work, cost_of_move, status: reports, stopping };
        ShardWorker { status, stop, task: Task::spawn(member.run(checked)) }
    }

    /// Reads the number of shares, the processes and the owners.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the name was never used; [`Error::Invalid`]; [`Error::Client`].
    pub async fn describe(client: &Client, name: &str) -> Result<ShardsInfo> {
        check_name(name)?;
        let keys = Keys::of(name);
        let kvs = read_all(client, keys.prefix()).await?;
        let Some(count) = kvs.iter().find(|kv| kv.key == keys.count()) else {
            return Err(Error::NotFound { message: format!("no process has run shards called {name:?}") });
        };
        let info = ShardsInfo::of(roster::count_in(count)?, kvs.iter().filter_map(|kv| keys.claim_in(kv)));
        Ok(ShardsInfo { resting: kvs.iter().filter_map(|kv| keys.resting_in(kv)).collect(), ..info })
    }

    /// Publishes, for operators, why this process has temporarily stopped its worker.
    /// [`Shards::describe`] lists the reason until the guard is dropped or the session ends.
    ///
    /// # Errors
    /// [`Error::Invalid`]; [`Error::Client`].
    pub async fn rest(session: &Session, name: &str, reason: &str) -> Result<LockGuard> {
        check_name(name)?;
        let lock = session.client().lock(Keys::of(name).resting()).shared().session(session);
        Ok(lock.value(serde_json::json!({ "reason": reason }).to_string()).try_acquire().await?)
    }

    fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        match self.settings.count {
            1..=SHARES_MAX => Ok(()),
            count => Err(Error::invalid(format!("the number of shares must be 1 to {SHARES_MAX}, not {count}"))),
        }
    }
}

/// A handle to this process's worker for [`Shards`]. Dropping the handle cancels all work and
/// releases the shares.
#[derive(Debug)]
#[must_use = "the work stops when this is dropped"]
pub struct ShardWorker {
    status: watch::Receiver<Status>,
    stop: watch::Sender<bool>,
    task: Task,
}

impl ShardWorker {
    /// Waits until this process has joined the fleet. The process may not own any share yet.
    ///
    /// # Errors
    /// The reason why the process couldn't join. If the error [is transient](Error::is_transient),
    /// the process keeps trying.
    pub async fn ready(&self) -> Result<()> {
        use ringfence_client::Error::{Closed, SessionLost, Unknown};
        let is_decided = |status: &Status| match &status.error {
            // A leader change can cause these errors, so wait for the next attempt's result.
            Some(Error::Client(SessionLost { .. } | Unknown { .. })) => false,
            error => status.joined || error.is_some(),
        };
        self.status.clone().wait_for(is_decided).await.map_err(|_| Closed)?.error.clone().map_or(Ok(()), Err)
    }

    /// Waits until this process gives up, because of an invalid name, a conflicting number of
    /// shares or a missing permission. The process never gives up during an outage. Cancel safe.
    pub async fn failed(&self) -> Error {
        let mut status = self.status.clone();
        while status.changed().await.is_ok() {}
        self.trouble().unwrap_or(Error::Client(ringfence_client::Error::Closed))
    }

    /// Why this process is not in the fleet now.
    pub fn trouble(&self) -> Option<Error> {
        self.status.borrow().error.clone()
    }

    /// The shares that this process works on, in order.
    pub fn shares(&self) -> Vec<u32> {
        self.status.borrow().shares.clone()
    }

    /// Leaves the fleet: asks all work to stop, and releases each share when its work returns.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        self.task.join().await;
    }
}
