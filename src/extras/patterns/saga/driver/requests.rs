//! Handles the two kinds of request for a run: the start request in `new/ID`, and an operator's
//! request in `ask/ID`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ringfence_client::{Compare, Error as ClientError, GetOptions, KeyValue, Op, OpResult, Txn};
use tokio::time::Instant;

use super::run::Driver;
use crate::{
    error::Result,
    names::check_id,
    saga::{
        engine::RETRY_PAUSE,
        inbox::Kind,
        input::{self, Data},
        record::{Ask, Event, Record, RunState, Stuck},
        report::Report,
        trace, unowned,
    },
};

/// How many overwritten requests a worker searches for a cancellation. Each costs a read.
const OVERWRITTEN_MAX: usize = 100;

impl Driver<'_> {
    /// Turns the start request `new/ID` into a record. If a run with this id already exists, the
    /// request is only deleted.
    pub(super) async fn take(&mut self, request: KeyValue) -> Result<()> {
        let (keys, id, input) = (self.keys, &self.id, self.read_input(&request.value));
        let mut create = Txn::new().when(Compare::absent(keys.run(id))).when(Compare::absent(keys.done(id)));
        if input.is_err() {
            create = create.then(Op::put(keys.input(id), &request.value));
        }
        let trace = trace::id_of(&request, input.as_deref().ok().and_then(input::traceparent_in));
        let record = Record { trace, started_ms: request.modified_wall_ms, ..Record::default() };
        let record = self.up_to_call(self.after(record, Event::Input(input)));
        #[cfg(madsim)]
        ringfence_probes::plant!(EffectBeforeRecord if record.calling => self.call_unrecorded(&record).await);
        let txn = consuming(self.guarded(), &request).then(Op::txn(record.store(create, keys, id)));
        let answer = self.write(txn, &record).await?;
        if let Some(OpResult::Txn(created)) = answer.results.last() {
            self.tray.settle(Kind::New, &self.id, &request);
            if created.succeeded {
                self.engine.observe(Report::Started);
                self.unsent = record.calling.then_some(answer.revision);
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
        let (txn, saga) = (consuming(Txn::new(), &request), &self.keys.name);
        match (self.ask_in(&request).await?, self.record.clone(), stored) {
            (_, Some(record), _) if record.lent != self.borrowed() => return Ok(()),
            (Ok(ask), Some(record), _) if ask.applies_to(&record) => {
                if !self.obey(&ask, record, txn).await? {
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
                let why = ask.err().unwrap_or_else(|| "the run has moved on, or is not open".to_owned());
                tracing::warn!(saga, id = self.id, why, "an operator's request is dropped");
                if !self.share.session().kv().txn(self.fenced(txn)).await?.succeeded {
                    return Ok(());
                }
            }
        }
        self.tray.settle(Kind::Ask, &self.id, &request);
        Ok(())
    }

    /// Decodes a request. If another program has written it over a cancellation, returns that
    /// cancellation instead.
    async fn ask_in(&self, request: &KeyValue) -> Result<Result<Ask, String>> {
        let mut stored = Some(request.clone());
        for _ in 0..OVERWRITTEN_MAX {
            let (Some(kv), Some(record)) = (stored, &self.record) else { break };
            match Ask::decode(&kv) {
                Ok(ask) if ask.cancels(record) => return Ok(Ok(ask)),
                _ if kv.version <= 1 => break,
                _ => {}
            }
            let before = GetOptions::key(&kv.key).at_revision(kv.mod_revision - 1);
            stored = match self.engine.client.kv().get_with(before).await {
                Err(ClientError::Compacted { .. }) => None,
                read => read?.kvs.pop(),
            };
        }
        Ok(Ask::decode(request))
    }

    /// Applies a request, and returns whether the new record was stored.
    async fn obey(&mut self, ask: &Ask, mut record: Record, mut txn: Txn) -> Result<bool> {
        let (saga, Ask { action, reason, .. }) = (&self.keys.name, ask);
        tracing::info!(saga, id = self.id, step = record.step(), ?action, reason, "an operator's request");
        if self.is_unsent() {
            record = self.after(record, Event::Unsent);
        }
        record = self.after(record, Event::Request(ask));
        if record.state == RunState::Running && record.stuck == Some(Stuck::Input) {
            // The operator may have corrected the input.
            let key = self.keys.input(&self.id);
            let stored = self.engine.client.kv().get(&key).await?;
            let input = stored.ok_or_else(|| format!("{key} is missing")).and_then(|kv| self.read_input(&kv.value));
            if input.is_ok() {
                txn = txn.then(Op::delete(key));
            }
            record = self.after(record, Event::Input(input));
        }
        self.save(record, txn).await
    }
}

/// Extends a transaction to delete a request, on the condition that the request hasn't changed
/// since it was read.
pub(super) fn consuming(txn: Txn, request: &KeyValue) -> Txn {
    txn.when(Compare::mod_revision(&request.key).equals(request.mod_revision)).then(Op::delete(&request.key))
}
