//! Takes one run from record to record.
//!
//! The driver acts only on a record that it knows to be stored. When it isn't sure of a write, it
//! reads the record again and continues from there.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use ringfence_client::{Compare, KeyValue, Op, OpResult, Revision, Txn, TxnResult};
use tokio::{
    sync::{Notify, SemaphorePermit},
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::Instrument as _;

use super::{
    inbox::{Kind, Tray},
    input::{self, Data},
    keys::{Keys, found},
    record::{Ask, Record, RunState, Stuck},
    step::Step,
    trace, unowned,
    worker::{Engine, LOOK_AGAIN},
};
use crate::{
    error::{Error, Result},
    names::check_id,
    shards::Share,
    task::{backoff, catch_panic},
};

/// How long a running step may delay the move of its share, whose other runs wait meanwhile.
const LEAVE_GRACE: Duration = Duration::from_secs(5);

pub(super) struct Driver<'a> {
    engine: &'a Engine,
    keys: &'a Keys,
    tray: &'a Tray,
    share: &'a Share,
    id: String,
    /// Rings when a request for this id arrives.
    bell: Arc<Notify>,
    /// The stored record, if it is readable and of this worker's version.
    record: Option<Record>,
    /// The revision of the stored record; 0 if there is none.
    revision: Revision,
    /// The record must be read again before anything else.
    is_unsure: bool,
    /// The record is still that of an earlier owner.
    is_inherited: bool,
    /// The end of the pause after a failed attempt.
    paused_until: Option<Instant>,
    /// Kept from step to step, so that begun runs end before new ones take up room in the state.
    slot: Option<SemaphorePermit<'a>>,
    /// Kept during the pause after a failure, which bounds the calls to a full cluster.
    admission: Option<SemaphorePermit<'a>>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(engine: &'a Engine, share: &'a Share, id: String, bell: Arc<Notify>) -> Self {
        Self {
            engine,
            keys: &engine.settings.keys,
            tray: engine.inbox.tray(share.number()),
            share,
            id,
            bell,
            record: None,
            revision: 0,
            is_unsure: false,
            is_inherited: false,
            paused_until: None,
            slot: None,
            admission: None,
        }
    }

    /// Works until nothing is left to do for the id, or the share leaves. Returns the id.
    pub(super) async fn drive(mut self, stored: Option<KeyValue>) -> String {
        self.adopt(stored.as_ref());
        self.is_inherited = self.record.is_some();
        drop(stored);
        let mut has_failed = false;
        while !self.share.is_leaving() {
            if !self.is_unsure && self.record.is_none() && !self.tray.has(&self.id) {
                // A write that seemed to fail may have arrived late, and taken the run after all.
                self.is_unsure = std::mem::take(&mut has_failed);
                if !self.is_unsure {
                    break;
                }
            }
            if let Err(error) = self.turn().await {
                self.engine.report(error);
                (self.is_unsure, has_failed, self.slot) = (true, true, None);
                let _ = timeout(LOOK_AGAIN / 2, self.share.leaving()).await;
            }
            self.admission = None;
        }
        self.id
    }

    /// Does the next thing. The large futures are boxed, because many drivers may be waiting.
    async fn turn(&mut self) -> Result<()> {
        if self.is_unsure {
            return self.reload().boxed().await.map(drop);
        }
        if let Some(request) = self.tray.get(Kind::New, &self.id) {
            if self.record.is_none() && !self.engine.is_newest() {
                self.rest(Some(Instant::now() + LOOK_AGAIN)).await;
            } else if self.record.is_some() || self.admit().await {
                self.take(request).boxed().await?;
            }
            return Ok(());
        }
        if let Some(request) = self.tray.get(Kind::Ask, &self.id) {
            return self.answer(request).boxed().await;
        }
        let Some(record) = self.record.clone() else { return Ok(()) };
        if self.is_inherited {
            return self.inherit(record).boxed().await;
        }
        if record.is_parked() {
            self.rest(None).await;
        } else if self.paused_until.is_some_and(|end| end > Instant::now()) {
            self.rest(self.paused_until).await;
        } else if record.is_suspect() || self.take_slot().await {
            self.execute(record).boxed().await?;
        }
        Ok(())
    }

    /// Waits for a new run's turn. Returns false if something else needs attention first.
    async fn admit(&mut self) -> bool {
        self.slot = None;
        self.admission = self.unless_interrupted(self.engine.admissions.acquire()).await.and_then(Result::ok);
        self.admission.is_some() && self.take_slot().await
    }

    /// Returns false if something else needs attention first.
    async fn take_slot(&mut self) -> bool {
        if self.slot.is_none() {
            self.slot = self.unless_interrupted(self.engine.slots.acquire()).await.and_then(Result::ok);
        }
        self.slot.is_some()
    }

    async fn rest(&mut self, until: Option<Instant>) {
        self.slot = None;
        match until {
            Some(until) => self.unless_interrupted(sleep_until(until)).await,
            None => self.unless_interrupted(std::future::pending()).await,
        };
    }

    async fn unless_interrupted<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.share.leaving() => None,
            done = wait => Some(done),
            () = self.bell.notified() => None,
        }
    }

    fn guarded(&self) -> Txn {
        Txn::new().when_holds(self.share.lock(), self.share.token())
    }

    fn adopt(&mut self, stored: Option<&KeyValue>) {
        self.revision = stored.map_or(0, |kv| kv.mod_revision);
        let stored = stored.filter(|kv| kv.key == self.keys.run(&self.id));
        let record = stored.and_then(|kv| Record::decode(kv).ok());
        self.record = record.filter(|record| record.version == self.engine.settings.version);
    }

    /// Reads the record, and drops requests that are no longer stored.
    async fn reload(&mut self) -> Result<Option<KeyValue>> {
        let known = [Kind::New, Kind::Ask].map(|kind| (kind, self.tray.get(kind, &self.id)));
        let keys = [Keys::run, Keys::waiting, Keys::ask].map(|key| Op::get(key(self.keys, &self.id)));
        let answer = self.engine.client.kv().txn(keys.into_iter().fold(self.guarded(), Txn::then)).await?;
        if !answer.succeeded {
            let message = format!("{} has another owner", self.share.lock());
            return Err(ringfence_client::Error::NotHeld { token: self.share.token(), message }.into());
        }
        let [run, new, ask] = found(answer);
        for ((kind, known), stored) in known.into_iter().zip([new, ask]) {
            if let Some(known) = known.filter(|known| stored.is_none_or(|kv| kv.mod_revision != known.mod_revision)) {
                self.tray.settle(kind, &self.id, &known);
            }
        }
        self.adopt(run.as_ref());
        self.is_unsure = false;
        Ok(run)
    }

    /// Sends a write until it is answered. Its comparisons make a second copy fail, so a step's
    /// result survives a short outage, and a copy that arrives late does nothing.
    async fn write(&mut self, txn: Txn, record: &Record) -> Result<TxnResult> {
        let kv = self.share.session().kv();
        loop {
            let traceparent = trace::traceparent(&record.trace, &self.id);
            match trace::scope(traceparent, kv.txn(txn.clone())).await {
                Ok(answer) => {
                    self.is_unsure = !answer.succeeded;
                    return Ok(answer);
                }
                Err(error) if error.kind() == "STATE_FULL" => return Err(error.into()),
                Err(error) => match Error::from(error) {
                    error if error.is_transient() => self.engine.report(error),
                    error => return Err(error),
                },
            }
            sleep(LOOK_AGAIN / 10).await;
        }
    }

    /// Stores the next record together with the rest of `txn`. Returns whether it was stored.
    async fn save(&mut self, record: Record, txn: Txn) -> Result<bool> {
        let txn = record.store(self.fenced(txn), self.keys, &self.id);
        let answer = self.write(txn, &record).await?;
        if answer.succeeded {
            self.stored(record, answer.revision);
        }
        Ok(answer.succeeded)
    }

    fn fenced(&self, txn: Txn) -> Txn {
        #[cfg(madsim)]
        if ringfence_probes::on(ringfence_probes::Bug::RunWithoutGuard) {
            return txn;
        }
        let unchanged = Compare::mod_revision(self.keys.run(&self.id)).equals(self.revision);
        txn.when_holds(self.share.lock(), self.share.token()).when(unchanged)
    }

    fn stored(&mut self, record: Record, revision: Revision) {
        if record.stuck.is_some() && record.stuck != self.record.as_ref().and_then(|before| before.stuck) {
            let (saga, step) = (&self.keys.name, record.step());
            tracing::warn!(saga, id = self.id, step, why = record.error, "a run is stuck");
        }
        self.record = Some(record).filter(|record| !record.state.has_ended());
        (self.revision, self.is_inherited) = (revision, false);
    }

    /// Turns `new/ID` into a record, or only deletes it if the id is known.
    async fn take(&mut self, request: KeyValue) -> Result<()> {
        let (keys, id, settings) = (self.keys, &self.id, &self.engine.settings);
        let mut record = Record {
            version: settings.version,
            steps: settings.step_names().cloned().collect(),
            state: RunState::Running,
            started_ms: request.modified_wall_ms,
            ..Record::default()
        };
        let mut create = Txn::new().when(Compare::absent(keys.run(id))).when(Compare::absent(keys.done(id)));
        match self.read_input(&request.value) {
            Ok(data) => record.data = data,
            Err(why) => {
                record.park(Stuck::Input, &why);
                create = create.then(Op::put(keys.input(id), &request.value));
            }
        }
        record.trace = trace::id_of(&request, input::traceparent_in(&record.data));
        record.reserve(settings.room);
        #[cfg(madsim)]
        if ringfence_probes::on(ringfence_probes::Bug::EffectBeforeRecord) && !record.is_parked() {
            self.attempt(0, &mut record).await;
        }
        let txn = consuming(self.guarded(), &request).then(Op::txn(record.store(create, keys, id)));
        let answer = self.write(txn, &record).await?;
        if let Some(OpResult::Txn(created)) = answer.results.last() {
            self.tray.settle(Kind::New, &self.id, &request);
            if created.succeeded {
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

    /// Counts the takeover before any step, because that step may kill this process, too.
    async fn inherit(&mut self, mut record: Record) -> Result<()> {
        if record.stuck == Some(Stuck::Changed) && self.index_of(&record).is_ok() {
            record.clear_trouble();
        }
        if record.is_parked() {
            self.is_inherited = false;
            return Ok(());
        }
        record.resume();
        self.save(record, Txn::new()).await?;
        self.is_inherited = false;
        Ok(())
    }

    /// Handles `ask/ID`.
    async fn answer(&mut self, request: KeyValue) -> Result<()> {
        let stored = self.reload().await?.filter(|kv| Record::decode(kv).is_ok());
        let (mut txn, saga) = (consuming(Txn::new(), &request), &self.keys.name);
        match (Ask::decode(&request), self.record.clone(), stored) {
            (Ok(ask), Some(mut record), _) => {
                let (stuck, step) = (record.stuck, record.step().to_owned());
                let applies = record.obey(&ask);
                tracing::info!(saga, id = self.id, step, ?ask, applies, "an operator's request");
                if applies && record.state == RunState::Running && matches!(stuck, Some(Stuck::Input | Stuck::Room)) {
                    txn = self.mend(&mut record, txn).await?;
                }
                self.paused_until = None;
                if !self.save(record, txn).await? {
                    return Ok(());
                }
            }
            (Ok(_), None, Some(stored)) => {
                // The run's own version answers, unless it has no worker.
                if !(self.engine.is_newest() && unowned::hand_over(self.engine, self.share, &self.id, &stored).await?) {
                    self.rest(Some(Instant::now() + LOOK_AGAIN)).await;
                }
                self.is_unsure = true;
                return Ok(());
            }
            (Ok(_), None, None) if self.engine.client.kv().get(self.keys.waiting(&self.id)).await?.is_some() => {
                self.rest(Some(Instant::now() + LOOK_AGAIN)).await;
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

    /// Reads an input that was corrected, and sizes the record by the present `room`.
    async fn mend(&self, record: &mut Record, mut txn: Txn) -> Result<Txn> {
        if record.stuck == Some(Stuck::Input) {
            let key = self.keys.input(&self.id);
            let input = self.engine.client.kv().get(&key).await?;
            match input.ok_or_else(|| format!("{key} is missing")).and_then(|kv| self.read_input(&kv.value)) {
                Ok(data) => {
                    (record.data, record.steps) = (data, self.engine.settings.step_names().cloned().collect());
                    record.clear_trouble();
                    txn = txn.then(Op::delete(key));
                }
                Err(why) => record.park(Stuck::Input, &why),
            }
        }
        record.reserve(self.engine.settings.room);
        Ok(txn)
    }

    /// Finds the record's step in this worker's definition.
    fn index_of(&self, record: &Record) -> Result<usize, String> {
        let settings = &self.engine.settings;
        if !record.by_name && !settings.step_names().eq(&record.steps) {
            let now = settings.step_names().cloned().collect::<Vec<_>>().join(", ");
            let began = record.steps.join(", ");
            return Err(format!("the steps changed without a new version: the run has {began}; the worker has {now}"));
        }
        let index = settings.step_names().position(|name| name == record.step());
        index.ok_or_else(|| format!("the steps changed: the worker has no step {:?}", record.step()))
    }

    /// Makes one attempt, and stores its result.
    async fn execute(&mut self, mut record: Record) -> Result<()> {
        let index = match self.index_of(&record) {
            Ok(index) => index,
            Err(why) => {
                record.park(Stuck::Changed, &why);
                return self.save(record, Txn::new()).await.map(drop);
            }
        };
        if record.is_suspect() {
            // The suspect whose turn it is may need this slot.
            self.slot = None;
        }
        let Some(_pass) = self.unless_interrupted(self.engine.gate.enter(record.is_suspect())).await else {
            return Ok(());
        };
        if record.is_suspect()
            && !(self.take_slot().await && self.save(Record { marked: true, ..record.clone() }, Txn::new()).await?)
        {
            return Ok(());
        }
        record.marked = false;
        tokio::select! {
            biased;
            () = self.attempt(index, &mut record) => {}
            () = self.overruled() => {}
        }
        let pause = backoff(record.failures, self.engine.settings.pause_max, self.share.session().id() ^ self.revision);
        self.paused_until = (record.failures > 0).then(|| Instant::now() + pause);
        self.save(record, Txn::new()).await.map(drop)
    }

    /// Waits until a running attempt must be dropped: for an operator, or for the share's move.
    async fn overruled(&self) {
        while self.tray.get(Kind::Ask, &self.id).is_none() {
            tokio::select! {
                biased;
                () = self.share.leaving() => return sleep(LEAVE_GRACE).await,
                () = self.bell.notified() => {}
            }
        }
    }

    /// Calls the application, and applies its answer to the record. Cancel safe.
    async fn attempt(&self, index: usize, record: &mut Record) {
        let (saga, within) = (&self.keys.name, self.engine.settings.steps[index].within);
        let step = Step::new(saga, &self.id, record, self.share.token());
        let (traceparent, undo) = (step.traceparent().to_owned(), step.is_undo());
        let span = tracing::info_span!("step", saga, id = self.id, step = step.name(), undo, trace = record.trace);
        let call = async { serde_json::Result::Ok(self.engine.steps.call(index, step, &record.data)?.await) };
        let ended = match timeout(within, catch_panic(trace::scope(traceparent, call).instrument(span))).await {
            Ok(ended) => ended.map_err(|panic| format!("the step panicked: {panic}")),
            Err(_) => Err(format!("the step did not end within {within:?}")),
        };
        record.acquit();
        match ended {
            Ok(Ok(Ok(Some(data)))) => record.succeed(data),
            Ok(Ok(Ok(None))) => record.advance(),
            Ok(Ok(Err(error))) if error.is_refused() && !undo => record.refuse(&error.to_string()),
            Ok(Ok(Err(error))) => record.fail(&error.to_string()),
            Ok(Err(why)) => record.park(Stuck::Changed, &format!("the data no longer fits the saga's type: {why}")),
            Err(why) => record.fail(&why),
        }
    }
}

/// Deletes a request, provided that it is still the one that was read.
fn consuming(txn: Txn, request: &KeyValue) -> Txn {
    txn.when(Compare::mod_revision(&request.key).equals(request.mod_revision)).then(Op::delete(&request.key))
}
