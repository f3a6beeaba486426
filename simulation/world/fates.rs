//! Stores the network's active faults, and randomly decides the fate of each message and TCP
//! segment: whether it arrives, and when.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::channel::oneshot;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_probes::hooks::{Delivery, Message, THREAD_MS, Transit};

use super::plan::Plan;
use crate::history::{Machine, Time};

/// The latency of a segment in microseconds, the same as that of messages.
const LATENCY_US: std::ops::Range<u64> = 1_000..10_000;
/// The probability of losing a message is divided by this factor to get the probability of breaking
/// a connection, since one break affects many calls.
const RARER: f64 = 4.0;
/// The delay of a segment that hangs. It exceeds every client's timeout.
const HANGS: Duration = Duration::from_secs(60);
/// TCP resends a packet after 0.2 s, and again after this time, when any hiccup is over.
const RESENT_AFTER: Duration = Duration::from_millis(600);

/// The probability that a message suffers each kind of fault. A message without a fault arrives
/// normally.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Odds {
    /// The message arrives late, by up to [`Odds::late_max`].
    pub delay: f64,
    /// The message arrives twice, the second time late.
    pub twice: f64,
    /// The message never arrives, and the sender gets an error.
    pub lose: f64,
    /// The message arrives, and the sender waits for the answer until its deadline.
    pub lose_answer: f64,
    /// The message arrives, and the sender gets an error instead of the answer.
    pub sever: f64,
    /// The sender gets an error at once, and the message arrives late.
    pub stray: f64,
    /// The message never arrives, and the sender waits until its deadline.
    pub hang: f64,
    /// The longest delay.
    pub late_max: Duration,
}

impl Odds {
    /// The probability that a message's connection breaks, or its answer is lost.
    fn breaks(&self) -> f64 {
        self.lose + self.lose_answer + self.sever + self.stray
    }

    fn is_lossy(&self) -> bool {
        self.breaks() + self.hang > 0.0
    }

    /// The longest delay of a message that arrives.
    fn delay_max(&self) -> Duration {
        if self.delay + self.twice + self.stray > 0.0 { self.late_max } else { Duration::ZERO }
    }
}

/// The current fault probabilities of all messages.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MessageFaults {
    /// For messages between servers.
    pub servers: Odds,
    /// For messages from clients to servers.
    pub clients: Odds,
    /// For the writes that followers forward. `servers` applies to those that these spare.
    pub batches: Odds,
}

/// A fault of connections.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trouble {
    /// Connections break between two messages.
    Breaks,
    /// Connections break in the middle of a message.
    Tears,
    /// Connections stall for at most this long.
    Stalls(Duration),
}

/// A fault that affects a share of the traffic between a server and its clients, until
/// `World::calm` ends the fault.
#[derive(Clone, Debug)]
pub struct Disturbance {
    pub(super) server: u64,
    pub(super) trouble: Trouble,
    pub(super) share: f64,
    /// The number of times that the fault has struck.
    pub(super) struck: Arc<AtomicU64>,
}

