//! Delivery and faults of the byte streams between clients and servers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use rand::RngExt;
use ringfence_probes::hooks::{Fate, Transit};

use super::{
    Inner, Machine, World,
    net::{Net, Odds},
};

/// The latency of a segment in microseconds, the same as that of messages.
const USUAL_US: std::ops::Range<u64> = 1_000..10_000;
/// Connections break this many times less often than messages get lost, since a break affects many
/// calls.
const RARER: f64 = 4.0;
/// Longer than any client waits for a hanging connection.
const HANGS: Duration = Duration::from_secs(60);

/// A fault of connections.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trouble {
    /// They break between two messages.
    Breaks,
    /// They break inside of a message.
    Tears,
    /// They stall for at most this long.
    Stalls(Duration),
}

/// A fault that affects a share of the traffic between a server and its clients, until it is
/// dropped.
#[derive(Clone, Debug)]
pub struct Disturbance {
    server: u64,
    trouble: Trouble,
    share: f64,
    /// The number of times that it struck.
    struck: Arc<AtomicU64>,
}

impl World {
    /// Starts this trouble on the connections of a server's clients, for `permille` of a thousand
    /// segments.
    pub fn disturb(&self, server: u64, trouble: Trouble, permille: u32) -> Disturbance {
        let share = f64::from(permille.min(1000)) / 1000.0;
        let disturbance = Disturbance { server, trouble, share, struck: Arc::default() };
        self.inner().net.disturbances.push(disturbance.clone());
        self.note_weather();
        disturbance
    }

    /// Ends a disturbance, and returns how often it struck.
    pub fn calm(&self, disturbance: &Disturbance) -> u64 {
        self.inner().net.disturbances.retain(|other| !Arc::ptr_eq(&other.struck, &disturbance.struck));
        self.note_weather();
        disturbance.struck.load(Ordering::Relaxed)
    }
}

impl Inner {
    /// Decides the fate of a segment.
    pub(super) fn transit(&mut self, (from, to): (Machine, Machine)) -> Transit {
        let off =
            |machine| matches!(machine, Machine::Server(id) if self.servers.get(&id).is_some_and(|server| server.off));
        // A machine without power doesn't say that its connections have ended.
        if off(from) || off(to) { Transit::Stalls } else { self.net.transit(from, to) }
    }
}

impl Net {
    fn transit(&mut self, from: Machine, to: Machine) -> Transit {
        if self.cut.contains(&(from, to)) {
            return Transit::Stalls;
        }
        let slow = self.slow.get(&(from, to)).copied().unwrap_or_default();
        let late = Duration::from_micros(self.chance.random_range(USUAL_US)) + slow;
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
        let Odds { lose, lose_answer, hang, .. } = self.faults.clients;
        let odds =
            Odds { lose: lose / RARER, lose_answer: lose_answer / RARER, hang: hang / RARER, ..self.faults.clients };
        let (transit, name) = match self.draw(&odds) {
            Fate::Deliver => return Transit::Arrives(late),
            Fate::Delay(more) | Fate::Twice(more) => (Transit::Arrives(late + more), "delayed"),
            Fate::Lose => (Transit::Breaks { late, permille: 0 }, "lost"),
            Fate::LoseAnswer => (Transit::Breaks { late, permille: 1000 }, "answer lost"),
            Fate::Hang => (Transit::Arrives(HANGS), "hung"),
        };
        *self.troubled.entry(name).or_default() += 1;
        transit
    }
}
