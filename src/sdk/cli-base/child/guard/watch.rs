//! Keeps the guard informed about each command and its lease.
//!
//! A thread of its own sends the reports. The main thread may be busy for seconds, as when it
//! starts hundreds of commands, while the client's thread goes on renewing their lease.

use std::io;
use std::sync::{Arc, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use nix::unistd::Pid;
use parking_lot::Mutex;
use ringfence_machine::descendants;
use ringfence_machine::processes::Table;

use super::message::{Facts, Message, ORPHANS_MAX};
use super::{link, now};
use crate::child::lease::{Lease, SLEEP_MAX};

/// The bounds of the pause between two reports. The guard learns of a renewal with the next report,
/// so the pause shrinks with the lease.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// A deadline that moves by less than this has only been read at another instant.
const JITTER: Duration = Duration::from_millis(1);

static REPORTER: Mutex<Option<Thread>> = Mutex::new(None);
static WATCHED: Mutex<Vec<Weak<Mutex<Watched>>>> = Mutex::new(Vec::new());

/// A command that the guard watches. If this value is dropped without [`Watch::end`], the guard
/// kills the command at its deadline, or when this program exits.
pub struct Watch(Arc<Mutex<Watched>>);

#[derive(Default)]
struct Watched {
    mark: String,
    /// Once the deadline in here has passed, it stays, because the guard may have acted on it.
    facts: Facts,
    lease: Option<Lease>,
    /// When the grace period ends, once it has begun.
    grace_end: Option<Duration>,
    /// The guard that got the latest message. `None` if a message is due.
    informed: Option<Pid>,
    has_ended: bool,
}

impl Watch {
    /// Announces a command that is about to start.
    pub fn begin(lease: Option<Lease>) -> io::Result<Self> {
        let now = now();
        let deadline = lease.as_ref().map(|lease| now.saturating_add(lease.until_kill()));
        let facts = Facts { deadline, ..Facts::default() };
        let mut watched = Watched { mark: descendants::new_mark(now), lease, facts, ..Watched::default() };
        watched.send()?;
        let watch = Self(Arc::new(Mutex::new(watched)));
        WATCHED.lock().push(Arc::downgrade(&watch.0));
        match &mut *REPORTER.lock() {
            Some(reporter) => reporter.unpark(),
            none => *none = Some(thread::Builder::new().spawn(report_always)?.thread().clone()),
        }
        Ok(watch)
    }

    /// The value of [`descendants::MARK`] for the command.
    pub fn mark(&self) -> String {
        self.0.lock().mark.clone()
    }

    /// Names the process group of the command, which has started.
    pub fn set_group(&self, group: Pid, orphans_since: Option<u64>) {
        let mut watched = self.0.lock();
        watched.facts.group = Some(group);
        watched.facts.orphans_since = orphans_since;
        watched.report(None);
    }

    /// Notes that the command gets TERM now. If its session was closed, no lease bounds the grace.
    pub fn begin_grace(&self, grace: Duration) {
        let mut watched = self.0.lock();
        watched.grace_end = Some(now().saturating_add(grace));
        watched.report(None);
    }

    /// Whether the command has a lease, and may not go on under it.
    pub fn is_lease_over(&self) -> bool {
        self.is_overdue() || self.0.lock().lease.as_ref().is_some_and(Lease::is_over)
    }

    /// Whether the deadline has passed, at which the guard kills the command.
    pub fn is_overdue(&self) -> bool {
        self.0.lock().time_left().is_zero()
    }

    /// Waits until the deadline has passed.
    pub fn overdue(&self) -> impl Future<Output = ()> + use<> {
        let watch = Self(self.0.clone());
        async move {
            while !watch.is_overdue() {
                let left = watch.0.lock().time_left();
                tokio::time::sleep(left.min(SLEEP_MAX)).await;
            }
        }
    }

    /// Tells the guard to leave the command's remaining processes alone.
    pub fn end(&self) {
        let mut watched = self.0.lock();
        watched.has_ended = true;
        watched.lease = None;
        let _ = watched.send();
    }
}

fn report_always() {
    loop {
        let mut all = Vec::new();
        WATCHED.lock().retain(|watched| watched.upgrade().map(|watched| all.push(watched)).is_some());
        all.iter().for_each(|watched| note_orphans(watched));
        let guard = link::living_guard();
        match all.into_iter().map(|watched| watched.lock().report(guard)).min() {
            Some(pause) => thread::park_timeout(pause),
            None => thread::park(),
        }
    }
}

/// Looks for the command's orphans, because the system gives no notice of an adoption.
fn note_orphans(watched: &Mutex<Watched>) {
    let Facts { group: Some(group), orphans_since: Some(since), .. } = watched.lock().facts else { return };
    let children = Table::OWN.children(Pid::this().as_raw()).unwrap_or_default();
    let guard = link::id().map(Pid::as_raw);
    let orphans =
        children.iter().filter(|it| it.started >= since && it.group != group.as_raw() && Some(it.id) != guard);
    let orphans: Vec<_> = orphans.map(|it| (it.id, it.started)).take(ORPHANS_MAX).collect();
    let mut watched = watched.lock();
    if watched.facts.orphans != orphans {
        watched.facts.orphans = orphans;
        watched.informed = None;
    }
}

impl Watched {
    fn time_left(&self) -> Duration {
        self.facts.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_sub(now()))
    }

    /// Sends a message unless `guard` is up to date. Returns the pause until the next report.
    fn report(&mut self, guard: Option<Pid>) -> Duration {
        let known = self.facts.deadline;
        if let Some(later) = self.later_deadline() {
            self.facts.deadline = Some(later);
            self.informed = None;
        }
        if !self.has_ended && (guard.is_none() || self.informed != guard) {
            // If no new guard can start now, the next report tries again.
            let _ = self.send();
        }
        if known.is_some_and(|known| known <= now()) {
            // The message may have come too late.
            self.facts.deadline = known;
        }
        Some(self.time_left())
            .filter(|left| !left.is_zero())
            .map_or(PAUSE_MAX, |left| (left / 10).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    /// Returns the new deadline if it has moved.
    ///
    /// This also makes the session notice a lapse. Its own timer stands still while the machine is
    /// suspended.
    fn later_deadline(&self) -> Option<Duration> {
        let (lease, known) = self.lease.as_ref().zip(self.facts.deadline)?;
        let now = now();
        let lease_end = now.saturating_add(lease.until_kill());
        let deadline = self.grace_end.filter(|_| lease.was_closed()).unwrap_or(lease_end);
        (now < known && deadline.saturating_sub(known) > JITTER).then_some(deadline)
    }

    fn send(&mut self) -> io::Result<()> {
        let message = match self.has_ended {
            true => Message::Forget { mark: &self.mark },
            false => Message::Watch { mark: &self.mark, facts: self.facts.clone() },
        };
        self.informed = Some(link::send(&message)?);
        Ok(())
    }
}
