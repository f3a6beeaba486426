//! A session lives for at least one timeout after its client's last message. The server renews the
//! session no later than a third of the timeout after that message.
//!
//! These two bounds hold only in a cluster without faults. Under faults, a session still lives for
//! a whole timeout after an answered handshake, and for two thirds of the timeout after an answered
//! ping.

use std::collections::BTreeMap;

use super::calls;
use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
        weather::Weather,
    },
    history::{MS, Machine, Time, zookeeper::Connection},
};

/// Maximum time for a renewal to be batched, proposed and applied.
const RENEWAL_MAX: Time = 1_000 * MS;
/// Maximum time until a server without faults reads a message, which may wait behind a pipeline.
const READ_MAX: Time = 1_000 * MS;
/// Maximum time that the cluster needs to recover after a fault is repaired or the voters change.
const RECOVERY_MAX: Time = 5_000 * MS;
/// If faults delay messages and syncs by more than this, a server may give up on a renewal.
const DELAY_MAX: Time = 100 * MS;

/// A message that a client sent.
struct Sent {
    at: Time,
    answered: Option<Time>,
    /// How long the session must stay alive if this message is answered, in thirds of the timeout.
    /// This minimum holds even under faults.
    thirds: u64,
}

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut sessions: BTreeMap<u64, (Time, Vec<Sent>)> = BTreeMap::new();
    for connection in &facts.history.zookeeper {
        let (_, sent) = sessions.entry(connection.session).or_insert((connection.timeout_ms * MS, Vec::new()));
        sent.extend(messages(connection));
    }
    let weather = Weather::of(facts);
    sessions.iter().for_each(|(id, (timeout, sent))| renewed_in_time(facts, &weather, (*id, *timeout), sent, findings));
    for (index, entry) in &facts.history.entries {
        let at = facts.shown_at(*index);
        for (id, (timeout, sent)) in entry.expired.iter().filter_map(|id| sessions.get_key_value(id)) {
            // Shorten the timeout by 1 %, since clocks may run fast.
            let lives = |thirds| timeout * thirds / 3 * 99 / 100;
            let is_early = |sent: &&Sent| {
                let is_owed = || is_calm(facts, &weather, sent.at, sent.at + timeout);
                at < sent.at + lives(sent.thirds) || (at < sent.at + lives(3) && sent.at < at && is_owed())
            };
            let was_answered = sent.iter().any(|sent| sent.answered.is_some_and(|then| then < at));
            findings.judged_if("zk_sessions: never early", was_answered);
            if let Some(sent) = sent.iter().filter(|sent| sent.answered.is_some_and(|then| then < at)).find(is_early) {
                findings.broken(at, format!("session {id} expired too soon after its message of {}", time(sent.at)));
            }
        }
        for (id, (timeout, sent)) in entry.renewed.iter().filter_map(|id| sessions.get_key_value(id)) {
            // Under faults, an unanswered message may reach the server at any time, and cause a
            // renewal. Most clients leave such messages behind, so they excuse nothing before that.
            let is_before_faults = at < facts.history.calm_until && weather.delay(0, at) <= DELAY_MAX;
            let read_by = |sent: &Sent| sent.answered.or(is_before_faults.then_some(sent.at + READ_MAX));
            let heard = sent.iter().filter(|sent| sent.at <= at).map(read_by);
            let Some(heard) = heard.collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max()) else { continue };
            let is_bound = is_before_faults || is_calm(facts, &weather, heard, at);
            findings.judged_if("zk_sessions: never late", is_bound);
            if is_bound && at > heard + timeout / 3 + RENEWAL_MAX {
                findings
                    .broken(at, format!("session {id} was renewed, but its client is silent since {}", time(heard)));
            }
        }
    }
}

/// Checks that a renewal follows each answered message, until the first fault.
fn renewed_in_time(facts: &Facts<'_>, weather: &Weather, session: (u64, Time), sent: &[Sent], findings: &mut Findings) {
    let ((id, timeout), history) = (session, facts.history);
    let entries = || history.entries.iter().map(|(index, entry)| (facts.shown_at(*index), entry));
    let ends = entries().filter(|(_, entry)| entry.closed.contains(&id) || entry.expired.contains(&id));
    let until = ends.map(|(at, _)| at).fold(history.calm_until.min(history.end), Time::min);
    // A handshake itself opens or renews the session.
    let greetings = sent.iter().filter(|sent| sent.thirds == 3).map(|sent| sent.at);
    let renewals = entries().filter(|(_, entry)| entry.renewed.contains(&id)).map(|(at, _)| at);
    let renewals = Vec::from_iter(renewals.chain(greetings));
    for (at, due) in sent.iter().filter_map(|sent| Some((sent.at, sent.answered? + timeout / 3 + RENEWAL_MAX))) {
        let is_owed = due < until && weather.delay(at, due) <= DELAY_MAX;
        findings.judged_if("zk_sessions: renewals", is_owed);
        if is_owed && !renewals.iter().any(|then| (at..=due).contains(then)) {
            findings.broken(due, format!("session {id} wasn't renewed for its message of {}", time(at)));
        }
    }
}

fn messages(connection: &Connection) -> Vec<Sent> {
    let greeted = connection.greeted;
    // The client sends nothing else until the handshake is answered. So the answer arrived no later
    // than the client's first request or ping.
    let first =
        connection.messages.first().map(|(at, _)| *at).into_iter().chain(connection.pings.first().copied()).min();
    let handshake = Sent { at: greeted, answered: first, thirds: 3 };
    let pings = connection.pings.iter().enumerate();
    let pings = pings.map(|(nth, at)| Sent { at: *at, answered: connection.pongs.get(nth).copied(), thirds: 2 });
    let calls = calls::of_connection(connection);
    let requests =
        calls.iter().map(|call| Sent { at: call.sent, answered: call.reply.map(|reply| reply.at), thirds: 0 });
    std::iter::once(handshake).chain(pings).chain(requests).collect()
}

/// Returns true if the servers and the links between them worked throughout the interval.
fn is_calm(facts: &Facts<'_>, weather: &Weather, from: Time, to: Time) -> bool {
    let mut broken = BTreeMap::new();
    for changed in facts.history.conditions.iter().take_while(|changed| changed.at <= to) {
        let (ends, is_broken) = changed.now.subject();
        if ends.iter().all(|end| matches!(end, Machine::Server(_))) {
            // A machine or link that was repaired recently still counts as broken, since the
            // cluster may still be recovering.
            broken.insert(ends, is_broken || changed.at + RECOVERY_MAX >= from);
        }
    }
    let mut changes = facts.history.voters.iter().map(|voters| facts.shown_at(voters.index));
    let has_same_voters = changes.all(|at| at > to || at + RECOVERY_MAX < from);
    has_same_voters && !broken.values().any(|is_broken| *is_broken) && weather.delay(from, to) <= DELAY_MAX
}
