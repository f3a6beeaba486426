//! A model of the services that a saga calls. These services remember idempotency keys, and outlive
//! every worker.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use madsim::runtime::{Handle, NodeHandle};
use ringfence_patterns::StepError;
use ringfence_probes::hit;

use super::process::Process;
use crate::history::patterns::{Note, STEPS, StepCall};

pub(super) const REPEATED: &str = "service recognized a repeated key";
pub(super) const AFTER_UNDO: &str = "step arrived after its undo";
pub(super) const REFUSED_AFTER_EFFECT: &str = "step was refused after its effect";

const LATE_MS_MAX: u64 = 30_000;

#[derive(Clone)]
pub(super) struct Services {
    machine: NodeHandle,
    ledger: Arc<Mutex<Ledger>>,
}

#[derive(Default)]
struct Ledger {
    /// For each idempotency key, whether the first call with that key was accepted.
    answers: BTreeMap<String, bool>,
    /// The idempotency keys of the steps for which an undo call has arrived.
    undone: BTreeSet<String>,
}

impl Services {
    pub fn start() -> Self {
        Self { machine: Handle::current().create_node().name("services").build(), ledger: Arc::default() }
    }

    /// Sends a call, which arrives even if the caller is gone by then. Its answer may be lost.
    pub async fn call(&self, process: &Process, call: StepCall, effect_key: String) -> Result<(), StepError> {
        let (ledger, caller) = (self.ledger.clone(), process.clone());
        let answer = self.machine.spawn(async move {
            caller.pause(if caller.mishap(10) { LATE_MS_MAX } else { 200 }).await;
            ledger.lock().unwrap_or_else(PoisonError::into_inner).accepts(&caller, call, effect_key)
        });
        match answer.await.ok().filter(|_| !process.mishap(6)) {
            Some(true) => Ok(()),
            Some(false) => Err(StepError::refused("the service refuses")),
            None => Err(StepError::unanswered("the answer was lost")),
        }
    }
}

impl Ledger {
    fn accepts(&mut self, caller: &Process, call: StepCall, effect_key: String) -> bool {
        if self.undone.contains(&call.key) {
            hit(AFTER_UNDO);
            return false;
        }
        if let Some(&accepted) = self.answers.get(&call.key) {
            hit(REPEATED);
            // Sometimes refuse a retry of an accepted call, like a service that validates a request
            // before it looks up the idempotency key. The last step is exempt, because it has no
            // undo.
            if accepted && !call.is_undo && call.step + 1 < STEPS && caller.mishap(3) {
                hit(REFUSED_AFTER_EFFECT);
                return false;
            }
            return accepted;
        }
        let accepted = call.is_undo || caller.draw(8) > 0;
        self.answers.insert(call.key.clone(), accepted);
        let has_effect = self.answers.get(&effect_key) == Some(&true);
        if call.is_undo {
            self.undone.insert(effect_key);
        }
        if has_effect {
            caller.note(Note::Effect(call));
        }
        accepted
    }
}
