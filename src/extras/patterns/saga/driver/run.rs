//! The driver's loop, and its reads and writes of the record.
//!
//! The driver acts only on a record that it knows to be stored. If a write's outcome is unknown,
//! the driver rereads the record and continues from there.

use std::sync::Arc;

use futures::FutureExt as _;
use ringfence_client::{Compare, KeyValue, LockGuard, Op, Revision, Token, Txn, TxnResult};
use tokio::{
    sync::{Notify, SemaphorePermit, watch},
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    error::{Error, Result},
    saga::{
        engine::{Engine, RETRY_PAUSE},
        inbox::{Kind, Tray},
        input,
        keys::{Keys, found},
        record::{Event, Facts, Record, Stuck},
        report::Report,
        trace, unowned,
        wait::{Wait, WaitKind, now_ms},
    },
    shards::Share,
};

/// Why the scheduler started a driver for a run's id.
pub(in crate::saga) enum Origin {
    /// The share's previous owner left this record. `was_clean` is true if that owner handed the
    /// share over, and false if that owner died.
    Inherited { stored: KeyValue, was_clean: bool },
    /// The run's wait is over, or a request or signal has come for it.
    Woken,
    /// A request has come for an id without a known run.
    Request,
}

/// The state of a run when its driver returns.
pub(in crate::saga) struct Left {
    pub(in crate::saga) id: String,
    pub(in crate::saga) wait: Option<Wait>,
    /// The name of the signal that the run waits for.
    pub(in crate::saga) signal: Option<String>,
    /// Whether the run hasn't ended, and the share's next owner may call the run's current step.
    pub(in crate::saga) is_active: bool,
}

pub(in crate::saga) struct Driver<'a> {
    pub(super) engine: &'a Engine,
    pub(super) keys: &'a Keys,
    pub(super) tray: &'a Tray,
    pub(super) share: &'a Share,
    pub(super) id: String,
    /// Notified when a request for this id arrives.
    pub(super) wakeup: Arc<Notify>,
    /// The stored record, if it is readable and belongs to this worker's version of the saga.
    pub(super) record: Option<Record>,
    /// The revision of the stored record; 0 if there is none.
    pub(super) revision: Revision,
    /// The cached record may be stale, so the driver must reread it first.
    pub(super) is_unsure: bool,
    /// The end of the pause after a failed attempt.
    pub(super) paused_until: Option<Instant>,
    /// The run's permit to execute. The driver keeps the permit between steps, so that runs in
    /// progress finish before new runs take up space in the cluster's state.
    pub(super) slot: Option<SemaphorePermit<'a>>,
    /// The permit to start a new run. The driver keeps the permit while it pauses after a failure.
    /// This limits how many runs keep trying to start while the cluster's state is full.
    admission: Option<SemaphorePermit<'a>>,
    /// `Some` until this driver has taken over a previous owner's record. The value is true if that
    /// owner handed the share over cleanly.
    inherited: Option<bool>,
    /// The revision of a record that announces a call which this driver hasn't made yet.
    pub(super) unsent: Option<Revision>,
    /// The scheduler hands the share over when all its drivers have dropped this.
    pub(super) needs_share: Option<watch::Receiver<()>>,
    /// The lock under which this driver finishes its call after the hand-over.
    pub(super) call_guard: Option<Box<LockGuard>>,
}

impl<'a> Driver<'a> {
    pub(in crate::saga) fn new(
        engine: &'a Engine,
        share: &'a Share,
        id: String,
        wakeup: Arc<Notify>,
        needs_share: watch::Receiver<()>,
    ) -> Self {
        Self {
            engine,
            keys: &engine.settings.keys,
            tray: engine.inbox.tray(share.number()),
            share,
            id,
            wakeup,
            record: None,
            revision: 0,
            is_unsure: false,
            paused_until: None,
            slot: None,
            admission: None,
            inherited: None,
            unsent: None,
            needs_share: Some(needs_share),
            call_guard: None,
        }
    }

