//! The amount of each kind of work, drawn from the seed. In some worlds many workers contend for
//! one lock, while other worlds have no locks at all.

use rand::{Rng, RngExt};

use super::draw::{count, log_uniform};

/// The way in which workers share a lock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sharing {
    Exclusive,
    /// A read-write lock, where this fraction of the claims are readers.
    Readers(f64),
    /// A semaphore with this many permits.
    Permits(u32),
}

/// The amount of each kind of work. A field that counts workers gives the total over all clients,
/// and 0 disables that kind of worker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Weights {
    /// True in a small seed, whose workers rest briefly.
    pub is_small: bool,
    /// True if most direct calls go to the same server.
    pub has_favourite: bool,
    /// The approximate rate of calls, for all workers together.
    pub calls_per_second: f64,
    pub lockers: u64,
    /// The locks that the lockers take.
    pub locks: Vec<Sharing>,
    /// Longest time for which a lock is held, in milliseconds.
    pub hold_ms_max: f64,
    pub candidates: u64,
    /// The number of elections.
    pub elections: u64,
    pub observers: u64,
    /// Workers that open sessions with keys of their own, and let those sessions end.
    pub mortals: u64,
    pub writers: u64,
    pub readers: u64,
    /// The number of keys that writers and readers share.
    pub keys: u64,
    pub watchers: u64,
    pub describers: u64,
    /// Workers that compact the history.
    pub compactors: u64,
    /// The fraction of writers that write within sessions, so that the cluster recognizes retries.
    pub numbered: f64,
    /// The fraction of reads, writes, watches and observations that use etcd's API.
    pub by_etcd: f64,
    /// The fraction of waits that are given up.
    pub cancelled: f64,
    /// The fraction of locks and sessions that are abandoned to expire.
    pub abandoned: f64,
    /// Longest TTL, in milliseconds.
    pub ttl_ms_max: f64,
    /// Workers that release locks by force.
    pub breakers: u64,
    /// Work for which the public API has no calls.
    pub commands: Commands,
}

/// The amount of each kind of work that runs only in the simulated world. Each field is a number of
/// workers, as in [`Weights`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Commands {
    /// Workers that run transactions with every feature of the core.
    pub transactors: u64,
    /// Workers that take locks by transactions.
    pub claimers: u64,
    /// Workers that send ordered writes over sessions that are attached to connections.
    pub connected: u64,
    /// Workers whose writes depend on rules that another worker changes.
    pub ruled: u64,
    /// Workers that set permits and advance the revision.
    pub operators: u64,
    /// Workers that read watch streams without our client.
    pub raw_watchers: u64,
    /// Workers that take backups.
    pub archivists: u64,
    /// Workers that take locks and win elections by raw gRPC calls, to etcd's API and to ours.
    pub contenders: u64,
    /// Workers that list and describe locks, sessions and members.
    pub lookers: u64,
    /// Workers that send one request for a lock several times, and cancel the late copies.
    pub resenders: u64,
    /// Workers that resend old writes, and the openings of sessions.
    pub stragglers: u64,
    /// Workers that call `Lock.Hold`.
    pub holders: u64,
    /// Workers that read each of their writes at once.
    pub rereaders: u64,
}

/// The shortest TTL that the cluster allows, in milliseconds.
pub const TTL_MS_MIN: f64 = 500.0;

