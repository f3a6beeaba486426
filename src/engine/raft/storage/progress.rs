//! Says in the log how far a long start has come, so that operators can tell it from a hang.

use std::{
    fmt,
    io::{self, Read},
    pin::pin,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The time between two lines. A shorter start logs none.
const LOG_EVERY: Duration = Duration::from_secs(5);
/// A snapshot's end marker, which is read only after the state is checked, is shorter than this.
const END_BYTES_MAX: u64 = 64;

/// A step of a member's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Step {
    #[default]
    CheckingLog,
    ReadingSnapshot {
        done: u64,
        bytes: u64,
    },
    CheckingState,
    Replaying {
        applied: u64,
        last: u64,
    },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::CheckingLog => write!(f, "it checks its log"),
            Self::ReadingSnapshot { done, bytes } => {
                write!(f, "it has read {} % of its snapshot", done * 100 / bytes.max(1))
            }
            Self::CheckingState => write!(f, "it has read its snapshot, and checks the state"),
            Self::Replaying { applied, last } => write!(f, "it has applied entry {applied} of {last}"),
        }
    }
}

/// The current step of the thread that opens the disk.
#[derive(Debug, Default)]
pub struct Progress(Mutex<Step>);

impl Progress {
    pub fn step(&self) -> Step {
        *self.0.lock()
    }

    /// Wraps a snapshot file of this many bytes, and notes how much of it is read.
    pub fn reading(&self, file: impl Read, bytes: u64) -> impl Read {
        Reading { progress: self, file, done: 0, bytes }
    }
}

struct Reading<'a, R> {
    progress: &'a Progress,
    file: R,
    done: u64,
    bytes: u64,
}

impl<R: Read> Read for Reading<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.done += read as u64;
        let Self { done, bytes, .. } = *self;
        let is_read = bytes.saturating_sub(done) <= END_BYTES_MAX;
        *self.progress.0.lock() = if is_read { Step::CheckingState } else { Step::ReadingSnapshot { done, bytes } };
        Ok(read)
    }
}

/// Awaits a part of the start that began at `began`, and logs its `step` regularly meanwhile.
pub async fn logged<T>(began: Instant, step: impl Fn() -> Step, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = sleep(LOG_EVERY) => {
                let step = step();
                tracing::info!(elapsed_s = began.elapsed().as_secs(), "this member is still starting: {step}");
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_start_reports_its_step_every_five_seconds() {
        for (seconds, expected) in [(4, 0), (31, 6)] {
            let lines = Cell::new(0);
            let step = || {
                lines.set(lines.get() + 1);
                Step::CheckingLog
            };
            logged(Instant::now(), step, sleep(Duration::from_secs(seconds))).await;
            assert_eq!(lines.get(), expected);
        }
    }

    #[test]
    fn the_step_follows_the_reading_of_the_snapshot() {
        let progress = Progress::default();
        let mut file = progress.reading(io::repeat(0), 4000);
        file.read_exact(&mut [0; 1000]).unwrap();
        assert_eq!(progress.step().to_string(), "it has read 25 % of its snapshot");
        file.read_exact(&mut [0; 2990]).unwrap();
        assert_eq!(progress.step(), Step::CheckingState);
    }
}