    /// Drives the run until there is nothing left to do, the run starts to wait, or the share is
    /// handed over.
    pub(in crate::saga) async fn drive(mut self, origin: Origin) -> Left {
        match origin {
            Origin::Inherited { stored, was_clean } => {
                self.adopt(Some(&stored));
                self.inherited = Some(was_clean);
            }
            Origin::Woken => {
                self.is_unsure = true;
                // Take a slot before reading the record, to limit concurrent reads when many runs
                // wake at once. A run with an operator's request doesn't wait for a slot.
                while !self.share.is_leaving() && !self.tray.has(&self.id) && !self.take_slot().await {}
            }
            Origin::Request => {}
        }
        let mut has_failed = false;
        while !self.share.is_leaving() {
            if !self.is_unsure && !self.has_work() {
                // Reread the record once after an error: a write that seemed to fail may still have
                // been applied.
                self.is_unsure = std::mem::take(&mut has_failed);
                if !self.is_unsure {
                    break;
                }
            }
            if let Err(error) = self.turn().await {
                self.engine.report(error);
                (self.is_unsure, has_failed, self.slot) = (true, true, None);
                let _ = timeout(RETRY_PAUSE / 2, self.share.leaving()).await;
            }
            self.admission = None;
        }
        if let Some(record) = self.record.clone().filter(|_| self.is_unsent()) {
            // If this fails, the next owner assumes that the call was made, which is safe.
            let _ = self.save(self.after(record, Event::Unsent), Txn::new()).boxed().await;
        }
        if self.revision == 0 && !self.share.is_leaving() && self.tray.has_signals(&self.id) {
            self.drop_stray_signals().boxed().await;
        }
        let wait = self.record.as_ref().and_then(Record::waits);
        let is_active = self.record.as_ref().is_some_and(|record| !record.is_parked());
        Left { wait, signal: self.awaited_signal().map(str::to_owned), is_active, id: self.id }
    }

    fn has_work(&self) -> bool {
        let is_signalled = self.awaited_signal().is_some_and(|name| self.tray.signal(&self.id, name).is_some());
        let is_due = self.record.as_ref().is_some_and(|record| record.waits().is_none_or(|wait| wait.is_due()));
        is_signalled || is_due || self.tray.has(&self.id)
    }

    fn awaited_signal(&self) -> Option<&str> {
        let record = self.record.as_ref()?;
        record.waits().filter(|wait| wait.kind == WaitKind::Signal).map(|_| record.step())
    }

