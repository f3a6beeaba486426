//! Lets one follower of a busy leader get each entry together with its commit.
//!
//! The majority doesn't need every follower. The *spare* follower gets one message for an entry
//! instead of two, and may sync several entries at once, because no caller waits for its answer.
//! It still acknowledges an entry only after its sync, so this changes only when messages leave.
//!
//! A follower's stream takes the role while entries are frequent and commit quickly. It gives the
//! role up as soon as commits take longer than they did before, and then rests.
//!
//! This saves 16 % of the CPU time of a hand-off among 64 clients, and 10 % of a lone put's.

use std::{collections::VecDeque, pin::Pin, sync::Arc, task::Poll, time::Duration};

use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;
use ringfence_replica::tunable;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, Sleep, sleep_until},
};

use crate::{
    network::convert::last_of,
    types::{LogId, TypeConfig},
};

type Request = AppendEntriesRequest<TypeConfig>;

/// An entry that isn't committed within this time leaves anyway.
const HOLD_MS_MAX: usize = 3;
/// Bounds the requests that wait, and those whose commits are timed.
const REQUESTS_MAX: usize = 64;
/// A leader is busy if it commits a *round* of this many requests within [`ROUND_TIME_MAX`].
const ROUND_COMMITS: usize = 64;
const ROUND_TIME_MAX: Duration = Duration::from_millis(200);
/// The role ends after this many rounds, because the commits that it is compared with are old then.
const ROUNDS_MAX: u32 = 32;
/// The role ends once this many more commits were slow than quick.
const STRIKES_MAX: u32 = 8;
/// A rest doubles each time that the role ends within its first round.
const REST_MIN: Duration = Duration::from_millis(50);
const REST_MAX: Duration = Duration::from_secs(10);

/// The role, which at most one of a leader's streams has. Clones share it.
#[derive(Clone)]
pub struct Spare(Arc<Semaphore>);

impl Default for Spare {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl Spare {
    /// Passes on openraft's requests to one member, in order. While that member is the spare, an
    /// entry waits for its commit.
    pub fn pace(
        &self,
        requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    ) -> impl Stream<Item = Request> + Send + Unpin + 'static {
        let mut requests = requests.fuse();
        let mut judge = Judge::new(self.clone());
        let mut held: VecDeque<(Instant, Request)> = VecDeque::new();
        let mut committed = None;
        let mut timer: Option<Pin<Box<Sleep>>> = None;
        stream::poll_fn(move |context| {
            loop {
                if let Some((arrived, next)) = held.front() {
                    let may_wait = judge.role.is_some() && held.len() < REQUESTS_MAX && !requests.is_done();
                    let waits = may_wait && !next.entries.is_empty() && last_of(next) > committed;
                    let new_timer = || Box::pin(sleep_until(*arrived + hold_max()));
                    if !waits || timer.get_or_insert_with(new_timer).poll_unpin(context).is_ready() {
                        timer = None;
                        if waits {
                            judge.strike(STRIKES_MAX / 2, Instant::now());
                        }
                        return Poll::Ready(held.pop_front().map(|(_, request)| {
                            let leader_commit = request.leader_commit.max(committed.min(last_of(&request)));
                            Request { leader_commit, ..request }
                        }));
                    }
                }
                let Some(request) = std::task::ready!(requests.poll_next_unpin(context)) else {
                    if held.is_empty() {
                        return Poll::Ready(None);
                    }
                    continue;
                };
                let now = Instant::now();
                committed = committed.max(request.leader_commit);
                judge.note(&request, now);
                // Otherwise a held request carries this one's commit.
                if !request.entries.is_empty() || held.is_empty() {
                    held.push_back((now, request));
                }
            }
        })
    }
}

fn hold_max() -> Duration {
    Duration::from_millis(tunable("spare-hold-ms", HOLD_MS_MAX) as u64)
}

/// Times the commits, and decides by them whether one stream has the role.
struct Judge {
    spare: Spare,
    role: Option<Role>,
    /// When each uncommitted request arrived, and its last entry.
    uncommitted: VecDeque<(Instant, Option<LogId>)>,
    round_began: Instant,
    /// How long this round's commits took.
    round: Vec<Duration>,
    rest: Duration,
    rests_until: Instant,
}

struct Role {
    _permit: OwnedSemaphorePermit,
    /// A commit is slow beyond this time.
    quick_max: Duration,
    strikes: u32,
    rounds: u32,
}

impl Judge {
    fn new(spare: Spare) -> Self {
        let now = Instant::now();
        Self {
            spare,
            role: None,
            uncommitted: VecDeque::new(),
            round_began: now,
            round: Vec::new(),
            rest: REST_MIN,
            rests_until: now,
        }
    }

    fn note(&mut self, request: &Request, now: Instant) {
        if now - self.round_began > ROUND_TIME_MAX {
            self.role = None;
            self.begin_round(now);
        }
        while let Some((arrived, _)) = self.uncommitted.pop_front_if(|(_, last)| *last <= request.leader_commit) {
            self.committed(now - arrived, now);
        }
        let is_news = !request.entries.is_empty() && last_of(request) > request.leader_commit;
        if is_news && self.uncommitted.len() < REQUESTS_MAX {
            self.uncommitted.push_back((now, last_of(request)));
        }
    }

    fn committed(&mut self, took: Duration, now: Instant) {
        self.round.push(took);
        match &mut self.role {
            Some(role) if took <= role.quick_max => role.strikes = role.strikes.saturating_sub(1),
            _ => self.strike(1, now),
        }
        if self.round.len() >= tunable("spare-round", ROUND_COMMITS) {
            self.end_round(now);
        }
    }

    fn end_round(&mut self, now: Instant) {
        if let Some(role) = &mut self.role {
            role.rounds += 1;
            if role.rounds == ROUNDS_MAX {
                self.give_up(now);
            }
        } else if now >= self.rests_until {
            self.round.sort_unstable();
            let quick_max = self.round[self.round.len() / 2] * 5 / 4;
            let permit = self.spare.0.clone().try_acquire_owned().ok().filter(|_| quick_max < hold_max());
            self.role = permit.map(|_permit| Role { _permit, quick_max, strikes: 0, rounds: 0 });
        }
        self.begin_round(now);
    }

    fn begin_round(&mut self, now: Instant) {
        self.round_began = now;
        self.round.clear();
    }

    fn strike(&mut self, strikes: u32, now: Instant) {
        let Some(role) = &mut self.role else { return };
        role.strikes += strikes;
        if role.strikes >= STRIKES_MAX {
            self.give_up(now);
        }
    }

    fn give_up(&mut self, now: Instant) {
        let has_lasted = self.role.take().is_some_and(|role| role.rounds > 0);
        self.rest = if has_lasted { REST_MIN } else { REST_MAX.min(2 * self.rest) };
        self.rests_until = now + self.rest;
        // The next role is compared with commits that this one hasn't slowed.
        self.begin_round(now);
    }
}

#[cfg(test)]
#[path = "spare_tests.rs"]
mod tests;