impl Weights {
    pub fn draw(rng: &mut impl Rng) -> Self {
        let lockers = some(rng, 0.85, 2, 32);
        let locks = count(rng, 1, 4);
        let mut weights = Self {
            is_small: false,
            has_favourite: false,
            calls_per_second: log_uniform(rng, 20.0, 100.0),
            lockers,
            locks: (0..locks).map(|_| sharing(rng)).collect(),
            hold_ms_max: log_uniform(rng, 50.0, 5_000.0),
            candidates: some(rng, 0.6, 2, 8),
            elections: count(rng, 1, 2),
            observers: some(rng, 0.4, 1, 2),
            mortals: some(rng, 0.6, 1, 6),
            writers: some(rng, 0.9, 1, 12),
            readers: some(rng, 0.9, 1, 8),
            keys: count(rng, 1, 12),
            watchers: some(rng, 0.8, 1, 8),
            describers: some(rng, 0.6, 1, 3),
            compactors: some(rng, 0.5, 1, 2),
            numbered: share(rng),
            cancelled: log_uniform(rng, 0.02, 0.4),
            abandoned: log_uniform(rng, 0.02, 0.4),
            ttl_ms_max: log_uniform(rng, 600.0, 10_000.0),
            breakers: some(rng, 0.3, 1, 1),
            commands: if cfg!(madsim) { Commands::draw(rng) } else { Commands::default() },
            by_etcd: [0.0, 0.2, 0.4, 0.7][rng.random_range(0..4)],
        };
        if weights.lockers + weights.candidates + weights.writers == 0 {
            weights.writers = 4;
        }
        weights
    }

    /// Draws the work of a small seed: a few workers around one subject, on one or two names. With
    /// all kinds at once, one worker often hides another's fault, as when it wakes a forgotten
    /// waiter.
    pub fn draw_small(rng: &mut impl Rng) -> Self {
        let mut weights = Self {
            is_small: true,
            has_favourite: rng.random_bool(0.4),
            calls_per_second: log_uniform(rng, 50.0, 120.0),
            // A lock that readers and writers share has the most kinds of queues.
            locks: (0..count(rng, 1, 2))
                .map(|_| if rng.random_bool(0.35) { Sharing::Readers(0.6) } else { sharing(rng) })
                .collect(),
            hold_ms_max: log_uniform(rng, 20.0, 800.0),
            elections: 1,
            keys: count(rng, 1, 2),
            cancelled: log_uniform(rng, 0.05, 0.6),
            abandoned: log_uniform(rng, 0.05, 0.5),
            ttl_ms_max: log_uniform(rng, 600.0, 2_500.0),
            ..Self::draw(rng).without_workers()
        };
        let [
            lockers,
            candidates,
            observers,
            mortals,
            writers,
            readers,
            watchers,
            describers,
            compactors,
            breakers,
            transactors,
            claimers,
            connected,
            ruled,
            operators,
            raw_watchers,
            archivists,
            contenders,
            lookers,
            resenders,
            stragglers,
            holders,
            rereaders,
        ] = weights.counts();
        // The first kind of each subject always runs, and each other kind in half the seeds.
        let kinds = match rng.random_range(0..9) {
            0 => vec![lockers, breakers, describers, lookers, archivists, operators, watchers],
            1 => vec![lockers, claimers, contenders, holders, breakers, operators],
            2 => vec![candidates, observers, contenders, describers, breakers],
            3 => vec![resenders, holders, stragglers, mortals],
            4 => vec![writers, readers, rereaders, compactors, archivists, stragglers],
            5 => vec![rereaders, readers, mortals, stragglers, lookers],
            6 => vec![writers, watchers, raw_watchers, compactors, mortals],
            7 => vec![transactors, connected, ruled, raw_watchers, watchers],
            _ => vec![contenders, holders, resenders, lockers, lookers],
        };
        for (place, workers) in kinds.into_iter().enumerate() {
            *workers = if place == 0 { count(rng, 3, 5) } else { some(rng, 0.55, 1, 3) };
        }
        // Watchers and compactors wake no waiter, so they can accompany any subject.
        weights.compactors += u64::from(rng.random_bool(0.3));
        weights.commands.raw_watchers += u64::from(rng.random_bool(0.5));
        weights.watchers += u64::from(rng.random_bool(0.3));
        weights
    }

