//! A stream's versions have no gaps, and each consumer reacts to each event once, in order.
//!
//! Writers append unique numbers to the streams `in-…`. Each consumer copies every number into its
//! own stream `out-CONSUMER`. The consumer fails on events of the kind `Poison`, so those events
//! must be parked (set aside) instead.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    checkers::{Findings, facts::Facts},
    history::{
        Time,
        patterns::{NAME, Note},
    },
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Handled {
    Copied(u64),
    Parked(u64),
}

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let prefix = format!("{NAME}~stream/");
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let data = |event: &Value| event["data"].as_u64().unwrap_or_default();
    let mut streams: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let mut consumers: BTreeMap<&str, Vec<(Time, Handled)>> = BTreeMap::new();
    let (mut due, mut seen) = (Vec::new(), BTreeSet::new());
    for (index, version) in &facts.versions {
        let Some(key) = version.key.strip_prefix(&prefix) else { continue };
        let at = facts.shown_at(*index);
        match (&key.split('/').collect::<Vec<_>>()[..], version.value.as_deref().map(json)) {
            (&["of", stream, number], Some(event)) => {
                let (events, data) = (streams.entry(stream).or_default(), data(&event));
                if number.parse() != Ok(events.len() + 1) {
                    findings.broken(at, format!("{key} follows version {}", events.len()));
                }
                events.push(data);
                if let Some(consumer) = stream.strip_prefix("out-") {
                    consumers.entry(consumer).or_default().push((at, Handled::Copied(data)));
                } else if seen.insert(data) {
                    due.push(if event["kind"] == "Poison" { Handled::Parked(data) } else { Handled::Copied(data) });
                } else {
                    findings.broken(at, format!("{key} repeats the event {data}"));
                }
            }
            (&["of", stream, number], None) if number.parse().ok() == streams.get(stream).map(Vec::len) => {
                findings.broken(at, format!("{key} was deleted, though it is the last event"));
            }
            (&["parked", consumer, _], Some(parked)) => {
                let event = json(parked["record"].as_str().unwrap_or_default());
                consumers.entry(consumer).or_default().push((at, Handled::Parked(data(&event))));
            }
            (&["at", consumer], _) => _ = consumers.entry(consumer).or_default(),
            _ => {}
        }
    }
    for (consumer, handled) in consumers {
        findings.judged_many("streams: reactions", due.len());
        if let Some((place, (at, got))) =
            handled.iter().enumerate().find(|(place, got)| due.get(*place) != Some(&got.1))
        {
            findings.broken(*at, format!("consumer {consumer} has {got:?} where {:?} is due", due.get(place)));
        } else if let Some(missing) = due.get(handled.len()) {
            findings.broken(facts.history.end, format!("consumer {consumer} never got to {missing:?}"));
        }
    }
    for noted in &facts.history.patterns {
        let Note::Appended { stream, version, data } = &noted.note else { continue };
        let stored = streams.get(stream.as_str()).and_then(|events| events.get(version.checked_sub(1)? as usize));
        findings.judged("streams: appends");
        if stored != Some(data) {
            findings.broken(noted.at, format!("{data} was acknowledged as {stream}/{version}, which is {stored:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checkers::hand::*, history::History};

    /// Builds a history that stores these events, each given as a key and its data. If the data is
    /// 0, the key is deleted instead.
    fn stored(events: &[(&str, u64)]) -> History {
        let entries = (1..).zip(events).map(|(at, (key, data))| {
            let value = (*data > 0).then(|| format!(r#"{{"data":{data}}}"#));
            (at, changes(&[version(at, &format!("fleet~stream/of/{key}"), value.as_deref())]))
        });
        logged(noted([(9, 1, Note::Appended { stream: "in".into(), version: 1, data: 7 })]), entries.collect())
    }

    #[test]
    fn wrong_versions_are_rejected() {
        accepts(check, &stored(&[("in/1", 7), ("in/2", 8), ("in/1", 0)]));
        rejects(check, &stored(&[("in/1", 7), ("in/3", 8)]), "follows version 1");
        rejects(check, &stored(&[("in/1", 7), ("in/2", 7)]), "repeats");
        rejects(check, &stored(&[("in/1", 7), ("in/1", 0)]), "last event");
        rejects(check, &stored(&[("in/1", 8)]), "acknowledged");
    }

    #[test]
    fn wrong_reactions_are_rejected() {
        let reacted = |reactions: &[(&str, u64)]| stored(&[&[("in/1", 7), ("in/2", 8)], reactions].concat());
        accepts(check, &reacted(&[("out-a/1", 7), ("out-a/2", 8)]));
        rejects(check, &reacted(&[("out-a/1", 7), ("out-a/2", 7)]), "is due");
        rejects(check, &reacted(&[("out-a/1", 8), ("out-a/2", 7)]), "is due");
        rejects(check, &reacted(&[("out-a/1", 7)]), "never");
    }
}
