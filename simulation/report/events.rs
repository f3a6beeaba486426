//! Flattens a history into events, each with a time and a lane (the part of the world in which it
//! happened).

use std::collections::{BTreeMap, BTreeSet};

use super::words;
use crate::history::{Applied, Condition, Entry, History, Machine, Server, Time};

/// Where an event happened. Each lane is a column or row of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// A fault, or a link being cut or repaired.
    World,
    Server(Server),
    /// An event on any client.
    Clients,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub at: Time,
    pub lane: Lane,
    pub text: String,
}

/// Returns all events in order of time. Entries that a server applied in quick succession are
/// merged into one event.
#[must_use]
pub fn events(history: &History) -> Vec<Event> {
    let mut all = Events::default();
    all.faults(history);
    all.conditions(history);
    for led in &history.leaders {
        all.add(led.from, Lane::Server(led.server), format!("LEADS in term {}", led.term >> 8));
    }
    all.applied(history);
    for call in &history.calls {
        let what = format!("{}: {}", call.client, words::action(&call.action));
        all.add(call.start, Lane::Clients, format!("{what} …"));
        all.add(call.end, Lane::Clients, format!("{what} → {}", words::ended(&call.ended)));
    }
    all.beliefs(history);
    all.watches(history);
    for noted in &history.patterns {
        all.add(noted.at, Lane::Clients, format!("{}: process {}: {:?}", noted.client, noted.process, noted.note));
    }
    for connection in &history.zookeeper {
        for (at, message) in &connection.messages {
            all.add(*at, Lane::Clients, format!("{}: {} {message}", connection.client, connection.session));
        }
    }
    for call in &history.redis.calls {
        all.add(call.end, Lane::Clients, call.to_string());
    }
    for tally in &history.redis.tallies {
        all.add(tally.end, Lane::Clients, format!("{}: tally {} → {:?}", tally.client, tally.id, tally.outcome));
    }
    for tried in &history.liveness {
        all.add(tried.from, Lane::Clients, format!("must work from here on: {}", tried.what));
        if let Some(done) = tried.done {
            all.add(done, Lane::Clients, format!("works: {}", tried.what));
        }
    }
    // The sort is stable, so simultaneous events keep their order.
    all.0.sort_by_key(|event| event.at);
    all.0
}

/// Returns all servers that appear in a history, in order of their ids.
#[must_use]
pub fn servers(history: &History) -> Vec<Server> {
    let mut all: BTreeSet<Server> = history.applied.iter().map(|by| by.server).collect();
    all.extend(history.leaders.iter().map(|led| led.server));
    all.extend(history.conditions.iter().filter_map(|changed| match changed.now {
        Condition::Up(Machine::Server(id)) | Condition::Down(Machine::Server(id)) => Some(id),
        _ => None,
    }));
    all.into_iter().collect()
}

#[derive(Default)]
struct Events(Vec<Event>);

impl Events {
    fn add(&mut self, at: Time, lane: Lane, text: String) {
        self.0.push(Event { at, lane, text });
    }

    fn faults(&mut self, history: &History) {
        // Nearly every world has drifting clocks.
        for fault in history.faults.iter().filter(|fault| fault.kind != "clock") {
            let none = if fault.effective { "" } else { " (without effect)" };
            self.add(fault.at, Lane::World, format!("{}{none}", fault.what));
        }
    }

    fn conditions(&mut self, history: &History) {
        for changed in &history.conditions {
            let at = changed.at;
            match changed.now {
                Condition::Up(machine) => self.machine(at, machine, "UP"),
                Condition::Down(machine) => self.machine(at, machine, "DOWN"),
                Condition::Paused(machine) => self.machine(at, machine, "PAUSED"),
                Condition::Cut(from, to) => self.link(at, "cut", from, to),
                Condition::Mended(from, to) => self.link(at, "mended", from, to),
            }
        }
    }

    fn machine(&mut self, at: Time, machine: Machine, word: &str) {
        match machine {
            Machine::Server(id) => self.add(at, Lane::Server(id), word.to_owned()),
            Machine::Client(client) => self.add(at, Lane::Clients, format!("{client}: {word}")),
        }
    }

