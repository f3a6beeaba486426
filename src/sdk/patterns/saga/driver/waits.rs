//! Begins and ends the steps that wait for a time or a signal.

use ringfence_client::{Compare, DeleteOptions, KeyValue, Op, Txn};

use super::{requests::consuming, run::Driver};
use crate::{
    error::Result,
    saga::{
        input::{self, Data},
        record::{Record, RunState},
        settings::{OnTimeout, StepKind},
        wait::{Wait, WaitKind, later, now_ms},
    },
};

impl Driver<'_> {
    /// If the run has reached a step that waits, adds the wait to the record. One write then both
    /// ends the previous step and starts the wait.
    pub(super) fn prepare_wait(&self, record: &mut Record) {
        let settings = &self.engine.settings;
        if !record.has_results || record.state != RunState::Running || record.is_parked() {
            return;
        }
        let Ok(index) = self.index_of(record) else { return };
        record.signals = settings.signals().filter(|name| record.steps.contains(name)).cloned().collect();
        let began_ms = *record.step_ms.get_or_insert_with(now_ms);
        let (kind, time) = match settings.steps[index].kind {
            StepKind::Pause(time) => (WaitKind::Time, Some(time)),
            StepKind::Signal(timeout) => (WaitKind::Signal, timeout.map(|(time, _)| time)),
            // Clear a leftover wait. In an earlier definition of the saga, the step with this name
            // may have been a waiting step.
            StepKind::Call | StepKind::Last => return record.wait = record.wait.filter(|wait| !wait.kind.is_step()),
        };
        if record.wait.is_none_or(|wait| wait.kind != kind) {
            record.wait = Some(Wait { kind, until_ms: time.map(|time| later(began_ms, time)) });
            record.note("waits", None);
            record.clear_suspicion();
        }
    }

    /// Continues a run whose signal has come, or whose waiting time has passed.
    pub(super) async fn end_wait(&mut self, mut record: Record, step: StepKind) -> Result<()> {
        let (name, is_due) = (record.step().to_owned(), record.wait.is_some_and(|wait| wait.is_due()));
        let mut txn = Txn::new();
        let cached = self.tray.signal(&self.id, &name);
        match (step, record.wait.map(|wait| wait.kind)) {
            (StepKind::Pause(_), Some(WaitKind::Time)) if is_due => record.succeed("done", None),
            (StepKind::Signal(timeout), Some(WaitKind::Signal)) => {
                let key = self.keys.signal(&self.id, &name);
                // Read the signal from the cluster, because the watch may lag.
                if let Some(signal) = self.engine.client.kv().get(&key).await? {
                    self.receive(&mut record, &signal);
                    txn = consuming(txn, &signal);
                } else if is_due {
                    txn = txn.when(Compare::absent(key));
                    match timeout {
                        Some((_, OnTimeout::Continue)) => record.succeed("timeout", Some(Data::default())),
                        _ => record.refuse("timeout", "no signal came in time"),
                    }
                }
            }
            // The wait hasn't started or isn't over. If necessary, `save` starts the wait.
            _ => {}
        }
        if self.save(record, txn).await?
            && let Some(cached) = cached
        {
            self.tray.settle_signal(&self.id, &name, &cached);
        }
        Ok(())
    }

    fn receive(&self, record: &mut Record, signal: &KeyValue) {
        match input::parse(&signal.value) {
            Ok(data) => record.succeed("signal", Some(data)),
            Err(why) => {
                tracing::warn!(saga = self.keys.name, id = self.id, step = record.step(), why, "a signal is dropped");
                record.note("dropped", Some(&why));
            }
        }
    }

    /// Deletes the signals that a program has stored for an unknown or ended run.
    pub(super) async fn drop_stray_signals(&self) {
        let (keys, id) = (self.keys, &self.id);
        let txn = self.guarded().when(Compare::absent(keys.run(id))).when(Compare::absent(keys.waiting(id)));
        let txn = txn.then(Op::delete_with(DeleteOptions::prefix(keys.signals(id)))).then(Op::get(keys.done(id)));
        match self.share.session().kv().txn(txn).await {
            Ok(answer) => {
                use ringfence_client::OpResult::{Delete, Range};
                if let [Delete(signals), Range(ended)] = &answer.results[..]
                    && signals.deleted > 0
                {
                    let why = if ended.kvs.is_empty() { "the run is unknown" } else { "the run has ended" };
                    tracing::warn!(saga = keys.name, id, why, "a signal is dropped");
                }
            }
            Err(error) => self.engine.report(error.into()),
        }
    }
}