/// The state of the network beyond what madsim keeps.
pub(super) struct Net {
    /// Cuts are so short that connections survive them.
    has_only_hiccups: bool,
    chance: SmallRng,
    round_trip: Duration,
    /// The longest time that a blocking thread adds, as when the leader reads its log.
    thread_time: Duration,
    kbit_per_s: u64,
    /// When each link between servers has sent all its bytes.
    busy_until: BTreeMap<(u64, u64), Duration>,
    /// For each link between servers, when each message was sent, and the earliest time at which
    /// its answer can be back. Omits the messages that get no answer.
    round_trips: BTreeMap<(u64, u64), Vec<(Time, Time)>>,
    pub(super) faults: MessageFaults,
    pub(super) slow: BTreeMap<(Machine, Machine), Duration>,
    /// How long each server's disk syncs take. A slow sync delays entries, just as a slow link
    /// does.
    pub(super) syncs: BTreeMap<u64, Duration>,
    /// Each server's delay before it applies committed entries.
    pub(super) applies: BTreeMap<u64, Duration>,
    /// Each server's delay in learning that a quorum has confirmed a linearizable read.
    pub(super) confirmations: BTreeMap<u64, Duration>,
    /// Each server's work that a fault holds up until the server's repair.
    pub(super) held_up: BTreeMap<u64, Vec<oneshot::Sender<()>>>,
    pub(super) cut: BTreeSet<(Machine, Machine)>,
    /// The links that drop entries, snapshots and large pings, and pass all small messages.
    pub(super) narrow: BTreeSet<(Machine, Machine)>,
    /// The servers to which streams of entries hang.
    pub(super) behind: BTreeSet<u64>,
    /// The time that each of a snapshot's first chunks takes.
    pub(super) snapshot_gap: Duration,
    /// The time after which each forwarded batch arrives a second time, if it does.
    pub(super) forwards_repeat_after: Option<Duration>,
    /// The active faults of connections.
    pub(super) disturbances: Vec<Disturbance>,
    /// The number of messages that each kind of fault affected.
    pub(super) troubled: BTreeMap<&'static str, u64>,
}

fn are_servers(one: Machine, other: Machine) -> bool {
    matches!((one, other), (Machine::Server(_), Machine::Server(_)))
}

/// Returns the fate of a segment that can't get through. Servers retransmit often, because the
/// checkers count a link as working from the moment of its repair.
pub(super) fn stalls(from: Machine, to: Machine) -> Transit {
    Transit::Stalls(Duration::from_millis(if are_servers(from, to) { 50 } else { 10_000 }))
}

impl Net {
    pub(super) fn new(plan: &Plan) -> Self {
        let chance = SmallRng::seed_from_u64(plan.seed ^ 0x6e65_7477_6f72_6b73);
        Self {
            has_only_hiccups: plan.hiccups,
            chance,
            round_trip: plan.round_trip,
            thread_time: 2 * Duration::from_millis(plan.limits.get(THREAD_MS).map_or(0, |ms| *ms as u64)),
            kbit_per_s: plan.kbit_per_s,
            busy_until: BTreeMap::new(),
            round_trips: BTreeMap::new(),
            faults: MessageFaults::default(),
            slow: BTreeMap::new(),
            syncs: BTreeMap::new(),
            applies: BTreeMap::new(),
            confirmations: BTreeMap::new(),
            held_up: BTreeMap::new(),
            cut: BTreeSet::new(),
            behind: BTreeSet::new(),
            narrow: BTreeSet::new(),
            snapshot_gap: Duration::ZERO,
            forwards_repeat_after: None,
            disturbances: Vec::new(),
            troubled: BTreeMap::new(),
        }
    }

    /// Returns the longest delay between servers, and whether messages get lost.
    pub(super) fn weather(&self) -> (Duration, bool) {
        let links = self.slow.iter().filter(|((from, to), _)| are_servers(*from, *to));
        let MessageFaults { servers, batches, .. } = &self.faults;
        let late = servers.delay_max().max(batches.delay_max());
        let slowest = links.map(|(_, late)| *late).max().unwrap_or_default();
        let sync = self.syncs.values().copied().max().unwrap_or_default();
        let apply = self.applies.values().copied().max().unwrap_or_default();
        (
            self.round_trip + self.thread_time + slowest + late + sync + apply,
            servers.is_lossy()
                || batches.is_lossy()
                || !self.narrow.is_empty()
                || !self.behind.is_empty()
                || !self.snapshot_gap.is_zero(),
        )
    }

    /// Servers sit in three regions, which are one, two and three thirds of the longest round trip
    /// apart. Only requests are delayed, so they bear the whole round trip.
    fn distance(&self, from: Machine, to: u64) -> Duration {
        match from {
            Machine::Server(from) if from % 3 != to % 3 => self.round_trip * (from % 3 + to % 3) as u32 / 3,
            _ => Duration::ZERO,
        }
    }

