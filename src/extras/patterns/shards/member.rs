//! The task that keeps one process in the fleet: it joins the fleet, acquires shares, and releases
//! them.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, future::OptionFuture, stream};
use ringfence_client::{
    Client, Compare, Error as ClientError, LockGuard, Op, OpResult, Session, SessionOptions, Token, Txn,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

use super::{
    plan::Planner,
    roster::{Entry, Keys, ShardsInfo, count_in},
    share::{Share, Work},
};
use crate::{
    error::{Error, Result},
    task::{Task, backoff},
    view::View,
};

/// The minimum pause between two computations of the plan. Changes come in bursts, and each plan
/// scans all shares.
const PLAN_PAUSE: Duration = Duration::from_millis(25);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a process waits before it tries again to give up shares whose work was too busy to
/// move.
const BUSY_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of claims in flight. The cluster commits concurrent claims in one batch.
const CLAIMS_AT_ONCE: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) client: Client,
    pub(super) keys: Keys,
    pub(super) count: u32,
    pub(super) session: SessionOptions,
    pub(super) grace: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) joined: bool,
    pub(super) error: Option<Error>,
    pub(super) shares: Vec<u32>,
}

pub(super) struct Member {
    pub(super) settings: Settings,
    pub(super) work: Work,
    pub(super) cost_of_move: Box<dyn Fn(u32) -> Option<usize> + Send + Sync>,
    pub(super) status: watch::Sender<Status>,
    pub(super) stopping: watch::Receiver<bool>,
}

impl Member {
    pub(super) async fn run(self, checked: Result<()>) {
        if let Err(error) = checked {
            return self.report(error);
        }
        let mut pause = Duration::ZERO;
        loop {
            let joined = tokio::select! {
                biased;
                () = self.stopped() => return,
                joined = async { sleep(pause).await; self.join().await } => joined,
            };
            let served = match joined {
                Ok(tenure) => tenure.serve().await,
                Err(error) => Err(error),
            };
            let Err(error) = served else { return };
            self.report(error.clone());
            if !error.is_transient() {
                return;
            }
            pause = RETRY_PAUSE_MAX / 2;
        }
    }

    fn report(&self, error: Error) {
        let shards = &self.settings.keys.name;
        if error.is_transient() {
            tracing::warn!(shards, %error, "this process has no shares, and tries to join again");
        } else {
            tracing::error!(shards, %error, "this process takes no shares");
        }
        self.status.send_replace(Status { error: Some(error), ..Status::default() });
    }

    async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|stop| *stop).await;
    }

    async fn join(&self) -> Result<Tenure<'_>> {
        let Settings { client, keys, session, .. } = &self.settings;
        // Open the session first, so that a process with an invalid TTL fails before it stores the
        // number of shares.
        let session = client.open_session(session.clone()).await?;
        self.fix_count().await?;
        let decoder = keys.clone();
        let view = View::launch(client, keys.prefix().to_owned(), move |kv| decoder.entry_in(kv), false, false);
        view.loaded().await?;
        let membership = self.enlist(&session).await?;
        self.status.send_replace(Status { joined: true, ..Status::default() });
        let (planner, (end, ended)) = (Planner::new(session.id()), mpsc::unbounded_channel());
        Ok(Tenure {
            member: self,
            held: BTreeMap::new(),
            finishing: BTreeMap::new(),
            session,
            view,
            membership,
            planner,
            end,
            ended,
        })
    }

    async fn enlist(&self, session: &Session) -> Result<LockGuard> {
        Ok(session.client().lock(self.settings.keys.members()).shared().session(session).try_acquire().await?)
    }

    async fn fix_count(&self) -> Result<()> {
        let Settings { client, keys, count, .. } = &self.settings;
        let key = keys.count();
        let txn = Txn::new().when(Compare::absent(&key)).then(Op::put(&key, count.to_string()));
        let answer = client.kv().txn(txn.otherwise(Op::get(&key))).await?;
        let Some(OpResult::Range(found)) = answer.results.first() else { return Ok(()) };
        match found.kvs.first().map(count_in).transpose()? {
            Some(fixed) if fixed != *count => Err(Error::Conflict {
                message: format!(
                    "{:?} has {fixed} shares, and this process asks for {count}; to change the number, stop all its \
                     processes and delete the key {key:?}",
                    keys.name
                ),
            }),
            _ => Ok(()),
        }
    }
}

