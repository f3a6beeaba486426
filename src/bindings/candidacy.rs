//! The engine's part of a campaign's status: the state of the present term, and the error that
//! keeps the candidate out of the queue.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use ringfence_client::Joining;

use crate::{arguments::Arguments, failure::Result, hold::Hold, value::Value};

#[derive(Default)]
pub struct Candidacy {
    pub joining: Joining,
    /// Weak, because dropping a hold releases it.
    pub term: Mutex<Weak<Hold>>,
}

pub fn open() -> Value {
    Value::handle(Arc::<Candidacy>::default())
}

/// Returns the state of a campaign that hasn't ended.
pub fn state(mut arguments: Arguments) -> Result<Value> {
    let term = arguments.target()?.require::<Candidacy>()?.term.lock().upgrade();
    Ok(term.map_or("waiting", |term| term.campaign_state()).to_owned().into())
}

/// Fails with the error that keeps the candidate out of the queue, if there is one.
pub fn obstacle(mut arguments: Arguments) -> Result<Value> {
    let obstacle = arguments.target()?.require::<Candidacy>()?.joining.obstacle();
    obstacle.map_or(Ok(Value::Null), |error| Err(error.into()))
}
