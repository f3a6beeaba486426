//! The application's current trace context.

use std::{cell::Cell, fmt, sync::Arc};

thread_local! {
    static IS_UNTRACED: Cell<bool> = const { Cell::new(false) };
}

/// Holds the callback that returns the trace context for each call.
#[derive(Clone, Default)]
pub(crate) struct Traces(Option<Arc<dyn Fn() -> Option<String> + Send + Sync>>);

impl Traces {
    pub(crate) fn new(current: impl Fn() -> Option<String> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(current)))
    }

    /// Keeps the calling thread from running any client's callback, which may be slow.
    #[cfg(not(madsim))]
    pub(crate) fn skip_this_thread() {
        IS_UNTRACED.set(true);
    }

    /// Returns the `traceparent` header's value; empty without a trace.
    pub(super) fn current(&self) -> String {
        self.0.as_ref().filter(|_| !IS_UNTRACED.get()).and_then(|current| current()).unwrap_or_default()
    }
}

impl fmt::Debug for Traces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Traces").field(&self.0.is_some()).finish()
    }
}
