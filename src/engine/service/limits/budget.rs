//! Shares memory among the large messages that wait for their clients.
//!
//! A message needs a [`Share`] before it is built, and keeps it until it is written. Connections
//! take turns, and each gets at most a quarter of a budget. Only while a message waits does the
//! budget take shares back, first from the connection that has been silent longest.
//!
//! The budget itself grants shares and looks for stalled clients. A waiter can do neither, because
//! nobody polls it once its own client has stopped reading.

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

/// A connection holds at most this part of a budget, or one larger message.
const CONNECTION_PART: usize = 4;
/// A connection has stalled if it takes nothing for this long. On a congested link, TCP can leave a
/// client that reads without a byte for many seconds.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The patience while nearly all of the budget stands still, which congestion doesn't explain. A
/// message adds the time for which it has been moving, so that a slow reader outlasts frozen ones.
pub const JAM_TIMEOUT: Duration = Duration::from_secs(4);
/// A jam counts for this long, since the messages that replace the aborted ones hide it at first.
const JAM_LASTS: Duration = Duration::from_secs(10);
/// How often the budget looks for stalled connections while a message waits.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The connection that a message is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Recipient(#[cfg(not(madsim))] Option<tokio::task::Id>);

impl Recipient {
    /// The connection of the running call. Each connection runs all of its calls in one task.
    #[cfg(not(madsim))]
    pub fn current() -> Self {
        Self(tokio::task::try_id())
    }

    /// Simulated gRPC has no connections, so all calls count as one's.
    #[cfg(madsim)]
    pub fn current() -> Self {
        Self()
    }
}

/// A function that drops a message whose client has stalled, and fails its stream.
pub type Abort = Box<dyn FnOnce() + Send>;

/// An amount of memory, or of another resource. Clones share it.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Ledger>>);

#[derive(Default)]
struct Ledger {
    most: usize,
    used: usize,
    ids: u64,
    accounts: HashMap<Recipient, Account>,
    /// The connections whose next message lacks only room in the budget, by their places in line.
    line: BTreeMap<u64, Recipient>,
    /// The line is served from both ends in turn, so that a newcomer needn't wait until thousands
    /// of frozen clients have each had their chance.
    serves_newest: bool,
    is_patrolled: bool,
    /// When nearly all of the budget last stood still; `None` once that jam is over.
    jammed_at: Option<Instant>,
    /// The connections that have finished a message during the jam. They pass the line, and may
    /// overdraw the budget by an eighth. Otherwise each of their messages would wait for an abort.
    readers: HashSet<Recipient>,
}

/// One connection's messages, by the ids of their shares.
#[derive(Default)]
struct Account {
    used: usize,
    held: BTreeMap<u64, Held>,
    waiting: VecDeque<Waiter>,
    place_in_line: Option<u64>,
    /// The connection has lost a share to others. It gets one at a time until it returns one, or
    /// its next messages would take the freed memory again.
    is_suspect: bool,
}

struct Waiter {
    id: u64,
    amount: usize,
    /// Dropping it wakes the waiter.
    _granted: oneshot::Sender<()>,
}

struct Held {
    amount: usize,
    began_at: Instant,
    moved_at: Instant,
    stage: Stage,
}

enum Stage {
    /// No message exists yet, so taking the share back harms nobody.
    Reserved,
    /// The server is at work, so the silence isn't the client's.
    Building,
    Sending(Abort),
}

impl Account {
    /// Whether none of the connection's messages has moved within its patience. They share one
    /// link, so a single one may stand still for long although the client reads.
    fn is_silent(&self, patience: impl Fn(&Held) -> Duration) -> bool {
        self.held
            .values()
            .all(|held| !matches!(held.stage, Stage::Building) && held.moved_at.elapsed() >= patience(held))
    }

    fn next_amount(&self) -> usize {
        self.waiting.front().map_or(0, |next| next.amount)
    }
}

