//! Describes calls and answers in a few words, so that they fit into a report's column.

use super::transactions;
use crate::{
    history::{Action, Answer, Ended, Look, Mode, Read, Seen, Terms, Told, Version},
    schedule::{Fault, Lasting},
};

/// Describes a kind of fault in one sentence.
#[must_use]
pub fn fault(kind: &str) -> Option<&'static str> {
    Fault::about(kind).or_else(|| Lasting::about(kind))
}

/// Returns the name under which the statistics count an operation.
#[must_use]
pub fn kind(action: &Action) -> String {
    let kind = match action {
        Action::Put { session: 0, .. } => "put",
        Action::Put { .. } => "numbered put",
        Action::Swap { .. } => "compare and set",
        Action::Delete { .. } => "delete",
        Action::PutAll { .. } => "transaction",
        Action::FencedPut { .. } => "fenced put",
        Action::Get { read: Read::Linearizable, .. } => "get",
        Action::Get { read: Read::Stale { .. }, .. } => "stale get",
        Action::List { read: Read::Linearizable, .. } => "list",
        Action::List { read: Read::Stale { .. }, .. } => "stale list",
        Action::ListAt { .. } => "list of the past",
        Action::OpenSession { .. } => "open session",
        Action::CloseSession { .. } => "close session",
        Action::ForceClose { .. } => "force close",
        Action::Acquire { only_if_free: true, .. } => "try acquire",
        Action::Acquire { .. } => "acquire",
        Action::Release { .. } => "release",
        Action::Describe { .. } => "describe",
        Action::Look { look: Look::Owner { .. }, .. } => "validate",
        Action::Look { look: Look::Locks { .. }, .. } => "list locks",
        Action::Look { look: Look::Sessions { .. }, .. } => "list sessions",
        Action::Look { look: Look::Keys { .. }, .. } => "describe session",
        Action::Proclaim { .. } => "proclaim",
        Action::Compact { .. } => "compact",
        Action::PutOn { terms: Terms::Allowed, .. } => "put by rules",
        Action::PutOn { terms: Terms::Order { .. }, .. } => "put in order",
        Action::PutOn { terms: Terms::Foreign { .. }, .. } => "put in a foreign session",
        Action::PutNext { .. } => "put with a numbered name",
        Action::Txn { .. } => "core transaction",
        Action::SetPermits { .. } => "set permits",
        Action::Advance { .. } => "advance revision",
        Action::ChangeRules { .. } => "change rules",
        Action::Attach { .. } => "attach session",
        Action::ForceRelease { .. } => "force release",
        Action::Backup => "backup",
        Action::Admin { what } => return format!("admin: {}", what.split_whitespace().next().unwrap_or("other")),
        Action::Register { .. } => "register",
    };
    kind.to_owned()
}

#[must_use]
pub fn action(action: &Action) -> String {
    match action {
        Action::Put { key, value, session: 0 } => format!("put {key}={value}"),
        Action::Put { key, value, session } => format!("put {key}={value} in session {session}"),
        Action::Swap { key, expected: Some(expected), value } => format!("set {key}={value} if it is {expected}"),
        Action::Swap { key, expected: None, value } => format!("set {key}={value} if there is none"),
        Action::Delete { key } => format!("delete {key}"),
        Action::PutAll { pairs } => {
            let pairs: Vec<_> = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
            format!("put {}", pairs.join(" "))
        }
        Action::FencedPut { lock, token, key, value } => format!("put {key}={value} if {token} owns {lock}"),
        Action::Get { key, read: how } => format!("get {key}{}", read(*how)),
        Action::List { prefix, read: how } => format!("list {prefix}{}", read(*how)),
        Action::ListAt { prefix, revision } => format!("list {prefix} at revision {revision}"),
        Action::OpenSession { ttl_ms } => format!("open a session of {ttl_ms} ms"),
        Action::CloseSession { session } => format!("close session {session}"),
        Action::ForceClose { session } => format!("take session {session} away"),
        Action::Acquire { lock, mode: how, session, only_if_free, .. } => {
            let verb = if *only_if_free { "try" } else { "acquire" };
            format!("{verb} {lock}{} in session {session}", mode(*how))
        }
        Action::Release { lock, token, .. } => format!("release {lock}, token {token}"),
        Action::Describe { lock } => format!("describe {lock}"),
        Action::Look { look, read: how } => format!("{}{}", self::look(look), read(*how)),
        Action::Proclaim { lock, token, value } => format!("proclaim {value} in {lock}, token {token}"),
        Action::Compact { revision } => format!("compact to {revision}"),
        Action::PutOn { terms: Terms::Allowed, key, value } => format!("put {key}={value} if the rules allow it"),
        Action::PutOn { terms: Terms::Order { session, connection, sequence }, key, value } => {
            format!("put {key}={value} as write {sequence} of session {session}, connection {connection}")
        }
        Action::PutOn { terms: Terms::Foreign { session }, key, value } => {
            format!("put {key}={value} in session {session} of another user")
        }
        Action::PutNext { prefix, value } => format!("put {prefix}…={value}"),
        Action::Txn { txn } => transactions::txn(txn),
        Action::SetPermits { lock, permits } => format!("set {permits} permits for {lock}"),
        Action::Advance { to: 0 } => "advance the revision".to_owned(),
        Action::Advance { to } => format!("advance the revision to {to}"),
        Action::ChangeRules { allows: None } => "change other rules".to_owned(),
        Action::ChangeRules { allows: Some(true) } => "allow writes by rules".to_owned(),
        Action::ChangeRules { allows: Some(false) } => "forbid writes by rules".to_owned(),
        Action::ForceRelease { lock, token } => format!("take token {token} of {lock} away"),
        Action::Backup => "back up, and restore".to_owned(),
        Action::Attach { session, connection } => format!("attach session {session} to connection {connection}"),
        Action::Admin { what } => what.clone(),
        Action::Register { lock, token } => format!("write the register of {lock}, token {token}"),
    }
}

