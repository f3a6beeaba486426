//! Writes to standard error and standard output without ever blocking the caller.
//!
//! A write to a pipe blocks while its reader hangs, and a blocked program renews no lease and sends
//! no heartbeat. So lines wait in a bounded queue, and a thread writes them. A full queue drops its
//! oldest lines, because the newest ones say why a program ends. Dropped lines are counted in a
//! metric, and in a warning once the reader is back.
//!
//! Call [`finish`] before the process exits.

pub mod escape;
mod queue;

use std::{
    io::{self, Write},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

pub use queue::Queue;

/// How long an exit waits for all lines, and then again for the last ones.
const EXIT_WAIT: Duration = Duration::from_secs(1);
/// The number of lines that an exit still tries to write if the reader is too slow for all.
const LAST_LINES: usize = 16;
/// How long a line for standard output waits for earlier lines for standard error. That keeps their
/// order if both have the same reader.
const ORDER_WAIT: Duration = Duration::from_millis(200);

/// The lines for standard error.
pub static STDERR: LazyLock<Arc<Queue>> = LazyLock::new(|| Queue::new("stderr", io::stderr(), report_dropped));
/// The lines for standard output.
pub static STDOUT: LazyLock<Arc<Queue>> = LazyLock::new(|| Queue::new("stdout", AfterStderr, report_dropped));

/// Gives the queued lines two seconds at most to reach their readers.
pub fn finish() {
    let queues = [&*STDERR, &*STDOUT];
    for _ in 0..2 {
        let deadline = Instant::now() + EXIT_WAIT;
        for queue in queues {
            if !queue.wait(deadline.saturating_duration_since(Instant::now())) {
                queue.keep_last(LAST_LINES);
            }
        }
    }
}

/// The writer for a log. It queues each write as one line for standard error.
pub struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct AfterStderr;

impl Write for AfterStderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.wait(ORDER_WAIT);
        io::stdout().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

fn report_dropped(lines: u64) {
    tracing::warn!(lines, "log lines were dropped, because their reader didn't take them");
}
