//! Records a history as it happens. All parts of a world share one recorder.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ringfence_probes::hooks::{Happening, happened};

use super::{
    Action, Answer, Applied, Belief, Call, Changed, ClientId, Condition, Difference, Ended, Entry, Fault, Health,
    History, Led, Liveness, Log, Mode, Renewed, Seen, Server, Time, Told, Voted, Voters, Wants, Watch, Weather,
};

/// A handle to a growing history. All clones refer to the same history.
#[derive(Clone)]
pub struct Recorder {
    clock: Arc<dyn Fn() -> Time + Send + Sync>,
    book: Arc<Mutex<Book>>,
}

struct Book {
    history: History,
    /// Sessions whose opening is already recorded. A retried request to open a session gets the
    /// same reply again, which mustn't be recorded as a second opening.
    opened: BTreeSet<u64>,
    closed: bool,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recorder")
    }
}

impl Recorder {
    /// Creates an empty history. `clock` must return the true time, unaffected by clock drift.
    #[must_use]
    pub fn new(clock: impl Fn() -> Time + Send + Sync + 'static) -> Self {
        let history = History { clocks_within_allowance: true, ..History::default() };
        let book = Mutex::new(Book { history, opened: BTreeSet::new(), closed: false });
        Self { clock: Arc::new(clock), book: Arc::new(book) }
    }

    /// Creates an empty history that uses the simulated clock.
    #[cfg(madsim)]
    #[must_use]
    pub fn simulated() -> Self {
        Self::new(|| madsim::time::TimeHandle::try_current().map_or(0, |time| time.elapsed().as_nanos() as Time))
    }

    #[must_use]
    pub fn now(&self) -> Time {
        (self.clock)()
    }

    /// Records the start of a call. If the returned handle is dropped, the call is recorded with an
    /// unknown outcome.
    #[must_use]
    pub fn call(&self, client: ClientId, action: Action) -> OpenCall {
        self.call_since(client, self.now(), action)
    }

    /// Records a call that started at `since`. Use it for calls that the client library makes by
    /// itself, since the worker learns of those calls only afterwards.
    #[must_use]
    pub fn call_since(&self, client: ClientId, since: Time, action: Action) -> OpenCall {
        OpenCall { recorder: self.clone(), call: Some((client, since, action)) }
    }

    /// Records that a client believes it owns a lock, if `is_owner` returns true. The timestamp is
    /// taken before `is_owner` is called. Otherwise a client that is delayed after the check could
    /// be recorded as the owner at a time when it had already lost the lock.
    pub fn belief(
        &self,
        client: ClientId,
        lock: &str,
        mode: Mode,
        token: u64,
        is_owner: impl FnOnce() -> bool,
    ) -> bool {
        let at = self.now();
        let owns = is_owner();
        if owns {
            let belief = Belief { client, lock: lock.to_owned(), mode, token, at };
            self.add(|history| history.beliefs.push(belief));
        }
        owns
    }

    /// Records a new watch on a prefix, starting at the revision `from`. If `from` is 0, the watch
    /// starts at the next change.
    #[must_use]
    pub fn watch(&self, client: ClientId, prefix: &str, from: u64, snapshot: bool) -> OpenWatch {
        let (start, prefix) = (self.now(), prefix.to_owned());
        let watch =
            Watch { client, start, prefix, from, snapshot, wants: Wants::All, told: Vec::new(), to_the_end: false };
        OpenWatch(self.push(|history| &mut history.watches, watch))
    }

    pub fn renewed(&self, session: u64, ttl_ms: u64, sent: Time) {
        let renewed = Renewed { session, ttl_ms, sent, acknowledged: self.now() };
        self.add(|history| history.renewals.push(renewed));
    }

    /// Records an injected fault. `effective` is true if the fault changed something.
    pub fn fault(&self, kind: &'static str, what: impl Into<String>, effective: bool) {
        let fault = Fault { at: self.now(), kind, what: what.into(), effective };
        self.add(|history| history.faults.push(fault));
    }