impl Ledger {
    /// Updates a connection's place in line after its account has changed.
    fn line_up(&mut self, recipient: Recipient) {
        let Some(account) = self.accounts.get_mut(&recipient) else { return };
        let part = if account.is_suspect { 0 } else { self.most / CONNECTION_PART };
        let has_room = account.used == 0 || account.used + account.next_amount() <= part;
        if has_room && !account.waiting.is_empty() {
            self.ids += 1;
            self.line.insert(*account.place_in_line.get_or_insert(self.ids), recipient);
        } else if let Some(place) = account.place_in_line.take() {
            self.line.remove(&place);
        }
        if account.held.is_empty() && account.waiting.is_empty() {
            self.accounts.remove(&recipient);
        }
    }

    /// Grants shares until the one whose turn it is doesn't fit.
    fn serve(&mut self) {
        while let Some((_, &next)) =
            if self.serves_newest { self.line.last_key_value() } else { self.line.first_key_value() }
            && self.grant(next, self.most).is_some()
        {
            self.serves_newest = !self.serves_newest;
        }
    }

    /// Grants the next share of a connection in line, unless more than `most` would then be used.
    fn grant(&mut self, recipient: Recipient, most: usize) -> Option<()> {
        let account = self.accounts.get_mut(&recipient).filter(|account| self.used + account.next_amount() <= most)?;
        self.line.remove(&account.place_in_line.take()?);
        let Waiter { id, amount, .. } = account.waiting.pop_front()?;
        let now = Instant::now();
        account.held.insert(id, Held { amount, began_at: now, moved_at: now, stage: Stage::Reserved });
        account.used += amount;
        self.used += amount;
        self.line_up(recipient);
        Some(())
    }

    fn end_jam(&mut self) {
        self.jammed_at = None;
        self.readers = HashSet::new();
    }

    /// Ends a share or the wait for it. Call [`Ledger::serve`] afterwards.
    fn remove(&mut self, recipient: Recipient, id: u64, is_lost: bool) -> Option<Held> {
        let account = self.accounts.get_mut(&recipient)?;
        let held = account.held.remove(&id);
        if let Some(held) = &held {
            account.is_suspect = is_lost;
            account.used -= held.amount;
            self.used -= held.amount;
        } else if let Ok(place) = account.waiting.binary_search_by_key(&id, |waiter| waiter.id) {
            account.waiting.remove(place);
        }
        self.line_up(recipient);
        held
    }

    /// Takes back as many shares of stalled connections as the waiting messages need.
    fn take_back(&mut self) -> Vec<Held> {
        let still = self.accounts.values().filter(|account| account.is_silent(|_| JAM_TIMEOUT));
        if !self.line.is_empty() && still.map(|account| account.used).sum::<usize>() >= self.used - self.used / 8 {
            self.jammed_at = Some(Instant::now());
        } else if self.jammed_at.is_some_and(|at| at.elapsed() >= JAM_LASTS) {
            self.end_jam();
        }
        let is_jammed = self.jammed_at.is_some();
        let patience = |held: &Held| match is_jammed {
            true => STALL_TIMEOUT.min(JAM_TIMEOUT + (held.moved_at - held.began_at)),
            false => STALL_TIMEOUT,
        };
        let mut wanted = 0;
        let mut stalled = Vec::new();
        for (&recipient, account) in &self.accounts {
            let is_in_line = account.place_in_line.is_some();
            wanted += if is_in_line { account.next_amount() } else { 0 };
            if account.is_silent(patience) {
                // A proxy's connection can carry readers behind streams that nobody reads.
                let blocks_itself = !is_in_line && !account.waiting.is_empty() && account.is_silent(|_| STALL_TIMEOUT);
                stalled.extend(account.held.iter().map(|(&id, held)| (held.moved_at, id, recipient, blocks_itself)));
            }
        }
        stalled.sort_by_key(|&(moved_at, id, ..)| (moved_at, id));
        let mut taken = Vec::new();
        for (_, id, recipient, blocks_itself) in stalled {
            if blocks_itself || (wanted > 0 && self.used + wanted > self.most) {
                taken.extend(self.remove(recipient, id, !blocks_itself));
            }
        }
        self.serve();
        taken
    }
}

