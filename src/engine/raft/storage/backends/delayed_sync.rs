//! Syncs a file soon after each write, on a thread of its own, so that the writer doesn't wait.

use std::{fs::File, io, sync::Arc, thread::JoinHandle, time::Duration};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// One sync covers all writes of this time.
const DELAY: Duration = Duration::from_millis(100);

/// Dropping this syncs the file for the last time.
pub struct DelayedSync {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    writes: u64,
    /// The number of writes that a finished sync has covered.
    synced: u64,
    /// The thread skips its delay until it has covered this many writes.
    urgent: u64,
    is_closed: bool,
    error: Option<String>,
}

impl DelayedSync {
    pub fn start(file: File) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let for_thread = shared.clone();
        let thread = std::thread::Builder::new().name("marker".to_owned()).spawn(move || for_thread.run(&file))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Notes a write to the file.
    ///
    /// # Errors
    /// If an earlier sync has failed.
    pub fn written(&self) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        if state.writes == state.synced {
            self.shared.changed.notify_all();
        }
        state.writes += 1;
        state.error.as_ref().map_or(Ok(()), |error| Err(io::Error::other(format!("a sync failed: {error}"))))
    }

    /// Begins the sync at once, and waits for it, but no longer than `patience`.
    pub fn hurry(&self, patience: Duration) {
        let mut state = self.shared.state.lock();
        state.urgent = state.writes;
        self.shared.changed.notify_all();
        self.shared.changed.wait_while_for(&mut state, |state| state.synced < state.urgent, patience);
    }
}

impl Shared {
    fn run(&self, file: &File) {
        let mut state = self.state.lock();
        loop {
            self.changed.wait_while(&mut state, |state| state.synced == state.writes && !state.is_closed);
            if state.synced == state.writes {
                return;
            }
            self.changed.wait_while_for(&mut state, |state| state.urgent <= state.synced && !state.is_closed, DELAY);
            let writes = state.writes;
            if let Err(error) = MutexGuard::unlocked(&mut state, || file.sync_data()) {
                state.error = Some(error.to_string());
            }
            state.synced = writes;
            self.changed.notify_all();
        }
    }
}

impl Drop for DelayedSync {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_synced_without_a_further_call_and_a_failure_reaches_the_next_write() {
        // This device can't be synced.
        let delayed = DelayedSync::start(File::open("/dev/null").unwrap()).unwrap();
        delayed.written().unwrap();
        let Shared { state, changed } = &*delayed.shared;
        changed.wait_while_for(&mut state.lock(), |state| state.synced == 0, Duration::from_secs(60));
        assert!(delayed.written().unwrap_err().to_string().starts_with("a sync failed"));
    }
}
