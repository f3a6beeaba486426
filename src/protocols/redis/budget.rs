//! The time and memory limits for one run of a job (a command, an `EXEC` or a script).
//!
//! Time is the processor time of the job's own thread, so neither a pause nor other work uses it
//! up. A job that exceeds the budget of one [`Tier`] runs again in the next.

use std::{
    cell::Cell,
    rc::Rc,
    time::{Duration, Instant},
};

use crate::{
    limits::{RUN_BYTES_MAX, RUN_TIME_MAX, RUN_TIME_PER_KEY, SCRIPT_BYTES_MAX},
    reply::Error,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// A job on a few keys, which needs no thread of its own.
    Small,
    /// A job whose work is in proportion to its keys, such as the renewal of many locks.
    Wide,
    /// Any other job. This tier has its own threads, so endless scripts delay only each other.
    Slow,
}

/// Clones share their time.
#[derive(Clone, Debug)]
pub struct Budget {
    tier: Tier,
    timer: Rc<Timer>,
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

#[derive(Debug)]
struct Timer {
    /// The thread's processor time at which the job must end.
    deadline: Cell<Duration>,
    /// The deadline can't pass before this instant. Reading the processor time is a system call,
    /// and reading the instant isn't.
    check_at: Cell<Instant>,
}

#[cfg(not(madsim))]
fn processor_time() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(madsim)]
fn processor_time() -> Duration {
    Duration::ZERO
}

impl Budget {
    /// Starts a budget for a job on the calling thread.
    pub fn of(tier: Tier) -> Self {
        let (time, bytes, instructions, script_bytes) = match tier {
            Tier::Small => (Duration::from_millis(5), 256 << 10, 5000, 8 << 10),
            Tier::Wide => (Duration::from_millis(20), RUN_BYTES_MAX, 2_000_000, SCRIPT_BYTES_MAX),
            Tier::Slow => (RUN_TIME_MAX, RUN_BYTES_MAX, 100_000_000, SCRIPT_BYTES_MAX),
        };
        let timer = Timer { deadline: Cell::new(processor_time() + time), check_at: Cell::new(Instant::now() + time) };
        Self { tier, timer: Rc::new(timer), bytes, instructions, script_bytes }
    }

    /// A budget with practically no time limit, for tests whose results must not depend on the
    /// machine's speed.
    #[cfg(test)]
    pub fn untimed() -> Self {
        let budget = Self::of(Tier::Slow);
        budget.timer.deadline.set(processor_time() + Duration::from_secs(3600));
        budget
    }

    /// Adds the time for a stored key with a value of this size.
    pub fn earn(&self, value_bytes: usize) {
        if self.tier != Tier::Small {
            let shares = u32::try_from(1 + value_bytes / 1024).unwrap_or(u32::MAX);
            self.timer.deadline.set(self.timer.deadline.get() + RUN_TIME_PER_KEY * shares);
        }
    }

    pub fn is_late(&self) -> bool {
        let now = Instant::now();
        if now < self.timer.check_at.get() {
            return false;
        }
        let left = self.timer.deadline.get().saturating_sub(processor_time());
        self.timer.check_at.set(now + left);
        left.is_zero()
    }

    pub fn spend(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(Exceeded::Memory)?;
        if self.is_late() { Err(Exceeded::Time) } else { Ok(()) }
    }
}

impl From<Exceeded> for Error {
    fn from(exceeded: Exceeded) -> Self {
        let limit = match exceeded {
            Exceeded::Time => format!("ran for more than {} ms of processor time", RUN_TIME_MAX.as_millis()),
            Exceeded::Memory => format!("needs more than {} MiB of memory", RUN_BYTES_MAX >> 20),
        };
        Self::new(format!("ERR the command or script {limit}, and changed nothing. Split it into smaller ones"))
    }
}