    /// Adds two more subjects, on two locks of different modes. An idle cluster costs much of a
    /// small seed's time, so each fault should meet much work.
    #[must_use]
    pub fn broadened(mut self, rng: &mut impl Rng) -> Self {
        for mut other in [Self::draw_small(rng), Self::draw_small(rng)] {
            for (own, more) in self.counts().into_iter().zip(other.counts()) {
                *own = (*own).max(*more).min(3);
            }
        }
        // Nearly every promise shows in these kinds.
        self.writers = self.writers.max(2);
        self.readers = self.readers.max(2);
        self.watchers = 3;
        self.lockers = 4;
        self.commands.raw_watchers = 2;
        self.commands.operators = u64::from(rng.random_bool(0.5));
        self.numbered = self.numbered.clamp(0.5, 0.8);
        self.by_etcd = self.by_etcd.max(0.4);
        self.locks = vec![Sharing::Exclusive, Sharing::Readers(0.6), Sharing::Permits(rng.random_range(2..=3))];
        self.locks.rotate_left(rng.random_range(0..3));
        self.locks.truncate(2);
        self.calls_per_second *= 1.5;
        self
    }

    /// The number of workers of each kind.
    fn counts(&mut self) -> [&mut u64; 23] {
        let Commands {
            transactors,
            claimers,
            connected,
            ruled,
            operators,
            raw_watchers,
            archivists,
            contenders,
            lookers,
            resenders,
            stragglers,
            holders,
            rereaders,
        } = &mut self.commands;
        [
            &mut self.lockers,
            &mut self.candidates,
            &mut self.observers,
            &mut self.mortals,
            &mut self.writers,
            &mut self.readers,
            &mut self.watchers,
            &mut self.describers,
            &mut self.compactors,
            &mut self.breakers,
            transactors,
            claimers,
            connected,
            ruled,
            operators,
            raw_watchers,
            archivists,
            contenders,
            lookers,
            resenders,
            stragglers,
            holders,
            rereaders,
        ]
    }

    /// Keeps the names and the pace, for the workers that a profile adds.
    #[must_use]
    pub fn without_workers(self) -> Self {
        let Self { is_small, calls_per_second, locks, hold_ms_max, elections, keys, .. } = self;
        let Self { has_favourite, by_etcd, numbered, cancelled, abandoned, ttl_ms_max, .. } = self;
        let habits = Self { has_favourite, by_etcd, numbered, cancelled, abandoned, ttl_ms_max, ..Self::default() };
        Self { is_small, calls_per_second, locks, hold_ms_max, elections, keys, ..habits }
    }

    /// Adds the kinds of work that rare moments need. Adds no worker that changes the access rules:
    /// such a change wakes every waiter, which would hide a lost wake-up.
    #[must_use]
    pub fn with_every_kind(mut self) -> Self {
        let commands = &mut self.commands;
        for workers in [&mut self.lockers, &mut self.watchers, &mut commands.contenders, &mut self.writers] {
            *workers = (*workers).max(3);
        }
        commands.archivists = 1;
        self.numbered = self.numbered.max(0.5);
        self.hold_ms_max = self.hold_ms_max.max(1_500.0);
        self
    }

    /// Adjusts the other work for a world with Redis clients. Redis clients don't log in, so no
    /// worker may enforce access rules. With `alone`, there is no other work, and the log is idle
    /// whenever the Redis clients rest.
    #[must_use]
    pub fn beside_redis(self, alone: bool) -> Self {
        if alone { self.without_workers() } else { Self { commands: Commands { ruled: 0, ..self.commands }, ..self } }
    }

    /// Adjusts the other work for a world with sets of locks. At least three locks are used both in
    /// sets and by the workers that take single locks, including etcd's clients. The queues are
    /// kept short, so that sets are granted often.
    #[must_use]
    pub fn beside_sets(mut self) -> Self {
        self.locks.resize(self.locks.len().max(3), Sharing::Exclusive);
        self.lockers = self.lockers.clamp(2, 4);
        self.candidates = self.candidates.min(2);
        self.commands.contenders = self.commands.contenders.clamp(2, 3);
        self.commands.claimers = self.commands.claimers.min(1);
        self.hold_ms_max = self.hold_ms_max.min(500.0);
        self.ttl_ms_max = self.ttl_ms_max.min(4_000.0);
        self.abandoned = self.abandoned.min(0.1);
        self
    }

