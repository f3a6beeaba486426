//! Passes the client's warnings and errors to the language's own logging.

use std::{cell::RefCell, fmt::Debug};

use tokio::sync::{Mutex, mpsc};
use tracing::{Event, Level, Metadata, Subscriber, field::Field, level_filters::LevelFilter, span};

use crate::value::Value;

/// Maximum number of unread messages. Further ones are dropped until the package reads again.
const MESSAGES_MAX: usize = 64;

thread_local! {
    /// Thread-local, because a forked child and each Node worker have their own engine and log.
    static MESSAGES: RefCell<Option<mpsc::Sender<String>>> = const { RefCell::new(None) };
}

pub struct Forwarder(mpsc::Sender<String>);

pub struct Log(Mutex<mpsc::Receiver<String>>);

pub fn channel() -> (Forwarder, Log) {
    let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
    (Forwarder(sender), Log(Mutex::new(receiver)))
}

impl Forwarder {
    /// From now on, forwards the `tracing` events that the calling thread emits.
    pub fn install(self) {
        MESSAGES.set(Some(self.0));
        if !tracing::dispatcher::has_been_set() {
            // This fails only if another engine has just installed the subscriber.
            let _ = tracing::subscriber::set_global_default(Warnings);
        }
    }
}

impl Log {
    pub async fn next(&self) -> Value {
        self.0.lock().await.recv().await.into()
    }
}

/// A subscriber that forwards warnings and errors, and ignores spans. Unlike `tracing-subscriber`,
/// this subscriber has no mutex that `fork()` could copy in a locked state.
struct Warnings;

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // The packages raise an error for a loss.
        metadata.is_event()
            && metadata.target() != ringfence_client::LOSS_LOG_TARGET
            && *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => text.insert_str(0, &format!("{value:?}")),
            name => text += &format!(" {name}={value:?}"),
        });
        MESSAGES.with_borrow(|sender| sender.as_ref().map(|sender| sender.try_send(text)));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
