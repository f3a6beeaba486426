//! The claim that a command asks for, and how messages refer to that claim.
//!
//! A lock and an election are both a queue of claims. Only the wording of their messages differs;
//! see [`Noun`].

use std::time::Duration;

use nix::sys::signal::Signal;
use ringfence_client::{Client, Lock, LockMode};

use crate::args::holding::{HoldArgs, LeaseArgs};
use crate::options::Optional;
use crate::output::escape;
use crate::output::failure::Failure;
use crate::owner::owner;
use crate::signals::exit_code;

/// The kind of thing that a command claims. The kind selects the wording of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noun {
    /// A lock, or a set of locks.
    Lock,
    /// The leadership of an election.
    Leadership,
    /// The lock that `ringfence once` holds during its run.
    Run,
}

impl Noun {
    /// The error name that `--json` reports if the claim is lost.
    pub fn lost_reason(self) -> &'static str {
        match self {
            Self::Lock | Self::Run => "LOCK_LOST",
            Self::Leadership => "LEADERSHIP_LOST",
        }
    }
}

/// The claim to make.
pub struct Request<'a> {
    pub noun: Noun,
    pub name: &'a str,
    pub mode: LockMode,
    /// The additional locks, if several locks are acquired together.
    pub others: &'a [(String, LockMode)],
    pub value: &'a [u8],
    pub lease: LeaseArgs,
    /// The maximum wait. Zero tries once, and `None` waits without a limit.
    pub wait: Option<Duration>,
    pub priority: Option<u16>,
    pub yield_after: Option<Duration>,
    /// The candidate has had a term, so a missing right is no mistake in its settings.
    pub has_led: bool,
    /// The purpose to show in the session's owner description, such as the program's name.
    pub purpose: String,
}

impl<'a> Request<'a> {
    /// Creates a request for an exclusive claim on one name, without a value.
    pub fn new(noun: Noun, name: &'a str, HoldArgs { lease, wait }: HoldArgs, purpose: String) -> Self {
        let mode = LockMode::Exclusive;
        Self {
            noun,
            name,
            mode,
            others: &[],
            value: b"",
            lease,
            wait,
            priority: None,
            yield_after: None,
            has_led: false,
            purpose,
        }
    }

    /// All lock names, in the order of the command line.
    pub fn names(&self) -> impl Iterator<Item = &'a str> {
        [self.name].into_iter().chain(self.others.iter().map(|(name, _)| name.as_str()))
    }

    /// Builds the client library's lock request, without a limit for the wait.
    pub fn lock(&self, client: &Client) -> Lock {
        let mut lock = client.lock(self.name).mode(self.mode).value(self.value);
        for (name, mode) in self.others {
            lock = if *mode == LockMode::Shared { lock.and_shared(name) } else { lock.and(name) };
        }
        let lock = lock.with_option(self.lease.max_hold, Lock::max_hold).with_option(self.priority, Lock::priority);
        lock.ttl(self.lease.ttl).owner(owner(&self.purpose))
    }

    /// Describes the claim for messages, such as "the lock `deploy`".
    pub fn words(&self) -> String {
        let names: Vec<String> = self.names().map(|name| format!("`{}`", escape(name.as_bytes()))).collect();
        let kind = match self.noun {
            Noun::Lock if names.len() > 1 => "lock set",
            Noun::Lock => "lock",
            Noun::Leadership => "leadership of",
            Noun::Run => "lock of the run",
        };
        format!("the {kind} {}", names.join(" + "))
    }

    /// Returns the failure to report when a signal interrupts the wait for the claim.
    pub fn interrupted(&self, signal: Signal) -> Failure {
        let message = format!("{signal} while waiting for {}; the claim is withdrawn", self.words());
        Failure::new(exit_code(signal as i32), "INTERRUPTED", message)
            .next("run it again to wait again, at the end of the queue")
    }
}