    /// Records the new condition of a machine or a link.
    pub fn condition(&self, now: Condition) {
        let changed = Changed { at: self.now(), now };
        self.add(|history| history.conditions.push(changed));
    }

    /// Records the delay and loss of messages between servers from now on.
    pub fn weather(&self, late: Duration, lossy: bool) {
        let late = Time::try_from(late.as_nanos()).unwrap_or(Time::MAX);
        let now = Weather { at: self.now(), late, lossy };
        self.add(|history| {
            let weather = &mut history.weather;
            if weather.last().is_none_or(|last| (last.late, last.lossy) != (late, lossy)) {
                weather.push(now);
            }
        });
    }

    /// Records the result of an operation that had to succeed.
    pub fn liveness(&self, liveness: Liveness) {
        self.add(|history| history.liveness.push(liveness));
    }

    pub fn last(&self, seen: Vec<Seen>, revision: u64) {
        self.add(|history| (history.last, history.last_revision) = (seen, revision));
    }

    /// Records that a replica applied an entry or installed a snapshot.
    pub fn applied(&self, applied: Applied) {
        self.add(|history| history.applied.push(applied));
    }

    /// Records that two replicas have different states after the same entry.
    pub fn difference(&self, index: u64, (server, other): (Server, Server), what: Vec<String>) {
        let difference = Difference { at: self.now(), index, server, other, what };
        self.add(|history| history.differences.push(difference));
    }

    /// Returns true if no replica has reported this entry's effects yet.
    #[must_use]
    pub fn is_news(&self, index: u64) -> bool {
        !self.book().history.entries.contains_key(&index)
    }

    /// Records the voters that are in effect starting at the entry `index`. There is one group of
    /// voters, or two groups during a membership change.
    pub fn voters(&self, index: u64, groups: Vec<Vec<Server>>) {
        self.add(|history| history.voters.push(Voters { index, groups }));
    }

    /// Records an entry's effects, as reported by the first replica that applied it, and ignores
    /// later reports. Returns true if this report was the first.
    pub fn entry(&self, index: u64, mut entry: Entry) -> bool {
        let mut book = self.book();
        if book.closed || book.history.entries.contains_key(&index) {
            return false;
        }
        entry.opened.retain(|(session, _)| book.opened.insert(*session));
        book.history.entries.insert(index, entry);
        true
    }

    /// Records that the entry `index` had been applied by the time `at`, as inferred from
    /// observations outside the servers.
    pub fn known(&self, index: u64, at: Time) {
        self.add(|history| history.known.push((index, at)));
    }

    /// Records that a server begins to lead. This can happen twice in one term, if the server loses
    /// its majority and regains it.
    pub fn begins_to_lead(&self, server: Server, term: u64) {
        let now = self.now();
        self.add(|history| history.leaders.push(Led { server, term, from: now, until: now }));
    }

    /// Records that a server is still the leader, by extending its current leadership record to the
    /// present.
    pub fn leads(&self, server: Server, term: u64) {
        let now = self.now();
        self.add(|history| match history.leaders.iter_mut().rfind(|led| led.server == server && led.term == term) {
            Some(led) => led.until = now,
            None => history.leaders.push(Led { server, term, from: now, until: now }),
        });
    }

    /// Records a vote that a server is about to send.
    pub fn voted(&self, server: Server, term: u64) {
        let voted = Voted { server, term, at: self.now() };
        self.add(|history| history.votes.push(voted));
    }

    pub fn lost_disk(&self, server: Server) {
        let lost = (server, self.now());
        self.add(|history| history.lost_disks.push(lost));
    }

    pub fn log(&self, log: Log) {
        self.add(|history| history.logs.push(log));
    }

