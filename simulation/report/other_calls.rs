//! Counts the operations that a history keeps apart from its calls: those of Redis and ZooKeeper
//! clients, and of the patterns.

use crate::history::{History, patterns::Note, redis::Outcome, zookeeper::Message};

/// How an operation ended.
pub(super) enum End {
    Answered,
    Refused,
    Unknown,
}

/// Calls `count` with the kind and the end of each such operation.
pub(super) fn each(history: &History, mut count: impl FnMut(&'static str, End)) {
    let tallies = history.redis.tallies.iter().map(|tally| &tally.outcome);
    for outcome in history.redis.calls.iter().map(|call| &call.outcome).chain(tallies) {
        let end = match outcome {
            Outcome::Replied(_) => End::Answered,
            Outcome::Refused(_) => End::Refused,
            Outcome::Unknown => End::Unknown,
        };
        count("redis command", end);
    }
    for connection in &history.zookeeper {
        let messages = || connection.messages.iter().map(|(_, message)| message);
        let replies = messages().filter(|message| matches!(message, Message::Reply { .. })).count();
        for number in 0..messages().filter(|message| matches!(message, Message::Request { .. })).count() {
            count("zookeeper request", if number < replies { End::Answered } else { End::Unknown });
        }
    }
    for noted in &history.patterns {
        let kind = match noted.note {
            Note::Working { .. } => "work on a share",
            Note::Effect(_) => "step of a saga",
            Note::Appended { .. } => "append to a stream",
            Note::Viewed { .. } => "read of a view",
            Note::CallFailed => "failure behind a breaker",
            Note::Passed { .. } => "call under a rate limit",
            Note::OnceDone { .. } => "run once",
            _ => continue,
        };
        count(kind, End::Answered);
    }
}
