//! Executes a job: runs it on the local state, and commits the result. If that state turns out to
//! be outdated, the job runs again.

use std::{num::NonZero, sync::Arc, time::Duration};

use ringfence_core::{Refusal, Revision, Txn, TxnReply, levels::LEVEL_TREE};
use ringfence_replica::{Replica, blocking};
use ringfence_service::{FreshClock, Service, ServiceError, SessionPool, authorization::Need};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

use crate::{
    budget::Budget,
    failure::{Failure, pause},
    job::{Draft, Job, took_effect},
    limits::{CONFLICTS_TIMEOUT, KEYS_MAX},
    overlay::{Halt, Surroundings, Versions},
    reply::{Error, Reply},
    subscribers::Subscribers,
    turns::{Turn, Turns},
};

/// Maximum number of threads for long jobs. The pool is also limited to half the number of
/// processors.
const THREADS_MAX: usize = 4;
/// The longest wait for this member to apply its own write. After a timeout, the next job may see
/// an old state and have to run again.
const APPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// The longest time that this member delays its next job on a contended key, so that other members
/// get a chance to write the key. The delay grows with the duration of the last write. It needs a
/// cap, because a write can last through an election.
const YIELD_MAX: Duration = Duration::from_millis(200);
const CONFLICTS: Error =
    Error::fixed("TRYAGAIN other clients kept changing the command's keys, or the cluster is slow; nothing was done");

pub struct Executor {
    pub replica: Arc<Replica>,
    pub subscribers: Arc<Subscribers>,
    pub turns: Arc<Turns>,
    sessions: SessionPool,
    clock: FreshClock,
    threads: Arc<Semaphore>,
}

/// A job that has taken effect.
pub struct Done {
    pub reply: Reply,
    pub database: u8,
    pub seen: Versions,
    /// The revision after the job's write; 0 if the job only read.
    pub revision: Revision,
}

/// The state that a job keeps between its runs, so that it doesn't repeat a wait.
#[derive(Default)]
struct Progress {
    /// The member has caught up since the job arrived.
    is_fresh: bool,
    /// The member has applied an entry that was timestamped after the job arrived, so the state's
    /// clock is current.
    has_clock: bool,
    /// The job has exceeded the small budget.
    is_long: bool,
    turn: Option<Turn>,
}

enum Next {
    /// The draft is still valid.
    Proceed,
    Rerun,
    /// Run the job again, unless its time limit for retrying conflicts has passed.
    Conflict,
    Finish(Revision),
}

impl Executor {
    pub fn new(replica: Arc<Replica>, member: u64) -> Self {
        let processors = if cfg!(madsim) { 1 } else { std::thread::available_parallelism().map_or(1, NonZero::get) };
        Self {
            replica,
            subscribers: Arc::default(),
            turns: Arc::default(),
            sessions: SessionPool::new(format!("Redis clients of member {member}")),
            clock: FreshClock::default(),
            threads: Arc::new(Semaphore::new((processors / 2).clamp(1, THREADS_MAX))),
        }
    }

    /// Runs a job until it takes effect. `written` is the revision of the connection's last write,
    /// which the job must see.
    pub async fn run(&self, service: &Service, job: Job, written: Revision) -> Result<Done, Failure> {
        if self.replica.level() < LEVEL_TREE {
            self.require_level(service).await?;
        }
        applied(&self.replica, written).await;
        let (job, mut progress, mut give_up) = (Arc::new(job), Progress::default(), Instant::now() + CONFLICTS_TIMEOUT);
        let mut draft = self.draft(service, &job, &mut progress).await?;
        loop {
            match self.advance(service, &draft, &mut progress, give_up).await {
                Ok(Next::Proceed) => continue,
                Ok(Next::Conflict) if Instant::now() >= give_up => return Err(CONFLICTS.into()),
                Ok(Next::Rerun | Next::Conflict) => {}
                Ok(Next::Finish(revision)) => {
                    let Draft { reply, database, seen, .. } = draft;
                    return Ok(Done { reply: reply.map_err(explain)?, database, seen: seen.keys, revision });
                }
                Err(error) => {
                    let Some(pause) = pause(&error) else { return Err(error.into()) };
                    // Release the keys before sleeping, so that other users don't wait for this
                    // user's rate limit.
                    progress.turn = None;
                    sleep(pause).await;
                    give_up = Instant::now() + CONFLICTS_TIMEOUT;
                    continue;
                }
            }
            draft = self.draft(service, &job, &mut progress).await?;
        }
    }

    /// Proposes a transaction that depends on no read.
    pub async fn write(&self, service: &Service, txn: &Txn) -> Result<TxnReply, ServiceError> {
        loop {
            match self.sessions.write(service, txn).await {
                Err(error) => sleep(pause(&error).ok_or(error)?).await,
                reply => return reply,
            }
        }
    }