    /// Queues bytes on a link, and returns the time until they have left.
    pub(super) fn send_time(&mut self, link: (u64, u64), bytes: usize, now: Duration) -> Duration {
        let time = Duration::from_micros((bytes as u64 * 8000).checked_div(self.kbit_per_s).unwrap_or(0));
        let until = self.busy_until.entry(link).or_default();
        *until = now.max(*until) + time;
        *until - now
    }

    /// Returns the servers from which `from` can have an answer by `now` to a message that it sent
    /// at or after `since`.
    pub(super) fn answered(&self, from: u64, since: Time, now: Time) -> impl Iterator<Item = u64> {
        self.round_trips.range((from, 0)..=(from, u64::MAX)).filter_map(move |((_, to), trips)| {
            trips.iter().rev().take_while(|(sent, _)| *sent >= since).any(|(_, back)| *back <= now).then_some(*to)
        })
    }

    /// Draws the fate of a message that is sent `now`.
    pub(super) fn fate(&mut self, from: Machine, message: Message, now: Time) -> Delivery {
        let fate = self.draw_fate(from, message);
        let late = match fate {
            Delivery::Deliver | Delivery::Twice(_) => 0,
            Delivery::Delay(late) => late.as_nanos() as Time,
            Delivery::Lose | Delivery::LoseAnswer | Delivery::Sever | Delivery::Stray(_) | Delivery::Hang => {
                return fate;
            }
        };
        if let Machine::Server(from) = from {
            self.round_trips.entry((from, message.to)).or_default().push((now, now + late + LATENCY_US.start * 1000));
        }
        fate
    }

    fn draw_fate(&mut self, from: Machine, message: Message) -> Delivery {
        let to = Machine::Server(message.to);
        // Let a call over a cut link go unanswered, as on a real network. Left to madsim, the call
        // would fail at once. Streams need no special handling: madsim stalls their messages, as
        // TCP does.
        if !matches!(message.kind, "stream" | "snapshot") {
            if self.cut.contains(&(from, to)) {
                return if self.has_only_hiccups { Delivery::Delay(RESENT_AFTER) } else { Delivery::Hang };
            }
            if self.cut.contains(&(to, from)) {
                return Delivery::LoseAnswer;
            }
        }
        if matches!(message.kind, "stream" | "snapshot" | "ping") && self.narrow.contains(&(from, to)) {
            return Delivery::Hang;
        }
        if message.kind == "stream" && self.behind.contains(&message.to) {
            // openraft keeps a follower's entries until its stream fails, here by a timeout.
            return Delivery::Hang;
        }
        if let Some(late) = self.forwards_repeat_after.filter(|_| message.kind == "batch") {
            return Delivery::Twice(late);
        }
        let odds = if message.from == 0 { self.faults.clients } else { self.faults.servers };
        let of_batch = if message.kind == "batch" { self.faults.batches } else { Odds::default() };
        let drawn = match self.draw(&of_batch) {
            Delivery::Deliver => self.draw(&odds),
            fate => fate,
        };
        // Duplicate only votes and appends. TCP creates no duplicates, so only Raft's own messages
        // are required to tolerate them.
        let fate = match drawn {
            Delivery::Twice(late) if !matches!(message.kind, "vote" | "append") => Delivery::Delay(late),
            fate => fate,
        };
        let slow = self.slow.get(&(from, to)).copied().unwrap_or_default();
        let far = self.distance(from, message.to);
        let (fate, name) = match fate {
            Delivery::Deliver if slow.is_zero() => {
                return if far.is_zero() { Delivery::Deliver } else { Delivery::Delay(far) };
            }
            Delivery::Deliver => (Delivery::Delay(slow + far), "slow"),
            Delivery::Delay(late) => (Delivery::Delay(late + slow + far), "delayed"),
            Delivery::Twice(late) => (Delivery::Twice(late), "twice"),
            Delivery::Lose => (Delivery::Lose, "lost"),
            Delivery::LoseAnswer => (Delivery::LoseAnswer, "answer lost"),
            Delivery::Sever => (Delivery::Sever, "severed"),
            Delivery::Stray(late) => (Delivery::Stray(late + slow + far), "strayed"),
            Delivery::Hang => (Delivery::Hang, "hung"),
        };
        *self.troubled.entry(name).or_default() += 1;
        fate
    }

