//! Ends the steps that wait for a signal.

use ringfence_client::{Compare, DeleteOptions, Op, Txn};

use super::{requests::consuming, run::Driver};
use crate::{
    error::Result,
    saga::{
        input,
        record::{Event, Record},
    },
};

impl Driver<'_> {
    /// Continues a run whose signal has come, or whose waiting time has passed.
    pub(super) async fn end_wait(&mut self, record: Record) -> Result<()> {
        let (name, settings) = (record.step().to_owned(), &self.engine.settings);
        let (key, cached) = (self.keys.signal(&self.id, &name), self.tray.signal(&self.id, &name));
        let is_defined = record.index_in(settings).is_ok() && settings.signals().any(|signal| *signal == name);
        // Read the signal from the cluster, because the watch may lag.
        let (event, txn) = match self.engine.client.kv().get(&key).await? {
            _ if !is_defined => (Event::Due, Txn::new()),
            Some(signal) => (Event::Signal(input::parse(&signal.value)), consuming(Txn::new(), &signal)),
            None => (Event::Due, Txn::new().when(Compare::absent(key))),
        };
        if let Event::Signal(Err(why)) = &event {
            tracing::warn!(saga = self.keys.name, id = self.id, step = name, why, "a signal is dropped");
        }
        if self.advance(self.after(record, event), txn).await?
            && let Some(cached) = cached.filter(|_| is_defined)
        {
            self.tray.settle_signal(&self.id, &name, &cached);
        }
        Ok(())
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
