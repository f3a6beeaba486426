//! A kind of worker: what it runs, and how long it may run.

use std::{pin::Pin, sync::Arc};

use super::worker::Worker;

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Clone)]
pub(super) struct Kind {
    pub(super) work: Arc<dyn Fn(Worker) -> Work + Send + Sync>,
    pub(super) life: Life,
}

#[derive(Clone, Copy)]
pub(super) enum Life {
    /// Cancelled if it doesn't stop in time.
    Limited,
    /// Never cancelled.
    Unlimited,
    /// Keeps running through the calm period after the faults.
    #[cfg(madsim)]
    Enduring,
}

impl Kind {
    pub(super) fn new<F>(work: impl Fn(Worker) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self { work: Arc::new(move |worker: Worker| -> Work { Box::pin(work(worker)) }), life: Life::Limited }
    }

    pub(super) fn living(self, life: Life) -> Self {
        Self { life, ..self }
    }
}