/// A process's membership in the fleet, for the lifetime of one session.
struct Tenure<'a> {
    member: &'a Member,
    held: BTreeMap<u32, Held>,
    /// The work that goes on after it has released its share.
    finishing: BTreeMap<(u32, Token), Task>,
    session: Session,
    view: View<Entry>,
    membership: LockGuard,
    planner: Planner,
    /// When a share's task ends, it sends the share's number and token on this channel.
    end: mpsc::UnboundedSender<(u32, Token)>,
    ended: mpsc::UnboundedReceiver<(u32, Token)>,
}

struct Held {
    token: Token,
    task: Task,
    is_released: Arc<AtomicBool>,
    /// Dropping this sender asks the work to stop. `None` once the work has been asked to stop.
    stay: Option<watch::Sender<()>>,
}

impl Tenure<'_> {
    async fn serve(mut self) -> Result<()> {
        let (member, session) = (self.member, self.session.clone());
        tokio::select! {
            biased;
            _ = session.lost() => return Err(ClientError::SessionLost { session: session.id() }.into()),
            () = member.stopped() => {}
            Err(error) = self.balance() => return Err(error),
        }
        tokio::select! {
            biased;
            _ = session.lost() => {}
            () = self.leave() => {}
        }
        // If closing fails, the session expires.
        let _ = session.close().await;
        Ok(())
    }

    async fn leave(self) {
        // Collecting drops every `stay` sender first, so that all work is asked to stop at the same
        // time.
        let tasks: Vec<Task> =
            self.held.into_values().map(|held| held.task).chain(self.finishing.into_values()).collect();
        let _ = self.membership.release().await;
        for task in tasks {
            task.join().await;
        }
    }

    async fn balance(&mut self) -> Result<Infallible> {
        let mut failures = 0;
        loop {
            let until = match self.adjust().await {
                Ok(until) => until,
                Err(error) if error.is_transient() => {
                    if !matches!(error, Error::Client(ClientError::LockHeld { .. })) {
                        tracing::warn!(shards = self.member.settings.keys.name, %error, "a share could not be taken");
                    }
                    failures += 1;
                    sleep(backoff(failures, RETRY_PAUSE_MAX, self.session.id())).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            failures = 0;
            tokio::select! {
                biased;
                Some(ended) = self.ended.recv() => self.forget(ended),
                error = self.view.changed_or_refused() => error?,
                Some(()) = OptionFuture::from(until.map(sleep_until)) => {}
            }
            sleep(PLAN_PAUSE).await;
        }
    }

    fn forget(&mut self, (share, token): (u32, Token)) {
        self.finishing.remove(&(share, token));
        if self.held.get(&share).is_some_and(|held| held.token == token) {
            self.held.remove(&share);
        }
    }

    /// Takes and releases shares according to the current view. Returns the time at which to call
    /// this function again, even if the view doesn't change.
    async fn adjust(&mut self) -> Result<Option<Instant>> {
        while let Ok(ended) = self.ended.try_recv() {
            self.forget(ended);
        }
        // Wait until the view has caught up with all claims granted to this process. If the view
        // lacks one of those claims after that, the claim has been lost.
        self.view.wait_for(self.held.values().map(|held| held.token).fold(self.membership.token(), Token::max)).await;
        let count = self.member.settings.count;
        let info = self.view.read(|_, all| ShardsInfo::of(count, all.values().filter_map(|entry| entry.claim())));
        for (share, held) in std::mem::take(&mut self.held) {
            if info.owners.get(&share).is_some_and(|owner| owner.token == held.token) {
                self.held.insert(share, held);
            } else {
                self.retire(share, held);
            }
        }
        self.publish();
        if !matches!(self.view.get("count").as_deref(), Some(Entry::Count(fixed)) if *fixed == count) {
            // The stored number of shares is missing or differs, so store or verify it again.
            // Otherwise a process with a different number could join, and a key would have two
            // owners.
            self.member.fix_count().await?;
        }
        if !info.members.contains(&self.session.id()) {
            self.membership = self.member.enlist(&self.session).await?;
            return Ok(Some(Instant::now()));
        }
        self.release_strays(&info).await?;
        let plan = self.planner.plan(&info, Instant::now());
        let has_surplus = plan.keep.is_some_and(|keep| self.shed(keep as usize));
        self.take(plan.take).await?;
        Ok(plan.until.into_iter().chain(has_surplus.then(|| Instant::now() + BUSY_PAUSE)).min())
    }

    /// Drops the work on a share that this process no longer owns, unless the work has released the
    /// share itself.
    fn retire(&mut self, share: u32, held: Held) {
        if held.is_released.load(Ordering::Acquire) {
            self.finishing.insert((share, held.token), held.task);
        }
    }

    /// Asks the work on surplus shares to stop, so that `keep` shares remain. Returns true if some
    /// surplus shares can't move yet.
    fn shed(&mut self, keep: usize) -> bool {
        let staying: Vec<_> = self.held.iter_mut().rev().filter(|(_, held)| held.stay.is_some()).collect();
        let (surplus, cost) = (staying.len().saturating_sub(keep), &self.member.cost_of_move);
        let mut movable: Vec<_> = staying.into_iter().filter_map(|(share, held)| Some((cost(*share)?, held))).collect();
        movable.sort_by_key(|(cost, _)| *cost);
        movable.iter_mut().take(surplus).for_each(|(_, held)| held.stay = None);
        movable.len() < surplus
    }

    /// Releases this session's claims that have no running work. A delayed request or a failed
    /// release can leave such a claim.
    async fn release_strays(&self, info: &ShardsInfo) -> Result<()> {
        let Settings { client, keys, .. } = &self.member.settings;
        for (share, owner) in &info.owners {
            if owner.session == self.session.id() && !self.held.contains_key(share) {
                match client.locks().release(keys.lock(*share), owner.session, owner.token).await {
                    Ok(_) | Err(ClientError::NotHeld { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    async fn take(&mut self, shares: Vec<u32>) -> Result<()> {
        #[cfg(madsim)]
        ringfence_probes::plant!(ShareBeforeGrant => self.work_before_grant(&shares));
        let (Settings { client, keys, .. }, session) = (&self.member.settings, self.session.clone());
        let claim = move |share| {
            let lock = client.lock(keys.lock(share)).session(&session);
            async move { (share, lock.try_acquire().await) }
        };
        let mut claims = stream::iter(shares).map(claim).buffer_unordered(CLAIMS_AT_ONCE);
        let mut result = Ok(());
        while let Some((share, claimed)) = claims.next().await {
            match claimed {
                Ok(guard) => self.begin(share, guard),
                Err(error) => result = Err(error.into()),
            }
        }
        self.publish();
        result
    }

    fn begin(&mut self, number: u32, guard: LockGuard) {
        let token = guard.token();
        let (stay, share) = self.share(number, token);
        let (work, grace, end) = (self.member.work.clone(), self.member.settings.grace, self.end.clone());
        let is_released = share.is_released.clone();
        let task = Task::spawn(async move {
            share.run(&work, grace).await;
            // If this fails, `release_strays` tries again.
            let _ = guard.release().await;
            let _ = end.send((number, token));
        });
        self.held.insert(number, Held { token, task, is_released, stay: Some(stay) });
    }

    fn share(&self, number: u32, token: Token) -> (watch::Sender<()>, Share) {
        let (Settings { keys, count, .. }, session) = (&self.member.settings, self.session.clone());
        let (sender, stay) = watch::channel(());
        (
            sender,
            Share {
                number,
                count: *count,
                lock: keys.lock(number).into(),
                token,
                session,
                stay,
                is_released: Arc::default(),
            },
        )
    }

    fn publish(&self) {
        self.member.status.send_modify(|status| status.shares = self.held.keys().copied().collect());
    }
}