    fn draw(&mut self, odds: &Odds) -> Delivery {
        if *odds == Odds::default() {
            return Delivery::Deliver;
        }
        let mut draw: f64 = self.chance.random();
        let late = odds.late_max.mul_f64(self.chance.random());
        let fates = [
            (odds.delay, Delivery::Delay(late)),
            (odds.twice, Delivery::Twice(late)),
            (odds.lose, Delivery::Lose),
            (odds.lose_answer, Delivery::LoseAnswer),
            (odds.hang, Delivery::Hang),
            (odds.sever, Delivery::Sever),
            (odds.stray, Delivery::Stray(late)),
        ];
        for (odds, fate) in fates {
            if draw < odds {
                return fate;
            }
            draw -= odds;
        }
        Delivery::Deliver
    }

    /// Each message on a link between servers has had its own [fate](Net::fate), with all delays.
    /// While messages get lost, the link also breaks at any byte, with answers in flight.
    fn transit_between_servers(&mut self) -> Transit {
        let late = Duration::from_micros(self.chance.random_range(LATENCY_US));
        if !self.chance.random_bool(self.faults.servers.breaks() / RARER) {
            return Transit::Arrives(late);
        }
        *self.troubled.entry("reset").or_default() += 1;
        Transit::Breaks { late, permille: self.chance.random_range(0..2000).min(1000) }
    }

    /// Draws the fate of a TCP segment.
    pub(super) fn transit(&mut self, from: Machine, to: Machine) -> Transit {
        if self.cut.contains(&(from, to)) {
            return stalls(from, to);
        }
        if are_servers(from, to) {
            return self.transit_between_servers();
        }
        let slow = self.slow.get(&(from, to)).copied().unwrap_or_default();
        let late = Duration::from_micros(self.chance.random_range(LATENCY_US)) + slow;
        for disturbance in &self.disturbances {
            let meant = [from, to].contains(&Machine::Server(disturbance.server));
            if !meant || !self.chance.random_bool(disturbance.share) {
                continue;
            }
            disturbance.struck.fetch_add(1, Ordering::Relaxed);
            return match disturbance.trouble {
                // The last message arrives whole, or not at all.
                Trouble::Breaks => Transit::Breaks { late, permille: if self.chance.random() { 1000 } else { 0 } },
                Trouble::Tears => Transit::Breaks { late, permille: self.chance.random_range(1..1000) },
                Trouble::Stalls(most) => Transit::Arrives(late + most.mul_f64(self.chance.random())),
            };
        }
        let mut odds = self.faults.clients;
        for share in [&mut odds.lose, &mut odds.lose_answer, &mut odds.sever, &mut odds.stray, &mut odds.hang] {
            *share /= RARER;
        }
        let (transit, name) = match self.draw(&odds) {
            Delivery::Deliver => return Transit::Arrives(late),
            Delivery::Delay(more) | Delivery::Twice(more) => (Transit::Arrives(late + more), "delayed"),
            Delivery::Lose => (Transit::Breaks { late, permille: 0 }, "lost"),
            Delivery::LoseAnswer => (Transit::Breaks { late, permille: 1000 }, "answer lost"),
            Delivery::Sever => (Transit::Breaks { late, permille: 1000 }, "severed"),
            Delivery::Stray(more) => (Transit::Breaks { late: late + more, permille: 1000 }, "strayed"),
            Delivery::Hang => (Transit::Arrives(HANGS), "hung"),
        };
        *self.troubled.entry(name).or_default() += 1;
        transit
    }
}
