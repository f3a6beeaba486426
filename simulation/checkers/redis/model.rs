//! The effect and the reply of each command on one key, as Redis defines them.

use std::collections::BTreeMap;

use crate::history::redis::{Command, KEY_OUTLASTS_MS, Reply, Stored, Value};

/// The state's clock at two instants: when a command reads the time, and when the command is
/// applied.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    /// The clock's value when `TIME` or `PTTL` read it.
    pub read_ms: u64,
    /// The clock's value at the command's log entry. A new TTL counts from here.
    pub applied_ms: u64,
}

/// Runs a command, and returns the reply and the key's new state. The `token` field of that state
/// is only a placeholder.
pub(super) fn run(command: &Command, key: Option<&Stored>, clock: Clock) -> (Reply, Option<Stored>) {
    let written =
        |value, ttl_ms: u64| Some(Stored { value, end_ms: clock.applied_ms.saturating_add(ttl_ms), token: 0 });
    let renewed = |ttl_ms| key.and_then(|key| written(key.value.clone(), ttl_ms));
    let one = |holder: &String, number| Value::Numbers(BTreeMap::from([(holder.clone(), number)]));
    let unchanged = |reply| (reply, key.cloned());
    let left_ms = key.map(|key| key.end_ms.saturating_sub(clock.read_ms));
    let pttl = left_ms.map_or(Reply::Number(-2), number);
    match command {
        Command::Get => unchanged(text(key).map_or(Reply::Nil, |text| Reply::Text(text.to_owned()))),
        Command::Delete => (number(key.is_some().into()), None),
        Command::Pttl => unchanged(pttl),
        Command::Pexpire { ttl_ms } => (number(key.is_some().into()), renewed(*ttl_ms)),
        Command::Extend { extra_ms } => (pttl, left_ms.and_then(|left_ms| renewed(left_ms.saturating_add(*extra_ms)))),
        Command::Set { only_if_absent: true, .. } if key.is_some() => unchanged(Reply::Nil),
        Command::Set { holder, ttl_ms, .. } => {
            (Reply::Text("OK".to_owned()), written(Value::Text(holder.clone()), *ttl_ms))
        }
        Command::Token { holder } => {
            unchanged(key.filter(|_| text(key) == Some(holder)).map_or(Reply::Nil, |key| number(key.token)))
        }
        Command::Renew { holder, ttl_ms } if text(key) == Some(holder) => (number(1), renewed(*ttl_ms)),
        Command::Release { holder } if text(key) == Some(holder) => (number(1), None),
        Command::Renew { .. } | Command::Release { .. } => unchanged(number(0)),
        Command::Enter { holder, ttl_ms } => match field(key, holder) {
            None if key.is_some() => unchanged(pttl),
            depth => (Reply::Nil, written(one(holder, depth.unwrap_or(0) + 1), *ttl_ms)),
        },
        Command::Leave { holder, ttl_ms } => match field(key, holder) {
            None => unchanged(Reply::Nil),
            Some(0 | 1) => (number(1), None),
            Some(depth) => (number(0), written(one(holder, depth - 1), *ttl_ms)),
        },
        Command::TakeByTime { holder, .. } if is_held_by_another(key, holder, clock.read_ms) => {
            unchanged(Reply::Number(-clock.read_ms.cast_signed()))
        }
        Command::TakeByTime { holder, ttl_ms } => {
            (number(clock.read_ms), written(one(holder, clock.read_ms + ttl_ms), ttl_ms + KEY_OUTLASTS_MS))
        }
        Command::RemoveMember { holder } if field(key, holder).is_some() => (number(1), None),
        Command::RemoveMember { .. } | Command::Publish { .. } => unchanged(number(0)),
        Command::Exec { command, .. } => run(command, key, clock),
    }
}

/// Infers which clock value a command read. Uses the command's reply if possible, and otherwise the
/// key's new value. Returns `None` if the command doesn't read the clock in this state.
pub(super) fn clock_read(
    command: &Command,
    reply: Option<&Reply>,
    (before, after): (Option<&Stored>, Option<&Stored>),
    applied_ms: u64,
) -> Option<u64> {
    let replied = match reply {
        Some(Reply::Number(number)) => Some(number.unsigned_abs()),
        _ => None,
    };
    let left_ms = match command {
        Command::Exec { command, .. } => return clock_read(command, reply, (before, after), applied_ms),
        Command::TakeByTime { holder, ttl_ms } => {
            return Some(replied.unwrap_or_else(|| field(after, holder).unwrap_or(0).saturating_sub(*ttl_ms)));
        }
        Command::Extend { extra_ms } => {
            replied.or_else(|| after.map(|after| after.end_ms.saturating_sub(applied_ms + extra_ms)))
        }
        Command::Pttl => replied,
        Command::Enter { holder, .. } if field(before, holder).is_none() => replied,
        _ => return None,
    };
    Some(before?.end_ms.saturating_sub(left_ms.unwrap_or(0)))
}

/// Compares two keys, except for their tokens.
pub(super) fn is_same(one: Option<&Stored>, other: Option<&Stored>) -> bool {
    one.map(|key| (&key.value, key.end_ms)) == other.map(|key| (&key.value, key.end_ms))
}

fn number(number: u64) -> Reply {
    Reply::Number(number.cast_signed())
}

fn text(key: Option<&Stored>) -> Option<&String> {
    if let Value::Text(text) = &key?.value { Some(text) } else { None }
}

fn numbers(key: Option<&Stored>) -> Option<&BTreeMap<String, u64>> {
    if let Value::Numbers(numbers) = &key?.value { Some(numbers) } else { None }
}

fn field(key: Option<&Stored>, holder: &str) -> Option<u64> {
    numbers(key)?.get(holder).copied()
}

fn is_held_by_another(key: Option<&Stored>, holder: &str, now_ms: u64) -> bool {
    numbers(key).into_iter().flatten().any(|(other, deadline_ms)| other != holder && *deadline_ms > now_ms)
}
