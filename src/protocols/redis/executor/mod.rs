//! Makes a connection's jobs take effect. The executor runs them on the local state, and counts
//! them against the rate. It answers reads once the member has caught up. Writes wait for a turn on
//! their keys, and the turn's group commits them.

mod conflicts;
mod drafter;
mod expiry;
mod group;
mod rate;
mod task;
mod turns;

use std::sync::Arc;

use futures::channel::oneshot;
use ringfence_core::{Revision, Txn, TxnReply};
use ringfence_replica::Replica;
use ringfence_service::{FreshClock, Service, ServiceError};
use tokio::time::{Instant, sleep};

use self::{
    drafter::Drafter,
    expiry::Expiry,
    group::{Entry, Parts},
    task::{CONFLICTS, Results, results},
    turns::Turns,
};
pub use self::{
    rate::Backlog,
    task::{Done, Task},
};
use crate::{
    draft::Draft,
    failure::{Failure, pause},
    job::Kind,
    limits::{CONFLICTS_TIMEOUT, UPKEEP_TIMEOUT},
    overlay::Halt,
    subscribers::Subscribers,
};

pub struct Executor {
    pub replica: Arc<Replica>,
    pub subscribers: Arc<Subscribers>,
    parts: Arc<Parts>,
    turns: Arc<Turns<Entry>>,
    expiry: Arc<Expiry>,
}

/// The waits that the member has made since the jobs arrived.
#[derive(Default)]
struct Freshness {
    has_caught_up: bool,
    /// The member has applied an entry that was timestamped after the jobs arrived, so the state's
    /// clock is current.
    has_clock: bool,
}

impl Executor {
    pub fn new(replica: Arc<Replica>) -> Self {
        let subscribers = Arc::<Subscribers>::default();
        let parts = Parts {
            replica: replica.clone(),
            drafter: Drafter::new(replica.clone(), subscribers.clone()),
            conflicts: Arc::default(),
            clock: FreshClock::default(),
        };
        Self { replica, subscribers, parts: Arc::new(parts), turns: Arc::default(), expiry: Arc::default() }
    }

    /// Starts following the log, to learn the cluster's time, and which keys other members want.
    pub fn observe(&self) {
        self.replica.observe(self.parts.conflicts.clone());
        self.replica.observe(self.expiry.clone());
    }

    /// Runs the first of a connection's tasks, and as many more as fit into its batch. Returns no
    /// result if the first task must wait longer. `written` is the revision of the connection's
    /// last write, which the tasks must see.
    pub async fn run(&self, tasks: &[Arc<Task>], written: Revision, backlog: &mut Backlog) -> Results {
        self.parts.applied(written).await;
        self.try_run(tasks, backlog).await.unwrap_or_else(|failure| vec![Err(failure)])
    }

    async fn try_run(&self, mut tasks: &[Arc<Task>], backlog: &mut Backlog) -> Result<Results, Failure> {
        let Some(service) = tasks.first().map(|task| task.service.uncounted()) else { return Ok(Results::new()) };
        let (mut freshness, mut first_try) = (Freshness::default(), None);
        let mut has_counted = false;
        while !tasks.is_empty() {
            let draft = self.parts.drafter.draft(tasks).await?;
            tasks = &tasks[..rate::admit(&self.parts.drafter, tasks, &draft, backlog).await?];
            if tasks.len() < draft.outcomes.len() {
                continue;
            }
            if !std::mem::replace(&mut has_counted, true) {
                draft.count_keys(service.meter());
            }
            let patience = if draft.has(Kind::Upkeep) { UPKEEP_TIMEOUT } else { CONFLICTS_TIMEOUT };
            let mut give_up = || *first_try.get_or_insert_with(Instant::now) + patience;
            if let Err(Halt::Forbidden(need)) = &draft.outcomes[0].reply {
                service.require(need).await?;
                if Instant::now() >= give_up() {
                    return Err(CONFLICTS.into());
                }
                continue;
            }
            let is_current = match draft.patience().scope(self.refresh(&service, &draft, &mut freshness)).await {
                Ok(is_current) => is_current,
                Err(error) => {
                    sleep(pause(&error).ok_or(error)?).await;
                    break;
                }
            };
            if !draft.ops.is_empty() {
                let ((answer, answered), keys) = (oneshot::channel(), draft.changed.clone());
                let (draft, has_clock) = (is_current.then_some(draft), freshness.has_clock);
                let entry = Entry { tasks: tasks.to_vec(), draft, has_clock, give_up: give_up(), answer };
                if let Some(turn) = self.turns.join(service.principal().name(), &keys, entry) {
                    tokio::spawn(group::run(self.parts.clone(), service.clone(), turn));
                }
                let results = answered.await.map_err(|_| Failure::Close)?;
                if !results.is_empty() {
                    return Ok(results);
                }
            } else if is_current {
                if draft.outcomes.iter().any(|outcome| outcome.kind != Kind::Local) {
                    service.admit_read(&draft)?;
                }
                return Ok(results(draft.outcomes, 0));
            }
        }
        Ok(Results::new())
    }

    /// Brings the state up to date, if the draft depends on something that no transaction will
    /// check. Returns whether the draft may still be used.
    async fn refresh(&self, service: &Service, draft: &Draft, freshness: &mut Freshness) -> Result<bool, ServiceError> {
        #[cfg(madsim)]
        ringfence_probes::plant!(RedisOldClock => freshness.has_clock = true);
        #[cfg(madsim)]
        ringfence_probes::plant!(RedisStaleRead => freshness.has_caught_up = true);
        // The new entry also deletes the keys whose time is up.
        if !freshness.has_clock && (draft.seen.clock || self.expiry.is_due(&draft.seen, &self.replica)) {
            self.parts.clock.wait(service).await?;
            *freshness = Freshness { has_caught_up: true, has_clock: true };
            return Ok(false);
        }
        let has_listed = !draft.seen.lists.is_empty();
        if !freshness.has_caught_up && (has_listed || draft.ops.is_empty() && !draft.seen.keys.is_empty()) {
            service.catch_up().await?;
            freshness.has_caught_up = true;
            return Ok(!has_listed && draft.is_valid_in(&self.replica.state().1));
        }
        Ok(true)
    }

    /// Proposes a transaction that depends on no read.
    pub async fn write(&self, service: &Service, txn: &Txn) -> Result<TxnReply, ServiceError> {
        loop {
            match service.write(txn.clone(), None).await {
                Err(error) => sleep(pause(&error).ok_or(error)?).await,
                reply => return reply,
            }
        }
    }
}
