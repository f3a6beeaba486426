//! Writes to standard error from a dedicated thread.
//!
//! The program's main thread renews sessions and stops commands. If the main thread blocked while
//! writing to a full pipe, a lock would expire while its command kept running.

use std::io::{self, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

/// Maximum number of messages that are queued while nothing reads standard error. Further messages
/// are dropped.
const QUEUED_MAX: usize = 16_384;
/// How long a caller waits for its message to be written, so that the message normally appears
/// before the caller's next output.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The number of messages that are queued or being written.
static UNWRITTEN: AtomicUsize = AtomicUsize::new(0);

/// A message, and a sender that is dropped once the message is written.
type Job = (Vec<u8>, SyncSender<()>);

/// `None` if the system refused to start a thread.
static QUEUE: LazyLock<Option<SyncSender<Job>>> = LazyLock::new(|| {
    let (queue, jobs) = sync_channel::<Job>(QUEUED_MAX);
    let write_all = move || {
        for (message, _written) in jobs {
            // If standard error fails, there is nowhere left to report it.
            let _ = io::stderr().write_all(&message);
            UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
        }
    };
    thread::Builder::new().name("stderr".to_owned()).spawn(write_all).ok().map(|_| queue)
});

/// Queues a message. Waits briefly until the message is written, unless earlier messages are still
/// queued.
pub fn write(message: impl Into<Vec<u8>>) {
    let Some(queue) = &*QUEUE else {
        let _ = io::stderr().write_all(&message.into());
        return;
    };
    let (sender, written) = sync_channel(0);
    let is_first = UNWRITTEN.fetch_add(1, Ordering::SeqCst) == 0;
    if queue.try_send((message.into(), sender)).is_err() {
        UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
    } else if is_first {
        let _ = written.recv_timeout(WAIT_MAX);
    }
}

/// Blocks until all messages are written. Call it before the program exits.
pub fn flush() {
    while UNWRITTEN.load(Ordering::SeqCst) > 0 {
        thread::sleep(Duration::from_millis(1));
    }
}

/// The writer for log output. It passes each write to [`write()`].
pub struct Writer;

impl Write for Writer {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        write(message);
        Ok(message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
