//! Schedules the runs of one share. Each active run has a driver. A waiting run has only an entry
//! in a timer.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_client::{KeyValue, Op, OpResult, Txn};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use super::{
    driver::{Driver, Origin},
    engine::{Engine, RETRY_PAUSE, Tally},
    keys::id_in,
    record::Record,
    wait::{now_ms, time_until},
};
use crate::{error::Result, pages::read_all, shards::Share};

/// The timer wakes at least this often, because the wall clock may be adjusted while the timer
/// sleeps.
const TIMER_MAX: Duration = Duration::from_secs(10);

/// Drives the share's runs until the share is handed over or lost.
pub(super) async fn run(engine: &Engine, share: &Share) {
    let tray = engine.inbox.tray(share.number());
    let mut waiting = Waiting { tally: engine.tally(share.number()), by_id: BTreeMap::new(), by_time: BTreeSet::new() };
    let (mut open, was_clean) = loop {
        match load(engine, share, &mut waiting).await {
            Ok(loaded) => break loaded,
            Err(error) => engine.report(error),
        }
        if timeout(RETRY_PAUSE, share.leaving()).await.is_ok() {
            return;
        }
    };
    let mut due: Vec<String> = open.keys().cloned().chain(tray.ids()).collect();
    let (mut wakeups, mut drivers) = (BTreeMap::<String, Arc<Notify>>::new(), FuturesUnordered::new());
    let needed = watch::channel(()).0;
    while !share.is_leaving() {
        for id in due.drain(..) {
            if let Some(wakeup) = wakeups.get(&id) {
                wakeup.notify_one();
                continue;
            }
            let was_waiting = waiting.remove(&id);
            let origin = match open.remove(&id) {
                Some(stored) => Origin::Inherited { stored, was_clean },
                None if was_waiting || tray.has_signals(&id) => Origin::Woken,
                None => Origin::Request,
            };
            let wakeup = wakeups.entry(id.clone()).or_default().clone();
            drivers.push(Driver::new(engine, share, id, wakeup, needed.subscribe()).drive(origin));
        }
        tokio::select! {
            biased;
            () = share.leaving() => {}
            ids = tray.arrivals() => due.extend(ids),
            Some(left) = drivers.next() => {
                wakeups.remove(&left.id);
                if let Some(wait) = left.wait {
                    waiting.insert(&left.id, wait.until_ms);
                }
                let is_signalled = left.signal.is_some_and(|name| tray.signal(&left.id, &name).is_some());
                due.extend((is_signalled || tray.has(&left.id)).then_some(left.id));
            }
            ids = waiting.due() => due.extend(ids),
        }
    }
    let mut has_active = !open.is_empty() || !waiting.by_id.is_empty();
    loop {
        tokio::select! {
            biased;
            Some(left) = drivers.next() => has_active |= left.is_active,
            () = needed.closed() => break,
        }
    }
    drop(waiting);
    // The remaining drivers finish their calls under locks of their own.
    let has_calls = !drivers.is_empty();
    let hand_over = async {
        if has_active || has_calls {
            // Mark the hand-over as clean. Without the mark, the next owner assumes a crash and
            // counts a takeover.
            let mark = Op::put(engine.settings.keys.left(engine.settings.version, share.number()), "");
            let _ = share.session().kv().txn(Txn::new().when_holds(share.lock(), share.token()).then(mark)).await;
        }
        while has_calls && share.release_early().await.is_err_and(|error| error.is_transient()) {
            sleep(RETRY_PAUSE).await;
        }
    };
    futures::future::join(hand_over, drivers.count()).await;
}

/// Reads the share's records. Returns the records that need a driver, and whether the previous
/// owner handed the share over cleanly.
async fn load(engine: &Engine, share: &Share, waiting: &mut Waiting<'_>) -> Result<(BTreeMap<String, KeyValue>, bool)> {
    let (keys, version) = (&engine.settings.keys, engine.settings.version);
    let (prefix, mut open) = (keys.runs_of(share.number()), BTreeMap::new());
    let turn = engine.loads.acquire().await;
    for kv in read_all(&engine.client, &prefix).await? {
        let (Some(id), Ok(record)) = (id_in(&kv, &prefix), Record::decode(&kv)) else { continue };
        if record.version != version {
            continue;
        }
        waiting.tally.note(id, record.stuck);
        match record.waits().filter(|wait| wait.kind.is_step() || !wait.is_due()) {
            Some(wait) => waiting.insert(id, wait.until_ms),
            None => drop(open.insert(id.to_owned(), kv.clone())),
        }
    }
    drop(turn);
    if open.is_empty() && waiting.by_id.is_empty() {
        return Ok((open, true));
    }
    // Delete the mark of a clean hand-over before any step runs, because a step may crash this
    // process, and the next owner must then see that the hand-over wasn't clean.
    let txn = Txn::new().when_holds(share.lock(), share.token()).then(Op::delete(keys.left(version, share.number())));
    let answer = share.session().kv().txn(txn).await?;
    Ok((open, matches!(answer.results.first(), Some(OpResult::Delete(mark)) if mark.deleted > 0)))
}

/// The runs that have no driver, each with the time at which its wait ends.
struct Waiting<'a> {
    tally: &'a Tally,
    by_id: BTreeMap<String, Option<u64>>,
    by_time: BTreeSet<(u64, String)>,
}

impl Waiting<'_> {
    fn insert(&mut self, id: &str, until_ms: Option<u64>) {
        self.remove(id);
        self.by_id.insert(id.to_owned(), until_ms);
        self.by_time.extend(until_ms.map(|until_ms| (until_ms, id.to_owned())));
        self.tally.waiting.store(self.by_id.len(), Ordering::Relaxed);
    }

    /// Removes a run from the waiting runs. Returns whether the run was among them.
    fn remove(&mut self, id: &str) -> bool {
        let removed = self.by_id.remove_entry(id);
        self.tally.waiting.store(self.by_id.len(), Ordering::Relaxed);
        let Some((id, until_ms)) = removed else { return false };
        if let Some(until_ms) = until_ms {
            self.by_time.remove(&(until_ms, id));
        }
        true
    }

    /// Sleeps until the earliest wait may be over, and returns the runs that are due. Cancel safe.
    async fn due(&self) -> Vec<String> {
        let Some((first_ms, _)) = self.by_time.first() else { return pending().await };
        sleep(time_until(*first_ms).min(TIMER_MAX)).await;
        let now_ms = now_ms();
        self.by_time.iter().take_while(|(until_ms, _)| *until_ms <= now_ms).map(|(_, id)| id.clone()).collect()
    }
}

/// Resets the share's counts, because the share's next owner reports these runs from now on.
impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.tally.waiting.store(0, Ordering::Relaxed);
        self.tally.stuck.lock().clear();
    }
}
