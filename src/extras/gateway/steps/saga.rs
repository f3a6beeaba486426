//! Turns a definition into a saga.

use std::sync::Arc;
use std::time::Duration;

use ringfence_patterns::{Saga, Step};

use super::caller::Caller;
use super::definition::{Action, Call, Definition, Format};
use super::template::Data;

/// A step's timeout exceeds the timeout of its HTTP call by this much. So the call times out first,
/// with a better message that names the service.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

type HttpSaga = Saga<Caller, Data>;

impl Definition {
    /// Builds the saga. When you call the saga's `work`, pass a [`Caller`] that was created from
    /// the same definition. A stopping worker waits for each call in flight, for up to the step's
    /// `within`.
    pub fn saga(&self) -> Saga<Caller, Data> {
        let mut saga = match self.format {
            Format::One => Saga::define(self.name(), self.version()),
            Format::Two => Saga::with_results(self.name(), self.version()),
        };
        saga = self.room.into_iter().fold(saga, Saga::room);
        saga = self.keep.into_iter().fold(saga, Saga::keep);
        saga = self.keep_for.into_iter().fold(saga, Saga::keep_for);
        saga = self.keep_bytes.into_iter().fold(saga, Saga::keep_bytes);
        for step in &self.steps {
            saga = match &step.action {
                Action::Pause(time) => saga.wait(&step.name, *time),
                Action::Signal(timeout) => saga.wait_for_signal(&step.name, *timeout),
                Action::Call { run, undo, deadline } => {
                    let saga = add(saga, &step.name, run.clone(), undo.clone()).within(run.within + TIMEOUT_MARGIN);
                    deadline.iter().copied().fold(saga, Saga::deadline)
                }
            };
        }
        saga.grace(self.calls().map(|call| call.within).max().unwrap_or_default() + TIMEOUT_MARGIN)
    }
}

fn add(saga: HttpSaga, name: &str, call: Arc<Call>, undo: Option<Arc<Call>>) -> HttpSaga {
    let run = move |caller: Arc<Caller>, step: Step, data: Data| {
        let call = call.clone();
        async move {
            let answer = caller.attempt(&call, &step, &data).await?;
            Ok(answer.unwrap_or(if call.format == Format::One { data } else { Data::default() }))
        }
    };
    let Some(call) = undo else { return saga.step_without_undo(name, run) };
    let needs_result = call.needs_result_of(name);
    let saga = saga.step(name, run, move |caller: Arc<Caller>, step: Step, data: Data| {
        let call = call.clone();
        async move { caller.attempt(&call, &step, &data).await.map(drop) }
    });
    if needs_result { saga.undo_needs_result() } else { saga }
}
