//! A subscriber receives every message that is published after the reply to its `SUBSCRIBE`, once
//! and in order, until its connection ends. An acknowledged message is published exactly once, and
//! a refused message is never published. A script's message has the revision of its writes.

use std::collections::BTreeMap;

use ringfence_probes::hit;

use crate::{
    checkers::{Findings, facts::Facts, marks},
    history::{
        Time,
        redis::{CHANNEL, Command, Outcome, Reply, Subscription},
    },
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let published = published(facts);
    let mut positions: BTreeMap<&str, usize> = BTreeMap::new();
    for (position, (at, message, _)) in published.iter().enumerate() {
        if positions.insert(message, position).is_some() {
            findings.broken(*at, format!("the message {message} was published twice"));
        }
    }
    for call in &facts.history.redis.calls {
        let (message, is_due) = match (&call.command, &call.outcome) {
            (Command::Publish { message }, Outcome::Replied(_)) => (message, true),
            (Command::Publish { message }, Outcome::Refused(_)) => (message, false),
            (Command::Leave { holder, .. }, Outcome::Replied(Reply::Number(1))) => (holder, true),
            _ => continue,
        };
        findings.judged("redis_messages: published");
        if positions.contains_key(message.as_str()) != is_due {
            let fate = if is_due { "lost" } else { "published despite the refusal" };
            findings.broken(call.end, format!("the message {message} was {fate}: client {call}"));
        } else if matches!(call.command, Command::Leave { .. }) {
            hit(marks::REDIS_SCRIPT_MESSAGE);
            let (.., revision) = published[positions[message.as_str()]];
            let mut writes = facts.by_key.get(format!("redis/0/{}", call.key).as_str()).into_iter().flatten();
            if !writes.any(|version| version.revision == revision) {
                findings
                    .broken(call.end, format!("revision {revision} has the message without the write: client {call}"));
            }
        }
    }
    for Subscription { client, server, from, messages } in &facts.history.redis.subscriptions {
        // The first message may have been published before the reply to `SUBSCRIBE`.
        let due = published.partition_point(|(at, ..)| at <= from);
        let first = messages.first().and_then(|(_, message)| positions.get(message.as_str()));
        let expected =
            published[first.map_or(due, |first| due.min(*first))..].iter().map(|(_, message, _)| Some(*message));
        findings.judged_many("redis_messages: received", messages.len());
        let mut pairs = messages.iter().zip(expected.chain([None]));
        if let Some(((at, message), expected)) =
            pairs.find(|((_, message), expected)| Some(message.as_str()) != *expected)
        {
            let expected = expected.unwrap_or("nothing");
            findings
                .broken(*at, format!("client {client} at server {server} received {message} instead of {expected}"));
        }
    }
}

/// Returns the log's messages in order, each with the time of its entry, and its revision.
fn published<'a>(facts: &Facts<'a>) -> Vec<(Time, &'a str, u64)> {
    let key = format!("redis/channel/{CHANNEL}");
    let mut published = Vec::new();
    for (index, version) in facts.versions.iter().filter(|(_, version)| version.key == key) {
        let bracketed = version.value.iter().flat_map(|value| value.split('[')).filter_map(|rest| rest.split_once(']'));
        published.extend(bracketed.map(|(message, _)| (facts.shown_at(*index), message, version.revision)));
    }
    published
}
