//! The context that running faults share. `inject.rs` adds the methods that inject the faults.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use super::{Ms, damage::Damages};
use crate::{testbed::JoinHandle, workload::Stop};

/// The context that all faults share. Clones share the same state.
pub struct Injection<T> {
    pub target: Arc<T>,
    pub(super) shared: Arc<Shared>,
}

#[derive(Default)]
pub(super) struct Shared {
    pub(super) over: Stop,
    pub(super) damages: Damages,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl<T> Clone for Injection<T> {
    fn clone(&self) -> Self {
        Self { target: self.target.clone(), shared: self.shared.clone() }
    }
}

impl<T> Injection<T> {
    pub(super) fn tasks(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.shared.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keep(&self, task: JoinHandle<()>) {
        self.tasks().push(task);
    }

    /// Sleeps for `ms`, but wakes early if the fault phase ends.
    pub async fn sleep(&self, ms: Ms) {
        self.shared.over.sleep(Duration::from_millis(ms.0)).await;
    }

    /// Returns true once the fault phase is over. From then on, no new fault may begin, and active
    /// faults must leave their damage in place.
    #[must_use]
    pub fn over(&self) -> bool {
        self.shared.over.stopped()
    }
}
