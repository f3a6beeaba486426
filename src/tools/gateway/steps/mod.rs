//! Saga steps that call services over HTTP, for `ringfence saga work`.
//!
//! A [`Definition`] is read from TOML and becomes a [`Saga`]. The saga's context is a [`Caller`],
//! which posts the run's data to each step's `target`. The module `answer` decides whether the
//! step is done, refused, or to be retried. `docs/patterns/sagas-over-http.md` has the protocol.

mod answer;
mod caller;
mod definition;
mod target;

use std::sync::Arc;
use std::time::Duration;

use ringfence_patterns::{Saga, Step};
use serde_json::value::RawValue;

pub use answer::Setback;
pub use caller::Caller;
pub use definition::Definition;

/// A run's data. It stays text, so long numbers and the order of fields are kept.
pub type Data = Box<RawValue>;

/// The saga's time limit is this much longer than the caller's, whose message names the service.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

impl Definition {
    /// Builds the saga. Pass a [`Caller`] of the same definition to its `work`.
    pub fn saga(&self) -> Saga<Caller, Data> {
        let mut saga = Saga::define(self.name(), self.version());
        if let Some(room) = self.room {
            saga = saga.room(room);
        }
        for (index, step) in self.steps.iter().enumerate() {
            let call = step.run.clone();
            let run = move |caller: Arc<Caller>, step: Step, data: Data| {
                let call = call.clone();
                async move { Ok(caller.post(&call, &step, &data).await?.unwrap_or(data)) }
            };
            saga = match step.undo.clone() {
                Some(call) => saga.step(&step.name, run, move |caller: Arc<Caller>, step: Step, data: Data| {
                    let call = call.clone();
                    async move { caller.post(&call, &step, &data).await.map(drop) }
                }),
                None if index + 1 == self.steps.len() => saga.last(&step.name, run),
                None => saga.step_without_undo(&step.name, run),
            };
            saga = saga.within(step.run.within + TIMEOUT_MARGIN);
        }
        saga
    }
}
