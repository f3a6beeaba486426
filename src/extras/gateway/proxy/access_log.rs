//! Writes the access log on a thread of its own, so that a slow disk or pipe never blocks a
//! request.

use std::{
    io::Write,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_metrics::Counter;
use tokio::time::{sleep, timeout};

/// Maximum bytes queued for the writer thread. Further lines are dropped.
const QUEUED_BYTES_MAX: usize = 8 << 20;
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Shared {
    queued_bytes: AtomicUsize,
    dropped: Counter,
    trouble: Mutex<Option<String>>,
}

#[derive(Clone)]
pub(super) struct AccessLog {
    lines: mpsc::Sender<String>,
    shared: Arc<Shared>,
}

impl AccessLog {
    pub fn start(mut out: impl Write + Send + 'static) -> Self {
        let (lines, queue) = mpsc::channel::<String>();
        let log = Self { lines, shared: Arc::default() };
        let shared = log.shared.clone();
        std::thread::spawn(move || {
            while let Ok(first) = queue.recv() {
                let batch: Vec<_> = std::iter::once(first).chain(queue.try_iter()).collect();
                let text = batch.concat();
                let error = out.write_all(text.as_bytes()).and_then(|()| out.flush()).err();
                if error.is_some() {
                    shared.dropped.add(batch.len() as u64);
                }
                *shared.trouble.lock() = error.map(|error| error.to_string());
                shared.queued_bytes.fetch_sub(text.len(), Ordering::Relaxed);
            }
        });
        log
    }

    pub fn write(&self, line: String) {
        if self.shared.queued_bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX {
            self.shared.dropped.add_one();
            *self.shared.trouble.lock() = Some("its reader is too slow".to_owned());
            return;
        }
        self.shared.queued_bytes.fetch_add(line.len(), Ordering::Relaxed);
        // Sending can't fail: the thread ends only after the last sender is dropped.
        let _ = self.lines.send(line);
    }

    pub fn dropped(&self) -> u64 {
        self.shared.dropped.get()
    }

    pub fn problem(&self) -> Option<String> {
        self.shared.trouble.lock().as_ref().map(|why| format!("the access log is losing lines: {why}"))
    }

    /// Waits a short time for the last lines to be written.
    pub async fn flush(&self) {
        let written = async {
            while self.shared.queued_bytes.load(Ordering::Relaxed) > 0 {
                sleep(Duration::from_millis(5)).await;
            }
        };
        let _ = timeout(FLUSH_TIME_MAX, written).await;
    }
}
