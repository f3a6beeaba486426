//! A job on its way through the executor.

use std::sync::Arc;

use parking_lot::Mutex;
use ringfence_core::Revision;
use ringfence_service::Service;

use crate::{
    budget::Tier,
    changes::Versions,
    failure::Failure,
    job::{Job, Kind, Outcome, Step, Work},
    reply::{Error, Reply},
};

pub const CONFLICTS: Error =
    Error::fixed("TRYAGAIN other clients kept changing the command's keys, or the cluster is slow; nothing was done");
const OVER_RATE: Error = Error::fixed(
    "TRYAGAIN over requests_per_second_each or a role's quota, and other commands wait behind this one; nothing was done",
);

/// The results of the first tasks of a list, in order. The other tasks haven't taken effect.
pub type Results = Vec<Result<Done, Failure>>;

pub struct Task {
    pub job: Job,
    pub service: Service,
    pub progress: Mutex<Progress>,
}

/// The state that a job keeps between its runs.
#[derive(Clone, Copy)]
pub struct Progress {
    pub tier: Tier,
    pub admission: Admission,
    /// The job's kind when it ran ahead of its turn.
    pub foreseen: Option<Kind>,
    /// The job gets a transaction of its own, because its batch has failed.
    pub is_alone: bool,
}

/// The rate limit's decision on a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    Pending,
    Passed,
    Refused,
}

impl Task {
    pub fn new(job: Job, service: Service) -> Arc<Self> {
        let progress =
            Mutex::new(Progress { tier: Tier::Small, admission: Admission::Pending, foreseen: None, is_alone: false });
        Arc::new(Self { job, service, progress })
    }

    /// Returns the job that answers in place of a refused one, so that the batch can go on.
    pub fn refusal(&self) -> Option<Job> {
        let refusal = || Job { database: self.job.database, work: Work::One(Step::Answered(Reply::Error(OVER_RATE))) };
        (self.progress.lock().admission == Admission::Refused).then(refusal)
    }
}

/// A job that has taken effect.
pub struct Done {
    pub reply: Reply,
    pub database: u8,
    pub watched: Versions,
    /// The revision after the batch's write; 0 if the batch only read.
    pub revision: Revision,
}

pub fn results(outcomes: Vec<Outcome>, revision: Revision) -> Results {
    let done = |Outcome { reply, database, watched, .. }| {
        Ok(Done { reply: reply.map_err(Error::from)?, database, watched, revision })
    };
    outcomes.into_iter().map(done).collect()
}