fn look(look: &Look) -> String {
    match look {
        Look::Owner { lock, token } => format!("ask whether {token} owns {lock}"),
        Look::Locks { prefix, after, limit } => format!("list {limit} locks {prefix}… after {after:?}"),
        Look::Sessions { after, limit } => format!("list {limit} sessions after {after}"),
        Look::Keys { session } => format!("describe session {session}"),
    }
}

fn read(read: Read) -> String {
    match read {
        Read::Linearizable => String::new(),
        Read::Stale { min_revision: 0 } => ", stale".to_owned(),
        Read::Stale { min_revision } => format!(", stale from revision {min_revision}"),
    }
}

/// Describes a claim's mode; empty for an exclusive one.
#[must_use]
pub fn mode(mode: Mode) -> String {
    match mode {
        Mode::Exclusive => String::new(),
        Mode::Shared => " shared".to_owned(),
        Mode::Permits(permits) => format!(" with {permits} permits"),
    }
}

/// Describes a call's outcome.
#[must_use]
pub fn ended(ended: &Ended) -> String {
    match ended {
        Ended::Ok(answered) => answer(answered),
        Ended::Refused(kind) => format!("refused: {kind}"),
        Ended::Unknown => "no answer".to_owned(),
    }
}

fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Wrote { revision } => format!("done at {revision}"),
        Answer::Unchanged { revision } => format!("unchanged at {revision}"),
        Answer::Rules { revision } => format!("rules {revision}"),
        Answer::Named { key, revision } => format!("{key} at {revision}"),
        Answer::Txn(reply) => transactions::reply(reply),
        Answer::Read { found, revision } => match found.as_slice() {
            [] => format!("nothing at {revision}"),
            [one] => format!("{} (of {}) at {revision}", one.value, one.mod_revision),
            more => format!("{} keys at {revision}", more.len()),
        },
        Answer::Session { id } => format!("session {id}"),
        Answer::Token { token } => format!("token {token}"),
        Answer::Queue { owners, waiters, revision } => format!("owners {owners:?}, waiters {waiters:?} at {revision}"),
        Answer::Shown { lines, revision } => format!("[{}] at {revision}", lines.join("; ")),
        Answer::Done => "done".to_owned(),
    }
}

/// Describes a message that a watcher received.
#[must_use]
pub fn told(told: &Told) -> String {
    match told {
        Told::Snapshot { revision, found } => format!("state at {revision}: {} keys", found.len()),
        Told::Events(versions) => versions.iter().map(version).collect::<Vec<_>>().join(", "),
        Told::Progress { revision } => format!("everything up to {revision}"),
        Told::Compacted { oldest } => format!("ended: compacted, oldest {oldest}"),
        Told::Failed(why) => format!("ended: {why}"),
    }
}

#[must_use]
pub fn version(version: &Version) -> String {
    match &version.value {
        Some(value) => format!("{}: {}={value}", version.revision, version.key),
        None => format!("{}: {} deleted", version.revision, version.key),
    }
}

/// Describes the keys that a read found.
#[must_use]
pub fn seen(all: &[Seen]) -> String {
    let each = all.iter().map(|seen| format!("{}={} (of {})", seen.key, seen.value, seen.mod_revision));
    if all.is_empty() { "nothing".to_owned() } else { each.collect::<Vec<_>>().join(", ") }
}

/// Truncates a text to this many characters.
pub(super) fn shortened(text: &str, letters: usize) -> String {
    if text.chars().count() <= letters {
        return text.to_owned();
    }
    text.chars().take(letters - 1).chain(['…']).collect()
}
