//! The time and memory limits for one run of a job (a command, an `EXEC` or a script).
//!
//! A job first runs on its connection's task with a small budget, which suffices for the scripts of
//! lock libraries. A job that exceeds the small budget runs again with the full budget, on a
//! bounded thread pool. So long-running scripts occupy the pool, but don't delay lock operations.

use std::time::{Duration, Instant};

use crate::{
    limits::{RUN_BYTES_MAX, RUN_TIME_MAX, SCRIPT_BYTES_MAX},
    reply::Error,
};

#[derive(Clone, Copy, Debug)]
pub struct Budget {
    deadline: Instant,
    /// The bytes of data that the job may still handle. This is also the memory limit for the job's
    /// Lua interpreter.
    pub bytes: usize,
    /// The limit on Lua instructions. It stops a script even if the clock doesn't advance, as in
    /// the simulation.
    pub instructions: u32,
    pub script_bytes: usize,
}

/// The part of a budget that has run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    Time,
    Memory,
}

impl Budget {
    pub fn small() -> Self {
        let deadline = Instant::now() + Duration::from_millis(5);
        Self { deadline, bytes: 256 << 10, instructions: 5000, script_bytes: 8 << 10 }
    }

    pub fn full() -> Self {
        let deadline = Instant::now() + RUN_TIME_MAX;
        Self { deadline, bytes: RUN_BYTES_MAX, instructions: 100_000_000, script_bytes: SCRIPT_BYTES_MAX }
    }

    /// A budget with practically no time limit, for tests whose results must not depend on the
    /// machine's speed.
    #[cfg(test)]
    pub fn untimed() -> Self {
        Self { deadline: Instant::now() + Duration::from_secs(3600), ..Self::full() }
    }

    pub fn is_late(&self) -> bool {
        Instant::now() > self.deadline
    }

    pub fn spend(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(Exceeded::Memory)?;
        if self.is_late() { Err(Exceeded::Time) } else { Ok(()) }
    }
}

impl From<Exceeded> for Error {
    fn from(exceeded: Exceeded) -> Self {
        let limit = match exceeded {
            Exceeded::Time => format!("ran for more than {} ms", RUN_TIME_MAX.as_millis()),
            Exceeded::Memory => format!("needs more than {} MiB of memory", RUN_BYTES_MAX >> 20),
        };
        Self::new(format!("ERR the command or script {limit}, and changed nothing. Split it into smaller ones"))
    }
}
