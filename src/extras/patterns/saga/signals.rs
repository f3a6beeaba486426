//! Stores a signal for a run. The HTTP API has the same rules, in its `signals.rs`.

use ringfence_client::{Compare, Op, Txn};
use serde::Serialize;

use super::{
    input,
    record::{Record, RunState},
    runs::{Place, Runs, conflict},
};
use crate::{
    error::{Error, Result},
    names::check_id,
};

impl Runs {
    /// Sends a signal to the step with this name. The data becomes the step's result. If the run
    /// hasn't reached that step yet, the signal is stored until the run gets there.
    ///
    /// Returns false if the run has already received this signal. Only the first signal counts.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the run or the signal is unknown; [`Error::Conflict`] if the run has
    /// ended, has passed the step or is being undone; [`Error::Invalid`] for data over 64 KiB;
    /// [`Error::Client`].
    pub async fn signal<D: Serialize>(&self, id: &str, name: &str, data: &D) -> Result<bool> {
        check_id("signal", name)?;
        let data = serde_json::to_string(data).map_err(|why| Error::invalid(format!("the data is not JSON: {why}")))?;
        input::check_size(&data).map_err(Error::invalid)?;
        let key = self.keys.signal(id, name);
        let store = Txn::new().when(Compare::absent(&key)).then(Op::put(&key, data));
        loop {
            let stored = match self.find(id).await? {
                Place::Ended(_) => return Err(conflict(id, "has ended")),
                Place::Waiting(request) => request,
                Place::Open(stored) => {
                    check(&Record::decode(&stored).map_err(|why| Error::unreadable(&stored.key, why))?, id, name)?;
                    stored
                }
            };
            let unchanged = Txn::new().when(Compare::mod_revision(&stored.key).equals(stored.mod_revision));
            let answer = self.client.kv().txn(unchanged.then(Op::txn(store.clone()))).await?;
            if let Some(ringfence_client::OpResult::Txn(signal)) = answer.results.first() {
                return Ok(signal.succeeded);
            }
        }
    }
}

fn check(record: &Record, id: &str, name: &str) -> Result<()> {
    if !record.signals.iter().any(|signal| signal == name) {
        let known = if record.signals.is_empty() { "none".to_owned() } else { record.signals.join(", ") };
        return Err(Error::NotFound { message: format!("the run {id:?} has no signal {name:?}; it has: {known}") });
    }
    if record.state == RunState::Undoing {
        return Err(conflict(id, "is being undone"));
    }
    if record.steps[..record.at].iter().any(|step| step == name) {
        return Err(conflict(id, &format!("has passed the step {name:?}")));
    }
    Ok(())
}