    /// Records a server's condition now, if it has changed.
    pub fn health(&self, mut health: Health) {
        let now = self.now();
        self.add(|history| {
            let last = history.health.iter().rfind(|last| last.server == health.server);
            health.at = last.map_or(0, |last| last.at);
            if last != Some(&health) {
                history.health.push(Health { at: now, ..health });
            }
        });
    }

    /// Records that a fault has broken the assumptions of the guarantees.
    pub fn break_assumptions(&self) {
        self.add(|history| history.is_beyond_assumptions = true);
    }

    pub fn read<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.book().history)
    }

    /// Finishes the history and returns it. The recorder ignores later reports.
    #[must_use]
    pub fn finish(&self) -> History {
        let end = self.now();
        let mut book = self.book();
        book.closed = true;
        let mut history = std::mem::take(&mut book.history);
        history.end = end;
        name_sessions(&mut history);
        history.calls.sort_by_key(|call| call.end);
        history.beliefs.sort_by_key(|belief| belief.at);
        history.renewals.sort_by_key(|renewed| renewed.acknowledged);
        history.voters.sort_by_key(|voters| voters.index);
        history
    }

    /// Adds to the history, unless it is finished.
    pub(crate) fn add(&self, add: impl FnOnce(&mut History)) {
        let mut book = self.book();
        if !book.closed {
            add(&mut book.history);
        }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends an item to one of the history's lists, and returns a handle for updates. If the
    /// worker crashes, the item stays in the history as it was last updated.
    pub fn push<T>(&self, list: fn(&mut History) -> &mut Vec<T>, item: T) -> Recorded<T> {
        // The index stays invalid if the history is already finished, so that updates do nothing.
        let mut index = usize::MAX;
        self.add(|history| {
            index = list(history).len();
            list(history).push(item);
        });
        Recorded { recorder: self.clone(), list, index }
    }
}

/// Fills in missing session ids. When the client library opens a session implicitly for a lock, it
/// doesn't report the session's id, but the log shows which session was granted the token.
fn name_sessions(history: &mut History) {
    let granted: BTreeMap<(&str, u64), u64> = history
        .entries
        .values()
        .flat_map(|entry| &entry.granted)
        .map(|(name, session, token)| ((name.as_str(), *token), *session))
        .collect();
    for call in &mut history.calls {
        if let (Action::Acquire { lock, session, .. }, Ended::Ok(Answer::Token { token })) =
            (&mut call.action, &call.ended)
            && *session == 0
        {
            *session = granted.get(&(lock.as_str(), *token)).copied().unwrap_or(0);
        }
    }
}

/// A call in flight. If it is dropped, its outcome is recorded as unknown.
#[derive(Debug)]
pub struct OpenCall {
    recorder: Recorder,
    call: Option<(ClientId, Time, Action)>,
}

impl OpenCall {
    pub fn end(mut self, ended: Ended) {
        match ended {
            Ended::Ok(super::Answer::Token { .. }) => happened(Happening::ClientGranted),
            Ended::Ok(_) | Ended::Refused(_) => happened(Happening::ClientAnswered),
            Ended::Unknown => {}
        }
        self.close(ended);
    }

    fn close(&mut self, ended: Ended) {
        if let Some((client, start, action)) = self.call.take() {
            let call = Call { client, start, end: self.recorder.now(), action, ended };
            self.recorder.add(|history| history.calls.push(call));
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.close(Ended::Unknown);
    }
}

/// A handle to an item in one of the history's lists.
#[derive(Clone, Debug)]
pub struct Recorded<T> {
    recorder: Recorder,
    list: fn(&mut History) -> &mut Vec<T>,
    index: usize,
}

impl<T> Recorded<T> {
    /// Calls `change` with the item and the current time.
    pub fn update(&self, change: impl FnOnce(&mut T, Time)) {
        let now = self.recorder.now();
        self.recorder.add(|history| {
            if let Some(item) = (self.list)(history).get_mut(self.index) {
                change(item, now);
            }
        });
    }
}

/// A handle to a recorded watch. All clones refer to the same watch.
#[derive(Clone, Debug)]
pub struct OpenWatch(Recorded<Watch>);

impl OpenWatch {
    /// The watch's place in the history.
    #[must_use]
    pub fn place(&self) -> usize {
        self.0.index
    }

