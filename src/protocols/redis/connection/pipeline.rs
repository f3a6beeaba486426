//! The requests that a connection has parsed, but not yet answered.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use ringfence_replica::tunable;
use tokio::time::Instant;

use crate::{
    commands::bytes_of,
    executor::{Backlog, Task},
    limits::{PIPELINE_BYTES_MAX, PIPELINE_JOBS_MAX},
    reply::Error,
};

#[derive(Default)]
pub struct Pipeline {
    pub waiting: VecDeque<Waiting>,
    pub bytes: usize,
    /// The request after the waiting ones, which must run by itself.
    pub single: Option<Result<Vec<Bytes>, Error>>,
    pub backlog: Backlog,
    /// A batch is with the executor, which goes on with it even if the connection stops waiting.
    pub is_running: bool,
}

pub struct Waiting {
    pub task: Arc<Task>,
    pub method: &'static str,
    pub arrived: Instant,
    pub bytes: usize,
}

impl Pipeline {
    pub fn has_jobs(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes + self.single.iter().flatten().map(|words| bytes_of(words)).sum::<usize>()
    }

    /// Whether a request other than `QUIT` follows the waiting ones.
    pub fn goes_on(&self) -> bool {
        self.single.iter().flatten().any(|words| !words[0].eq_ignore_ascii_case(b"QUIT"))
    }

    pub fn has_room(&self) -> bool {
        self.single.is_none()
            && self.waiting.len() < tunable("redis-pipeline-jobs", PIPELINE_JOBS_MAX)
            && self.bytes < PIPELINE_BYTES_MAX
    }
}