    /// Does the run's next piece of work. The large futures are boxed, because many drivers may be
    /// waiting.
    async fn turn(&mut self) -> Result<()> {
        if self.is_unsure {
            return self.reload().boxed().await.map(drop);
        }
        if let Some(record) = self.record.as_ref().filter(|record| record.lent.is_some()) {
            return self.wait_for_return(record.clone()).boxed().await;
        }
        if let Some(request) = self.tray.get(Kind::New, &self.id) {
            if self.record.is_none() && !self.engine.is_newest() {
                self.rest(Some(Instant::now() + RETRY_PAUSE)).await;
            } else if self.record.is_some() || self.admit().await {
                self.take(request).boxed().await?;
            }
            return Ok(());
        }
        if let Some(request) = self.tray.get(Kind::Ask, &self.id) {
            return self.answer(request).boxed().await;
        }
        let Some(record) = self.record.clone().filter(|_| self.has_work()) else { return Ok(()) };
        if let Some(was_clean) = self.inherited {
            return self.inherit(record, was_clean).boxed().await;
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

    /// Takes over a previous owner's record. If that owner crashed, the driver records the takeover
    /// before it runs any step, because the step may crash this process too.
    async fn inherit(&mut self, record: Record, was_clean: bool) -> Result<()> {
        let (was_parked, record) = (record.is_parked(), self.after(record, Event::Inherited { was_clean }));
        if was_parked && record.is_parked() {
            self.log_stuck(&record);
        } else if was_parked || !was_clean {
            self.save(record, Txn::new()).await?;
        }
        self.inherited = None;
        Ok(())
    }

    /// Waits while the share's previous owner finishes the run's call, and takes the run over if
    /// that owner has died.
    async fn wait_for_return(&mut self, record: Record) -> Result<()> {
        if unowned::is_lent(&self.engine.client, self.keys, &self.id, &record).await? {
            self.rest(Some(Instant::now() + RETRY_PAUSE / 2)).await;
            self.is_unsure = true;
            return Ok(());
        }
        self.save(self.after(record, Event::Inherited { was_clean: false }), Txn::new()).await.map(drop)
    }

    pub(super) fn after(&self, record: Record, event: Event<'_>) -> Record {
        let seed = self.share.session().id() ^ self.revision;
        record.after(event, Facts { now_ms: now_ms(), seed, settings: Some(&self.engine.settings) })
    }

    /// Moves the run on to its next call, if that can follow at once. One write then both ends a
    /// step and announces the next.
    pub(super) fn up_to_call(&self, mut record: Record) -> Record {
        while record.is_ready() && !self.share.is_leaving() {
            record = self.after(record, Event::Due);
        }
        record
    }

    /// Stores the run's progress, unless a request has come that this worker hasn't seen. So a
    /// lagging watch can't make the run pass a stored cancellation.
    pub(super) async fn advance(&mut self, record: Record, txn: Txn) -> Result<bool> {
        let seen = self.tray.get(Kind::Ask, &self.id).map_or(0, |request| request.mod_revision);
        let record = self.up_to_call(record);
        let is_calling = record.calling;
        let is_stored =
            self.save(record, txn.when(Compare::mod_revision(self.keys.ask(&self.id)).equals(seen))).await?;
        self.unsent = (is_stored && is_calling).then_some(self.revision);
        Ok(is_stored)
    }

    pub(super) fn is_unsent(&self) -> bool {
        self.unsent == Some(self.revision)
    }

    pub(super) fn call_lock(&self) -> String {
        self.keys.call(self.engine.settings.version, &self.id)
    }

    /// The token of the call's lock, if the run is lent to this driver.
    pub(super) fn borrowed(&self) -> Option<Token> {
        let token = self.call_guard.as_ref()?.token();
        self.record.as_ref()?.lent.filter(|lent| *lent == token)
    }

    fn as_owner(&self, txn: Txn) -> Txn {
        match self.borrowed() {
            Some(token) => txn.when_holds(self.call_lock(), token),
            None => txn.when_holds(self.share.lock(), self.share.token()),
        }
    }

    /// Waits for the permits to start a new run. Returns false if the wait is interrupted, because
    /// a request arrives or the share is handed over.
    async fn admit(&mut self) -> bool {
        self.slot = None;
        self.admission = self.unless_interrupted(self.engine.admissions.acquire()).await.and_then(Result::ok);
        self.admission.is_some() && self.take_slot().await
    }

    /// Waits for a slot, unless the driver has one. Returns false if the wait is interrupted,
    /// because a request arrives or the share is handed over.
    pub(super) async fn take_slot(&mut self) -> bool {
        if self.slot.is_none() {
            self.slot = self.unless_interrupted(self.engine.slots.acquire()).await.and_then(Result::ok);
        }
        self.slot.is_some()
    }

    pub(super) async fn rest(&mut self, until: Option<Instant>) {
        self.slot = None;
        match until {
            Some(until) => self.unless_interrupted(sleep_until(until)).await,
            None => self.unless_interrupted(std::future::pending()).await,
        };
    }

    pub(super) async fn unless_interrupted<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.share.leaving() => None,
            done = wait => Some(done),
            () = self.wakeup.notified() => None,
        }
    }

    pub(super) fn guarded(&self) -> Txn {
        self.as_owner(Txn::new())
    }

    fn adopt(&mut self, stored: Option<&KeyValue>) {
        let settings = &self.engine.settings;
        self.revision = stored.map_or(0, |kv| kv.mod_revision);
        let stored = stored.filter(|kv| kv.key == self.keys.run(&self.id));
        let record = stored.and_then(|kv| Record::decode(kv).ok()).filter(|record| record.version == settings.version);
        // Take `has_results` from the settings, not from the record. An older `ringfence` command
        // doesn't know that field, and drops it when it rewrites a record.
        self.set_record(record.map(|record| Record { has_results: settings.has_results, ..record }));
    }

    fn set_record(&mut self, record: Option<Record>) {
        if self.needs_share.is_some() {
            self.engine.tally(self.share.number()).note(&self.id, record.as_ref().and_then(|record| record.stuck));
        }
        self.record = record;
    }

