//! Writes to standard error without blocking for long.
//!
//! The program's main thread renews sessions and stops commands. If the main thread blocked while
//! writing to a full pipe, a lock would expire while its command kept running.

use std::time::Duration;

use ringfence_console::{STDERR, STDOUT};

/// How long a caller waits for its message to be written, so that the message normally appears
/// before the caller's next output.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// Queues a message. Waits briefly until the message is written, unless earlier messages are still
/// queued.
pub fn write(message: impl Into<Vec<u8>>) {
    if STDERR.push(message) {
        STDERR.wait(WAIT_MAX);
    }
}

/// Writes the remaining messages. Call it before the program exits.
///
/// A command that logs is a service, and must end even if its log collector hangs. Any other
/// command waits for its reader, which may be a person with a pager.
pub fn flush() {
    if tracing::dispatcher::has_been_set() {
        ringfence_console::finish();
    } else {
        while !(STDERR.wait(Duration::from_secs(60)) && STDOUT.wait(Duration::from_secs(60))) {}
    }
}