    /// Records a message that the watcher received.
    pub fn told(&self, told: Told) {
        self.0.update(|watch, now| watch.told.push((now, told)));
    }

    /// Records that the watch asks only for these changes.
    #[must_use]
    pub fn wanting(self, wants: Wants) -> Self {
        self.0.update(|watch, _| watch.wants = wants);
        self
    }

    /// Records that the watch stayed open until all activity had stopped.
    pub fn stayed_to_the_end(&self) {
        self.0.update(|watch, _| watch.to_the_end = true);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn recorder() -> (Recorder, Arc<AtomicU64>) {
        let clock = Arc::new(AtomicU64::new(1));
        let read = clock.clone();
        (Recorder::new(move || read.load(Ordering::Relaxed)), clock)
    }

    #[test]
    fn a_dropped_call_is_unknown_and_calls_are_sorted_by_their_ends() {
        let (recorder, clock) = recorder();
        let first = recorder.call(1, Action::Compact { revision: 1 });
        let second = recorder.call(2, Action::Compact { revision: 2 });
        clock.store(5, Ordering::Relaxed);
        second.end(Ended::Ok(Answer::Done));
        clock.store(9, Ordering::Relaxed);
        drop(first);
        let history = recorder.finish();
        let calls: Vec<_> = history.calls.iter().map(|call| (call.client, call.start, call.end)).collect();
        assert_eq!(calls, [(2, 1, 5), (1, 1, 9)]);
        assert_eq!(history.calls[1].ended, Ended::Unknown);
        assert!(history.clocks_within_allowance);
    }

    #[test]
    fn the_first_report_of_an_entry_counts_and_a_session_opens_once() {
        let (recorder, _) = recorder();
        let entry = Entry { opened: vec![(7, 1000)], ..Entry::default() };
        assert!(recorder.entry(3, entry.clone()));
        assert!(!recorder.entry(3, Entry::default()));
        assert!(recorder.entry(4, entry));
        let history = recorder.finish();
        assert_eq!(history.entries[&3].opened, [(7, 1000)]);
        assert_eq!(history.entries[&4].opened, []);
    }

    #[test]
    fn a_leadership_is_one_record_until_it_begins_again() {
        let (recorder, clock) = recorder();
        recorder.leads(2, 1);
        clock.store(8, Ordering::Relaxed);
        recorder.leads(2, 1);
        recorder.leads(3, 2);
        clock.store(9, Ordering::Relaxed);
        recorder.begins_to_lead(3, 2);
        let leaders = recorder.finish().leaders;
        let led = |server, term, from, until| Led { server, term, from, until };
        assert_eq!(leaders, [led(2, 1, 1, 8), led(3, 2, 8, 8), led(3, 2, 9, 9)]);
    }

    /// Clients of real processes run on several threads, so two watches can begin at the same time.
    #[test]
    fn simultaneous_watches_get_different_indexes() {
        const EACH: u64 = 200;
        let (recorder, _) = recorder();
        std::thread::scope(|threads| {
            for client in 0..4 {
                let recorder = recorder.clone();
                threads.spawn(move || {
                    for revision in 0..EACH {
                        recorder.watch(client, "", revision, false).told(Told::Progress { revision });
                    }
                });
            }
        });
        let watches = recorder.finish().watches;
        assert_eq!(watches.len() as u64, 4 * EACH);
        for watch in watches {
            assert!(
                matches!(watch.told[..], [(_, Told::Progress { revision })] if revision == watch.from),
                "{watch:?}"
            );
        }
    }
}