    /// Reads the record, and brings the cached requests up to date.
    pub(super) async fn reload(&mut self) -> Result<Option<KeyValue>> {
        let cached = [Kind::New, Kind::Ask].map(|kind| (kind, self.tray.get(kind, &self.id)));
        let keys = [Keys::run, Keys::waiting, Keys::ask].map(|key| Op::get(key(self.keys, &self.id)));
        let answer = self.engine.client.kv().txn(keys.into_iter().fold(self.guarded(), Txn::then)).await?;
        if !answer.succeeded {
            let message = format!("{} has another owner", self.share.lock());
            return Err(ringfence_client::Error::NotHeld { token: self.share.token(), message }.into());
        }
        let [run, new, ask] = found(answer);
        if let Some(ask) = &ask {
            self.tray.remember_ask(&self.id, ask);
        }
        for ((kind, cached), stored) in cached.into_iter().zip([new, ask]) {
            if let Some(cached) = cached.filter(|cached| stored.is_none_or(|kv| kv.mod_revision != cached.mod_revision))
            {
                self.tray.settle(kind, &self.id, &cached);
            }
        }
        self.adopt(run.as_ref());
        self.is_unsure = false;
        Ok(run)
    }

    /// Retries a write until the cluster answers, so that a step's result survives a short outage.
    /// The write's comparisons make any duplicate fail, even one that arrives late.
    pub(super) async fn write(&mut self, txn: Txn, record: &Record) -> Result<TxnResult> {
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
            sleep(RETRY_PAUSE / 10).await;
        }
    }

    /// Adds the write of the run's new record to `txn`, and commits the transaction. Returns
    /// whether the record was stored.
    ///
    /// If the cluster's state is too full for the record to grow, the driver drops history entries.
    /// If that isn't enough, the driver keeps the step's result in memory and waits for space, so
    /// that the step isn't called again.
    pub(super) async fn save(&mut self, mut record: Record, txn: Txn) -> Result<bool> {
        self.paused_until = record.pause.take().map(|pause| Instant::now() + pause);
        let (txn, old_size, grown_size) = (self.fenced(txn), record.size, record.grown_size());
        record.size = grown_size;
        let answer = loop {
            match self.write(record.store(txn.clone(), self.keys, &self.id), &record).await {
                Err(Error::Client(error)) if error.kind() == "STATE_FULL" && grown_size > old_size => {
                    if record.size == grown_size && record.smallest_size() <= old_size {
                        record.size = old_size;
                        continue;
                    }
                    self.engine.report(error.clone().into());
                    if timeout(RETRY_PAUSE, self.share.leaving()).await.is_ok() {
                        return Err(error.into());
                    }
                }
                answer => break answer?,
            }
        };
        if answer.succeeded {
            self.stored(record, answer.revision);
        }
        Ok(answer.succeeded)
    }

    pub(super) fn fenced(&self, txn: Txn) -> Txn {
        #[cfg(madsim)]
        ringfence_probes::plant!(RunWithoutGuard => return txn);
        let unchanged = Compare::mod_revision(self.keys.run(&self.id)).equals(self.revision);
        self.as_owner(txn).when(unchanged)
    }

    pub(super) fn stored(&mut self, record: Record, revision: Revision) {
        if record.stuck.is_some() && record.stuck != self.record.as_ref().and_then(|before| before.stuck) {
            self.log_stuck(&record);
        }
        if record.state.has_ended() && self.engine.settings.observer.is_some() {
            self.engine.observe(Report::Ended {
                id: &self.id,
                outcome: record.state,
                why: record.refused.as_ref().map(|refusal| refusal.why.as_str()),
                started_ms: record.started_ms,
                traceparent: &trace::traceparent(&record.trace, &self.id),
                parent: input::traceparent_in(record.input()).as_deref(),
            });
        }
        self.set_record(Some(record).filter(|record| !record.state.has_ended()));
        (self.revision, self.inherited) = (revision, None);
    }

    fn log_stuck(&self, record: &Record) {
        let (saga, cause) = (&self.keys.name, record.stuck.map(Stuck::as_str));
        tracing::warn!(saga, id = self.id, step = record.step(), cause, why = record.error, "a run is stuck");
    }
}
