//! Handles the two kinds of request for a run: the start request in `new/ID`, and an operator's
//! request in `ask/ID`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ringfence_client::{Compare, KeyValue, Op, OpResult, Txn};
use tokio::time::Instant;

use super::run::Driver;
use crate::{
    error::Result,
    names::check_id,
    saga::{
        engine::RETRY_PAUSE,
        inbox::Kind,
        input::{self, Data},
        record::{Ask, Record, RunState, Stuck},
        report::Report,
        settings::Settings,
        trace, unowned,
        wait::now_ms,
    },
};

impl Driver<'_> {
    /// Turns the start request `new/ID` into a record. If a run with this id already exists, the
    /// request is only deleted.
    pub(super) async fn take(&mut self, request: KeyValue) -> Result<()> {
        let (keys, id, settings) = (self.keys, &self.id, &self.engine.settings);
        let mut record = Record { state: RunState::Running, started_ms: request.modified_wall_ms, ..Record::default() };
        let mut create = Txn::new().when(Compare::absent(keys.run(id))).when(Compare::absent(keys.done(id)));
        match self.read_input(&request.value) {
            Ok(data) => begin(&mut record, settings, data),
            Err(why) => {
                begin(&mut record, settings, Data::default());
                record.park(Stuck::Input, &why);
                create = create.then(Op::put(keys.input(id), &request.value));
            }
        }
        record.trace = trace::id_of(&request, input::traceparent_in(record.input()));
        record.reserve(settings.room);
        self.prepare_wait(&mut record);
        #[cfg(madsim)]
        ringfence_probes::plant!(EffectBeforeRecord if !record.is_parked() => self.attempt(0, &mut record).await);
        let txn = consuming(self.guarded(), &request).then(Op::txn(record.store(create, keys, id)));
        let answer = self.write(txn, &record).await?;
        if let Some(OpResult::Txn(created)) = answer.results.last() {
            self.tray.settle(Kind::New, &self.id, &request);
            if created.succeeded {
                self.engine.observe(Report::Started);
                self.stored(record, answer.revision);
            }
        }
        Ok(())
    }

    fn read_input(&self, bytes: &[u8]) -> Result<Data, String> {
        check_id("id", &self.id).map_err(|why| why.to_string())?;
        let data = input::parse(bytes)?;
        match catch_unwind(AssertUnwindSafe(|| (self.engine.settings.check_data)(&data))) {
            Ok(Ok(())) => Ok(data),
            Ok(Err(why)) => Err(format!("the input doesn't fit the saga's data: {why}")),
            Err(_) => Err("the decoder of the saga's data panicked".to_owned()),
        }
    }

    /// Handles the operator's request in `ask/ID`.
    pub(super) async fn answer(&mut self, request: KeyValue) -> Result<()> {
        let stored = self.reload().await?.filter(|kv| Record::decode(kv).is_ok());
        let (mut txn, saga) = (consuming(Txn::new(), &request), &self.keys.name);
        match (Ask::decode(&request), self.record.clone(), stored) {
            (Ok(ask), Some(mut record), _) => {
                let (stuck, step) = (record.stuck, record.step().to_owned());
                let (applies, action, reason) = (record.apply_request(&ask), ask.action, &ask.reason);
                tracing::info!(saga, id = self.id, step, ?action, reason, applies, "an operator's request");
                if applies && record.state == RunState::Running && matches!(stuck, Some(Stuck::Input | Stuck::Room)) {
                    txn = self.prepare_retry(&mut record, txn).await?;
                }
                self.paused_until = None;
                if !self.save(record, txn).await? {
                    return Ok(());
                }
            }
            (Ok(_), None, Some(stored)) => {
                // The run belongs to another version, whose workers handle the request. If that
                // version has no live workers, the newest version adopts the run.
                if !(self.engine.is_newest() && unowned::hand_over(self.engine, self.share, &self.id, &stored).await?) {
                    self.rest(Some(Instant::now() + RETRY_PAUSE)).await;
                }
                self.is_unsure = true;
                return Ok(());
            }
            (Ok(_), None, None) if self.engine.client.kv().get(self.keys.waiting(&self.id)).await?.is_some() => {
                self.rest(Some(Instant::now() + RETRY_PAUSE)).await;
                return Ok(());
            }
            (ask, ..) => {
                let why = ask.err().unwrap_or_else(|| "the run is not open".to_owned());
                tracing::warn!(saga, id = self.id, why, "an operator's request is dropped");
                if !self.share.session().kv().txn(self.fenced(txn)).await?.succeeded {
                    return Ok(());
                }
            }
        }
        self.tray.settle(Kind::Ask, &self.id, &request);
        Ok(())
    }

    /// Prepares a stuck run for a retry: rereads its input, which an operator may have corrected,
    /// and resizes the record for the current `room` setting.
    async fn prepare_retry(&self, record: &mut Record, mut txn: Txn) -> Result<Txn> {
        if record.stuck == Some(Stuck::Input) {
            let key = self.keys.input(&self.id);
            let input = self.engine.client.kv().get(&key).await?;
            match input.ok_or_else(|| format!("{key} is missing")).and_then(|kv| self.read_input(&kv.value)) {
                Ok(data) => {
                    begin(record, &self.engine.settings, data);
                    record.clear_trouble();
                    txn = txn.then(Op::delete(key));
                }
                Err(why) => record.park(Stuck::Input, &why),
            }
        }
        record.reserve(self.engine.settings.room);
        Ok(txn)
    }
}

/// Initializes a run that hasn't begun its first step, with its input and this worker's definition.
fn begin(record: &mut Record, settings: &Settings, input: Data) {
    record.version = settings.version;
    record.steps = settings.step_names().cloned().collect();
    record.signals = settings.signals().cloned().collect();
    (record.data, record.has_results) = (input, false);
    record.convert(settings.has_results);
    record.step_ms = settings.has_results.then(now_ms);
}

/// Extends a transaction to delete a request, on the condition that the request hasn't changed
/// since it was read.
pub(super) fn consuming(txn: Txn, request: &KeyValue) -> Txn {
    txn.when(Compare::mod_revision(&request.key).equals(request.mod_revision)).then(Op::delete(&request.key))
}