    /// Returns the number of workers.
    #[must_use]
    pub fn workers(&self) -> u64 {
        let Self {
            lockers, candidates, observers, mortals, writers, readers, watchers, describers, compactors, ..
        } = self;
        let known = lockers + candidates + observers + mortals + writers + readers + watchers + describers + compactors;
        let Commands { transactors, claimers, connected, ruled, operators, raw_watchers, .. } = self.commands;
        let Commands { archivists, contenders, lookers, resenders, rereaders, .. } = self.commands;
        let commanding = transactors + claimers + connected + ruled + operators + raw_watchers + archivists;
        known + commanding + contenders + lookers + resenders + rereaders + self.breakers
    }

    /// Returns a worker's usual pause between two calls.
    #[must_use]
    pub fn pause_ms(&self) -> f64 {
        // Don't count watchers and observers, which make hardly any calls.
        let calling = self.workers().saturating_sub(self.watchers + self.observers + self.commands.raw_watchers).max(1);
        calling as f64 * 1000.0 / self.calls_per_second
    }
}

impl Commands {
    fn draw(rng: &mut impl Rng) -> Self {
        Self {
            transactors: some(rng, 0.5, 1, 8),
            claimers: some(rng, 0.4, 1, 6),
            connected: some(rng, 0.4, 1, 4),
            ruled: some(rng, 0.4, 1, 4),
            operators: some(rng, 0.4, 1, 1),
            raw_watchers: some(rng, 0.5, 1, 3),
            archivists: some(rng, 0.4, 1, 1),
            contenders: some(rng, 0.4, 1, 6),
            lookers: some(rng, 0.4, 1, 2),
            resenders: some(rng, 0.9, 2, 3),
            stragglers: some(rng, 0.9, 1, 1),
            holders: some(rng, 0.9, 2, 2),
            rereaders: some(rng, 0.4, 1, 2),
        }
    }
}

/// With this probability, draws a count between the bounds. Otherwise returns 0.
fn some(rng: &mut impl Rng, probability: f64, low: u64, high: u64) -> u64 {
    let number = count(rng, low, high);
    if rng.random_bool(probability) { number } else { 0 }
}

fn share(rng: &mut impl Rng) -> f64 {
    [0.0, 0.2, 0.5, 0.8, 1.0][rng.random_range(0..5)]
}

fn sharing(rng: &mut impl Rng) -> Sharing {
    match rng.random_range(0..4) {
        0 | 1 => Sharing::Exclusive,
        2 => Sharing::Readers(rng.random_range(0.3..0.9)),
        _ => Sharing::Permits(rng.random_range(1..=4)),
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::SmallRng};

    use super::*;

    #[test]
    fn every_kind_of_work_is_enabled_in_some_worlds_and_disabled_in_others() {
        let drawn: Vec<Weights> = (0..200).map(|seed| Weights::draw(&mut SmallRng::seed_from_u64(seed))).collect();
        let kinds: [fn(&Weights) -> u64; 8] = [
            |weights| weights.lockers,
            |weights| weights.candidates,
            |weights| weights.mortals,
            |weights| weights.writers,
            |weights| weights.readers,
            |weights| weights.watchers,
            |weights| weights.describers,
            |weights| weights.compactors,
        ];
        for (place, kind) in kinds.iter().enumerate() {
            assert!(drawn.iter().any(|weights| kind(weights) == 0), "kind {place} is never off");
            assert!(drawn.iter().filter(|weights| kind(weights) > 0).count() > 60, "kind {place} is hardly ever on");
        }
        assert!(drawn.iter().all(|weights| weights.workers() > 0 && weights.pause_ms() > 0.0));
        assert_eq!(Weights::draw(&mut SmallRng::seed_from_u64(3)), drawn[3]);
    }
}