    /// Merges the links that a partition cuts at one moment into one event.
    fn link(&mut self, at: Time, verb: &str, from: Machine, to: Machine) {
        let link = format!("{}→{}", machine(from), machine(to));
        match self.0.last_mut() {
            Some(last) if last.at == at && last.lane == Lane::World && last.text.starts_with(verb) => {
                last.text += &format!(" {link}")
            }
            _ => self.add(at, Lane::World, format!("{verb} {link}")),
        }
    }

    fn applied(&mut self, history: &History) {
        let mut told = BTreeSet::new();
        // For each server, the event that collects its most recently applied entries, as (position
        // of the event in the list, index of the first entry, index of the last entry).
        let mut runs: BTreeMap<Server, (usize, u64, u64)> = BTreeMap::new();
        for by in &history.applied {
            let lane = Lane::Server(by.server);
            if by.installed {
                runs.remove(&by.server);
                self.add(by.at, lane, format!("installed a snapshot of {}", by.index));
                continue;
            }
            let news = history.entries.get(&by.index).filter(|_| told.insert(by.index)).map(news).unwrap_or_default();
            match runs.get_mut(&by.server) {
                Some((place, from, until)) if news.is_empty() && by.index == *until + 1 && self.near(*place, by) => {
                    *until = by.index;
                    self.0[*place].text = format!("applied {from}–{until}");
                }
                _ => {
                    runs.insert(by.server, (self.0.len(), by.index, by.index));
                    self.add(by.at, lane, format!("applied {}{news}", by.index));
                    if !news.is_empty() {
                        runs.remove(&by.server);
                    }
                }
            }
        }
    }

    /// Returns true if the entry was applied within 50 ms of the event at this position.
    fn near(&self, place: usize, by: &Applied) -> bool {
        self.0.get(place).is_some_and(|event| by.at.saturating_sub(event.at) < super::SECOND / 20)
    }

    /// For each client and lock, adds events for the first and the last time at which the client
    /// believed that it owned the lock.
    fn beliefs(&mut self, history: &History) {
        let mut spans: BTreeMap<(u32, &str, u64), (Time, Time)> = BTreeMap::new();
        for belief in &history.beliefs {
            spans.entry((belief.client, &belief.lock, belief.token)).or_insert((belief.at, belief.at)).1 = belief.at;
        }
        for ((client, lock, token), (first, last)) in spans {
            self.add(first, Lane::Clients, format!("{client}: sees itself as owner of {lock}, token {token}"));
            if last > first {
                let text = format!("{client}: saw itself for the last time as owner of {lock}, token {token}");
                self.add(last, Lane::Clients, text);
            }
        }
    }

    fn watches(&mut self, history: &History) {
        for watch in &history.watches {
            let name = format!("{}: watch {}", watch.client, watch.prefix);
            let from = if watch.from == 0 { "now".to_owned() } else { format!("revision {}", watch.from) };
            self.add(watch.start, Lane::Clients, format!("{name} from {from} …"));
            for (at, told) in &watch.told {
                self.add(*at, Lane::Clients, format!("{name} → {}", words::told(told)));
            }
        }
    }
}

/// Formats a machine at one end of a link: `2` for server 2, and `c2` for client 2.
#[must_use]
pub fn machine(machine: Machine) -> String {
    match machine {
        Machine::Server(id) => id.to_string(),
        Machine::Client(client) => format!("c{client}"),
    }
}

/// Describes an entry's effects on sessions and locks.
fn news(entry: &Entry) -> String {
    let expired = entry.expired.iter().map(|session| format!("; session {session} EXPIRES"));
    let ended = entry.ended.iter().map(|(lock, _, token)| format!("; {lock}: {token} ends"));
    let granted =
        entry.granted.iter().map(|(lock, session, token)| format!("; {lock}: {token} OWNS, session {session}"));
    expired.chain(ended).chain(granted).collect()
}