    async fn require_level(&self, service: &Service) -> Result<(), ServiceError> {
        service.catch_up().await?;
        // A new cluster's leader raises the feature level at once, which creates revision 1, so
        // wait briefly for that.
        let _ = timeout(Duration::from_secs(1), self.replica.wait_revision(1)).await;
        match self.replica.level() {
            LEVEL_TREE.. => Ok(()),
            level => Err(Refusal::LevelTooLow { needed: LEVEL_TREE, level }.into()),
        }
    }

    /// Decides on the next step for a draft, and takes that step: catch up, refresh the clock, wait
    /// for exclusive access to the keys, or commit.
    async fn advance(
        &self,
        service: &Service,
        draft: &Draft,
        progress: &mut Progress,
        give_up: Instant,
    ) -> Result<Next, ServiceError> {
        let validate = || if draft.is_valid_in(&self.replica.state().1) { Next::Proceed } else { Next::Rerun };
        if let Err(Halt::Forbidden(need)) = &draft.reply {
            progress.turn = None;
            return service.require(need).await.map(|()| Next::Conflict);
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(RedisOldClock => progress.has_clock = true);
        #[cfg(madsim)]
        ringfence_probes::plant!(RedisStaleRead => progress.is_fresh = true);
        if draft.seen.clock && !progress.has_clock {
            progress.turn = None;
            self.clock.wait(service).await?;
            (progress.has_clock, progress.is_fresh) = (true, true);
            return Ok(Next::Rerun);
        }
        let (has_listed, only_reads) = (!draft.seen.lists.is_empty(), draft.ops.is_empty());
        if !progress.is_fresh && (has_listed || only_reads && !draft.seen.keys.is_empty()) {
            progress.turn = None;
            service.catch_up().await?;
            progress.is_fresh = true;
            return Ok(if has_listed { Next::Rerun } else { validate() });
        }
        if only_reads {
            return service.admit_read(draft).map(|()| Next::Finish(0));
        }
        let Some(turn) = progress.turn.take() else {
            let turn = timeout(give_up.saturating_duration_since(Instant::now()), self.turns.take(&draft.changed));
            progress.turn = turn.await.ok();
            return Ok(if progress.turn.is_some() { validate() } else { Next::Conflict });
        };
        let begun = Instant::now();
        let reply = self.sessions.write(service, &draft.transaction()).await?;
        if took_effect(&reply) {
            self.end_turn(turn, reply.revision, begun.elapsed());
            return Ok(Next::Finish(reply.revision));
        }
        // Catch up fully. Waiting for the reply's revision isn't enough, because changing a key's
        // expiry time creates no revision.
        service.catch_up().await?;
        (progress.turn, progress.is_fresh) = (Some(turn), true);
        Ok(Next::Conflict)
    }

    /// Releases the job's keys once this member has applied the write. If other members contend for
    /// those keys, the release is delayed further.
    fn end_turn(&self, turn: Turn, revision: Revision, write_time: Duration) {
        if self.replica.revision() >= revision && !turn.is_contended() {
            return;
        }
        let replica = self.replica.clone();
        tokio::spawn(async move {
            applied(&replica, revision).await;
            if turn.is_contended() {
                sleep(write_time.mul_f64(rand::random_range(1.0..2.0)).min(YIELD_MAX)).await;
            }
        });
    }

    async fn draft(&self, service: &Service, job: &Arc<Job>, progress: &mut Progress) -> Result<Draft, Failure> {
        // Try the small budget twice: a short job can exceed it if the OS preempts its thread.
        for _ in (0..2).filter(|_| !progress.is_long) {
            let draft = run_once(job, &self.replica, service, &self.subscribers, Budget::small());
            if !matches!(draft.reply, Err(Halt::Exceeded(_))) {
                return Ok(draft);
            }
        }
        progress.is_long = true;
        let thread = self.threads.clone().acquire_owned().await.map_err(|_| Failure::Close)?;
        let (job, replica, service) = (job.clone(), self.replica.clone(), service.clone());
        let subscribers = self.subscribers.clone();
        let run = move || {
            let _held_until_the_run_ends = thread;
            run_once(&job, &replica, &service, &subscribers, Budget::full())
        };
        blocking(run).await.map_err(|_| Failure::Close)
    }
}

fn run_once(job: &Job, replica: &Replica, service: &Service, subscribers: &Subscribers, budget: Budget) -> Draft {
    let (state, is_allowed) = (replica.state().1, |need: &Need| service.is_allowed(need));
    job.run(Surroundings { state: &state, is_allowed: &is_allowed, subscribers }, budget)
}

async fn applied(replica: &Replica, revision: Revision) {
    if replica.revision() < revision {
        let _ = timeout(APPLY_TIMEOUT, replica.wait_revision(revision)).await;
    }
}

/// Returns the error reply for a halted job.
pub fn explain(halt: Halt) -> Error {
    match halt {
        Halt::Exceeded(exceeded) => exceeded.into(),
        Halt::Forbidden(need) => Error::new(format!("NOPERM the user may not {need}")),
        Halt::TooManyKeys => {
            Error::new(format!("ERR a command, script or transaction may touch at most {KEYS_MAX} keys and channels"))
        }
    }
}
