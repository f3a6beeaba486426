//! Cuts and delays links, and sets the faults of messages.

use std::{collections::BTreeMap, time::Duration};

use madsim::net::NetSim;

use super::{Machine, MessageFaults, Odds, World};
use crate::history::Condition;

impl World {
    /// Cuts or repairs one direction of a link. Returns false if nothing changed.
    pub fn link(&self, from: Machine, to: Machine, up: bool) -> bool {
        let mut inner = self.inner();
        let (Some(one), Some(other)) = (inner.machines.get(&from).copied(), inner.machines.get(&to).copied()) else {
            return false;
        };
        let changed = if up { inner.net.cut.remove(&(from, to)) } else { inner.net.cut.insert((from, to)) };
        if changed {
            let set = if up { NetSim::unclog_link } else { NetSim::clog_link };
            set(&NetSim::current(), one, other);
            let condition = if up { Condition::Mended } else { Condition::Cut };
            self.recorder().condition(condition(from, to));
        }
        changed
    }

    /// Delays the messages in one direction. Zero ends the delay.
    pub fn slow_link(&self, from: Machine, to: Machine, late: Duration) -> bool {
        let before = {
            let slow = &mut self.inner().net.slow;
            if late.is_zero() { slow.remove(&(from, to)) } else { slow.insert((from, to), late) }
        };
        self.note_weather();
        before.unwrap_or_default() != late
    }

    /// Drops the entries and snapshots from one server to another, as a wrong MTU does.
    pub fn drop_large(&self, from: u64, to: u64) {
        self.inner().net.narrow.insert((Machine::Server(from), Machine::Server(to)));
        self.note_weather();
    }

    /// Lets every stream of entries to a server hang, or ends that.
    pub fn withhold_entries(&self, id: u64, withheld: bool) {
        match withheld {
            true => self.inner().net.behind.insert(id),
            false => self.inner().net.behind.remove(&id),
        };
        self.note_weather();
    }

    /// Delivers each forwarded batch again after this time, as a proxy between members may.
    pub fn repeat_forwarded(&self, late: Duration) {
        self.inner().net.forwards_repeat_after = Some(late);
    }

    /// Makes each of a snapshot's first chunks take this long. Zero ends that.
    pub fn slow_snapshots(&self, gap: Duration) {
        self.inner().net.snapshot_gap = gap;
        self.note_weather();
    }

    /// Returns true if any link drops entries.
    #[must_use]
    pub fn drops_large(&self) -> bool {
        !self.inner().net.narrow.is_empty()
    }

    /// Sets the duration of a server's syncs. Returns false if there is no such server.
    pub fn sync_time(&self, id: u64, time: Duration) -> bool {
        let Some(disk) = self.disk(id) else { return false };
        disk.set_sync_time(time);
        self.inner().net.syncs.insert(id, time);
        self.note_weather();
        true
    }

    /// Sets a server's delay before it applies committed entries. Returns false if nothing changed.
    pub fn apply_time(&self, id: u64, time: Duration) -> bool {
        let before = self.inner().net.applies.insert(id, time);
        self.note_weather();
        before.unwrap_or_default() != time
    }

    /// Sets a server's delay in learning that a quorum has confirmed a linearizable read.
    pub fn confirm_time(&self, id: u64, time: Duration) {
        self.inner().net.confirmations.insert(id, time);
    }

    /// Lets a server's syncs, applies and snapshots go on, if a past fault still holds them up.
    pub fn end_delays(&self, id: u64) {
        let waiters = self.inner().net.held_up.remove(&id);
        waiters.into_iter().flatten().for_each(|waiter| _ = waiter.send(()));
    }

    pub(super) fn note_weather(&self) {
        let net = &self.inner().net;
        let (late, lossy) = net.weather();
        self.recorder().weather(late, lossy);
        let has_trouble = net.faults.clients != Odds::default() || !net.disturbances.is_empty();
        let now = self.recorder().now();
        self.recorder().add(|history| history.client_trouble.push((now, has_trouble)));
    }

    /// Sets the message faults from now on.
    pub fn messages(&self, faults: MessageFaults) {
        self.inner().net.faults = faults;
        self.note_weather();
    }

    /// Returns the number of messages that each kind of fault affected.
    #[must_use]
    pub fn troubled(&self) -> BTreeMap<&'static str, u64> {
        self.inner().net.troubled.clone()
    }

    /// Returns the links between servers that are cut or slow, with the delays of the slow ones.
    #[must_use]
    pub fn broken_links(&self) -> Vec<(u64, u64, Option<Duration>)> {
        let net = &self.inner().net;
        let all =
            net.cut.iter().map(|link| (link, None)).chain(net.slow.iter().map(|(link, late)| (link, Some(*late))));
        all.filter_map(|(link, late)| match *link {
            (Machine::Server(from), Machine::Server(to)) => Some((from, to, late)),
            _ => None,
        })
        .collect()
    }

    /// Repairs all links, and lets all messages arrive.
    pub fn heal_network(&self) {
        let cut = self.inner().net.cut.clone();
        for (from, to) in cut {
            self.link(from, to, true);
        }
        self.inner().net.slow.clear();
        self.inner().net.narrow.clear();
        self.inner().net.forwards_repeat_after = None;
        self.inner().net.disturbances.clear();
        self.messages(MessageFaults::default());
    }

    /// Cuts or repairs every link between the two sides, in both directions.
    pub fn links(&self, one_side: &[Machine], other_side: &[Machine], up: bool) {
        for one in one_side {
            for other in other_side {
                self.link(*one, *other, up);
                self.link(*other, *one, up);
            }
        }
    }
}