impl Budget {
    pub fn new(most: usize) -> Self {
        Self(Arc::new(Mutex::new(Ledger { most, ..Ledger::default() })))
    }

    /// Returns a share if that needs no waiting. An amount beyond the budget takes all of it.
    pub fn try_take(&self, recipient: Recipient, amount: usize) -> Option<Share> {
        let (share, _) = self.ask(recipient, amount);
        share.covers(amount).then_some(share)
    }

    /// Waits for a share. The budget may take it back if it stays unused. Cancel safe.
    pub async fn take(&self, recipient: Recipient, amount: usize) -> Share {
        let (share, granted) = self.ask(recipient, amount);
        if !std::mem::replace(&mut self.0.lock().is_patrolled, true) {
            ringfence_replica::spawn(self.clone().patrol());
        }
        let _ = granted.await;
        share
    }

    fn ask(&self, recipient: Recipient, amount: usize) -> (Share, oneshot::Receiver<()>) {
        let (sender, granted) = oneshot::channel();
        let mut ledger = self.0.lock();
        ledger.ids += 1;
        let id = ledger.ids;
        let waiter = Waiter { id, amount: amount.min(ledger.most), _granted: sender };
        ledger.accounts.entry(recipient).or_default().waiting.push_back(waiter);
        ledger.line_up(recipient);
        if ledger.readers.contains(&recipient) {
            let overdrawn = ledger.most + ledger.most / 8;
            ledger.grant(recipient, overdrawn);
        }
        ledger.serve();
        (Share { budget: self.clone(), recipient, id }, granted)
    }

    /// Aborts stalled messages for as long as others wait.
    async fn patrol(self) {
        loop {
            let slept_at = Instant::now();
            sleep(CHECK_EVERY).await;
            let mut ledger = self.0.lock();
            if ledger.accounts.values().all(|account| account.waiting.is_empty()) {
                ledger.is_patrolled = false;
                return ledger.end_jam();
            }
            // After a pause of this process, the connections must first get a chance to write.
            let taken = if slept_at.elapsed() < JAM_TIMEOUT / 2 { ledger.take_back() } else { Vec::new() };
            // An abort drops its share, which takes the lock.
            drop(ledger);
            for held in taken {
                if let Stage::Sending(abort) = held.stage {
                    abort();
                }
            }
        }
    }
}

/// One message's part of a budget. Dropping it returns that part.
pub struct Share {
    budget: Budget,
    recipient: Recipient,
    id: u64,
}

impl Share {
    /// Whether the share is still held, and is enough for this amount.
    pub fn covers(&self, amount: usize) -> bool {
        let most = self.budget.0.lock().most;
        self.update(|held| held.amount >= amount.min(most)) == Some(true)
    }

    /// Keeps the share however long its message takes to build. False if it was taken back.
    pub fn build(&self) -> bool {
        self.update(|held| held.stage = Stage::Building).is_some()
    }

    /// Notes that the message now waits for its client. False if the share was taken back.
    pub fn send(&self, abort: Abort) -> bool {
        let now = Instant::now();
        self.update(|held| {
            *held = Held { amount: held.amount, began_at: now, moved_at: now, stage: Stage::Sending(abort) }
        })
        .is_some()
    }

    /// Notes that the connection has taken a piece of the message.
    pub fn moved(&self) {
        self.update(|held| held.moved_at = Instant::now());
    }

    fn update<T>(&self, change: impl FnOnce(&mut Held) -> T) -> Option<T> {
        self.budget.0.lock().accounts.get_mut(&self.recipient)?.held.get_mut(&self.id).map(change)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut ledger = self.budget.0.lock();
        let held = ledger.remove(self.recipient, self.id, false);
        if ledger.jammed_at.is_some() && matches!(held, Some(Held { stage: Stage::Sending(_), .. })) {
            ledger.readers.insert(self.recipient);
        }
        ledger.serve();
        // Unlock before the share's abort function is dropped.
        drop(ledger);
    }
}

impl std::fmt::Debug for Share {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Share").field(&self.id).finish()
    }
}
