//! A bounded queue of lines, and the thread that writes them.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Write},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};
use ringfence_metrics::LOG_LINES_DROPPED;

/// The bytes that may wait, which are several thousand lines. Beyond that, the oldest are dropped.
const QUEUED_BYTES_MAX: usize = 2 << 20;
/// How often dropped lines are reported while the reader stays too slow.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The pause before another write to a full pipe that doesn't block.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The lines that wait for one reader.
pub struct Queue {
    name: &'static str,
    state: Mutex<State>,
    queued: Condvar,
    emptied: Condvar,
    /// Called on the writing thread with the number of lines dropped since the last call.
    report: fn(u64),
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The dropped lines that haven't been reported yet.
    dropped: u64,
    /// Whether lines wait, or one is being written.
    is_busy: bool,
    /// The destination, until the first line starts the thread.
    out: Option<Box<dyn Write + Send>>,
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.len())
    }

    fn count_dropped(&mut self) {
        self.dropped += 1;
        LOG_LINES_DROPPED.add_one();
    }
}

impl Queue {
    pub(crate) fn new(name: &'static str, out: impl Write + Send + 'static, report: fn(u64)) -> Arc<Self> {
        let state = Mutex::new(State { out: Some(Box::new(out)), ..State::default() });
        Arc::new(Self { name, state, queued: Condvar::new(), emptied: Condvar::new(), report })
    }

    /// Queues a line, which includes its line feed. Returns whether all earlier lines are written.
    pub fn push(self: &Arc<Self>, line: impl Into<Vec<u8>>) -> bool {
        let (line, mut state) = (line.into(), self.state.lock());
        while state.bytes + line.len() > QUEUED_BYTES_MAX && state.pop().is_some() {
            state.count_dropped();
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        let was_idle = !std::mem::replace(&mut state.is_busy, true);
        if state.out.is_some() {
            // If the system refuses a thread, the next line tries again, and so does `wait`.
            self.start();
        }
        self.queued.notify_one();
        was_idle
    }

    /// Blocks until all lines are written, at most for `patience`. Returns whether they are.
    pub fn wait(self: &Arc<Self>, patience: Duration) -> bool {
        let mut state = self.state.lock();
        if state.is_busy && state.out.is_some() && !self.start() {
            // A program without threads is about to end, and its last lines say why.
            let lines: Vec<_> = std::iter::from_fn(|| state.pop()).collect();
            let _ = state.out.as_mut().map(|out| write_whole(&mut **out, &lines.concat()));
            state.is_busy = false;
        }
        self.emptied.wait_while_for(&mut state, |state| state.is_busy, patience);
        !state.is_busy
    }

    /// Drops all waiting lines but the newest.
    pub(crate) fn keep_last(&self, lines: usize) {
        let mut state = self.state.lock();
        while state.lines.len() > lines && state.pop().is_some() {
            state.count_dropped();
        }
    }

    /// Starts a thread, which writes the lines unless another one does already.
    fn start(self: &Arc<Self>) -> bool {
        let queue = self.clone();
        let work = move || {
            let out = queue.state.lock().out.take();
            if let Some(mut out) = out {
                queue.write_forever(&mut *out);
            }
        };
        thread::Builder::new().name(self.name.to_owned()).spawn(work).is_ok()
    }

    fn write_forever(&self, out: &mut dyn Write) {
        let mut reported = Instant::now();
        loop {
            let written = write_whole(out, &self.next());
            let mut state = self.state.lock();
            if written.is_err() {
                state.count_dropped();
            } else if state.dropped > 0 && (state.lines.is_empty() || reported.elapsed() >= REPORT_EVERY) {
                let dropped = std::mem::take(&mut state.dropped);
                // The report is a line too, so it needs the lock.
                drop(state);
                (self.report)(dropped);
                reported = Instant::now();
            }
        }
    }

    fn next(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        loop {
            if let Some(line) = state.pop() {
                return line;
            }
            state.is_busy = false;
            self.emptied.notify_all();
            self.queued.wait(&mut state);
        }
    }
}

/// Like `write_all`, but also waits for a pipe that its other users have made non-blocking.
fn write_whole(out: &mut dyn Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                thread::sleep(RETRY_PAUSE);
            }
            Err(error) => return Err(error),
        }
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader},
        sync::atomic::{AtomicU64, Ordering},
    };

    use super::*;

    #[test]
    fn a_reader_that_returns_gets_the_newest_lines_and_the_number_of_the_others() {
        static REPORTED: AtomicU64 = AtomicU64::new(0);
        const LINES: u64 = 5000;
        let (reader, writer) = io::pipe().unwrap();
        let queue = Queue::new("test", writer, |lines| _ = REPORTED.fetch_add(lines, Ordering::SeqCst));
        for number in 1..=LINES {
            queue.push(format!("{number:01000}\n"));
        }
        assert!(!queue.wait(Duration::from_millis(10)));
        let numbers = BufReader::new(reader).lines().map(|line| line.unwrap().parse::<u64>().unwrap());
        let before_last: Vec<u64> = numbers.take_while(|number| *number < LINES).collect();
        assert!(queue.wait(Duration::from_secs(60)));
        assert!(before_last.is_sorted() && before_last.last() == Some(&(LINES - 1)));
        let dropped = LINES - 1 - before_last.len() as u64;
        assert!(dropped > 0);
        assert_eq!((REPORTED.load(Ordering::SeqCst), LOG_LINES_DROPPED.get()), (dropped, dropped));
    }
}
