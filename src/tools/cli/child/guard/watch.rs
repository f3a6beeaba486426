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
use ringfence_client::Session;

use super::message::Message;
use super::{PATIENCE, link, now};
use crate::child::descendants;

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
    group: Option<Pid>,
    session: Option<Session>,
    grace_end: Duration,
    /// The deadline that the guard knows, if the command has a lease.
    deadline: Option<Duration>,
    /// The guard that got the latest message. `None` if a message is due.
    informed: Option<Pid>,
    reported: Duration,
    /// The last time at which a report came after the guard's deadline.
    overdue: Option<Duration>,
    missed_lease_end: bool,
    has_ended: bool,
}

impl Watch {
    /// Announces a command that is about to start, under this session's lease if it has one.
    pub fn begin(session: Option<&Session>) -> io::Result<Self> {
        let reported = now();
        let deadline = session.map(|session| reported.saturating_add(session.remaining()));
        let mark = descendants::new_mark(reported);
        let mut watched = Watched { mark, session: session.cloned(), deadline, reported, ..Watched::default() };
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
    pub fn set_group(&self, group: Pid) {
        let mut watched = self.0.lock();
        watched.group = Some(group);
        watched.report(None);
    }

    /// Lets the command outlast its lease by up to `grace`, as long as this program runs. Returns
    /// false if the lease ended while this program or its machine was suspended.
    pub fn grant_grace(&self, grace: Duration) -> bool {
        let mut watched = self.0.lock();
        watched.grace_end = now().saturating_add(grace);
        watched.report(None);
        !watched.missed_lease_end
    }

    /// Whether the command has a lease, and that has ended.
    pub fn is_lease_over(&self) -> bool {
        self.0.lock().session.as_ref().is_some_and(|session| !session.is_valid())
    }

    /// Whether the guard may just have suspended the command, because a report was late.
    pub fn was_overdue(&self) -> bool {
        let watched = self.0.lock();
        let now = now();
        watched.deadline.is_some_and(|deadline| deadline <= now)
            || watched.overdue.is_some_and(|overdue| now.saturating_sub(overdue) < PATIENCE)
    }

    /// Tells the guard to leave the command's remaining processes alone.
    pub fn end(&self) {
        let mut watched = self.0.lock();
        watched.has_ended = true;
        watched.session = None;
        let _ = watched.send();
    }
}

fn report_always() {
    loop {
        let mut all = Vec::new();
        WATCHED.lock().retain(|watched| watched.upgrade().map(|watched| all.push(watched)).is_some());
        let guard = link::living_guard();
        match all.into_iter().map(|watched| watched.lock().report(guard)).min() {
            Some(pause) => thread::park_timeout(pause),
            None => thread::park(),
        }
    }
}

impl Watched {
    /// Sends a message unless `guard` is up to date. Returns the pause until the next report.
    ///
    /// This also makes the session notice a lapse. Its own timer stands still while the machine is
    /// suspended.
    fn report(&mut self, guard: Option<Pid>) -> Duration {
        let now = now();
        let lease = self.session.as_ref().map(Session::remaining);
        if let (Some(lease), Some(deadline)) = (lease, &mut self.deadline) {
            self.missed_lease_end |= lease.is_zero() && now.saturating_sub(self.reported) > PATIENCE;
            if *deadline <= now {
                self.overdue = Some(now);
            }
            let left = lease.max(self.grace_end.saturating_sub(now).min(PATIENCE));
            let new = now.saturating_add(left);
            if !left.is_zero() && !self.missed_lease_end && new.saturating_sub(*deadline) > JITTER {
                *deadline = new;
                self.informed = None;
            }
        }
        self.reported = now;
        if !self.has_ended && (guard.is_none() || self.informed != guard) {
            // If no new guard can start now, the next report tries again.
            let _ = self.send();
        }
        lease.filter(|lease| !lease.is_zero()).map_or(PAUSE_MAX, |lease| (lease / 10).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    fn send(&mut self) -> io::Result<()> {
        let message = match self.has_ended {
            true => Message::Forget { mark: &self.mark },
            false => Message::Watch { mark: &self.mark, group: self.group, deadline: self.deadline },
        };
        self.informed = Some(link::send(&message)?);
        Ok(())
    }
}
