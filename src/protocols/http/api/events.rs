//! Serves watches as server-sent events. Each message carries the JSON that
//! `ringfence watch --json` prints.
//!
//! A message's id is its revision. If a revision has several events, the id of each event except
//! the last also includes the event's position, as in `17.1`. A client that reconnects with the
//! last id that it received resumes right after that message, with nothing lost or duplicated.
//!
//! `EventSource` reconnects after a stream ends, but never after a status other than 200. So a
//! member without a leader answers with a 200 stream that ends at once. Each stream starts with an
//! id, so that a client misses nothing even if it reconnects before its first event.

use std::{collections::VecDeque, convert::Infallible, fmt::Write, time::Duration};

use axum::{
    body::Body,
    http::{
        StatusCode,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use ringfence_core::{Change, EventKind, Refusal, Span, query::Stats};
use ringfence_service::{
    Freshness,
    streams::WatchStream,
    watch::{Begin, Filter, Step},
};
use serde::Serialize;
use tokio::time::Instant;

use super::{
    Answer, Ask,
    params::{Kind, Param},
};
use crate::{
    Problem,
    shapes::{Key, KeyName},
};

/// The interval between an idle stream's progress messages.
const PROGRESS: Duration = Duration::from_secs(10);

/// The reconnect delay after a stream that ended because there is no leader.
const RETRY_MS: u64 = 1000;

pub const WATCH: Param = Param::new("watch", "Server-sent events for each change from now on.", Kind::Flag);
pub const FROM: Param = Param::new("from", "With `watch`: from this revision on.", Kind::Number(1, i64::MAX as u64));
pub const SNAPSHOT: Param = Param::new("snapshot", "With `watch`: sends the current state first.", Kind::Flag);
pub const PREV: Param = Param::new("prev", "With `watch`: includes each key's previous version.", Kind::Flag);
pub const LAST_EVENT_ID: Param = Param::new(
    "Last-Event-ID",
    "With `watch`: resumes after this message. Browsers send it automatically.",
    Kind::Text,
);

/// The data of a message.
#[derive(Serialize)]
struct Message {
    event: &'static str,
    revision: u64,
    #[serde(flatten)]
    key: Option<Subject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Option<Key>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Subject {
    Whole(Box<Key>),
    Name(KeyName),
}

/// Watches these keys.
pub async fn watch(ask: Ask, span: Span) -> Answer {
    let own = ask.frontend.members.own_status();
    let (begin, sent) = beginning(&ask)?;
    // If the watch can't start now, give the client the current revision to resume from, so that it
    // doesn't miss the changes made before it reconnects.
    let seen = (begin == Begin::Next && own.caught_up()).then_some(own.revision);
    open(ask, span, begin, sent).await.or_else(|problem| come_back(problem, seen))
}

async fn open(ask: Ask, span: Span, mut begin: Begin, mut sent: usize) -> Answer {
    if let Begin::At(requested) = begin {
        let (stats, _) = ask.service.look(&Stats)?;
        if requested <= stats.compacted {
            if !ask.params.flag(&SNAPSHOT) {
                return Err(Refusal::RevisionCompacted { requested, compacted: stats.compacted }.into());
            }
            (begin, sent) = (Begin::Snapshot, 0);
        }
    }
    if !matches!(begin, Begin::At(_)) {
        // The watch must start after every write that the client has seen acknowledged.
        ask.service.fresh(Freshness::Linearizable).await?;
    }
    let filter = Filter { span, no_put: false, no_delete: false, prev_kv: ask.params.flag(&PREV) };
    let outbox = ask.service.outbox();
    let watch = WatchStream::open_into(outbox.clone(), &ask.service, filter, begin).await?;
    let first = match begin {
        Begin::Next => (watch.watching.next_revision() - 1).to_string(),
        Begin::At(revision) if sent > 0 => format!("{revision}.{sent}"),
        Begin::At(revision) => (revision - 1).to_string(),
        // Send no id, so that a client that reconnects before the snapshot is complete starts over.
        Begin::Snapshot => String::new(),
    };
    let feed = Feed { watch, snapshot: 0, sent };
    let messages = stream::unfold(feed, |mut feed| async { Some((feed.next().await?, feed)) });
    let mut response =
        respond(stream::iter([beginning_with(&first)]).chain(messages.take_until(ask.service.leaving())));
    response.extensions_mut().insert(outbox);
    Ok(response)
}

/// Formats an event id without a message. It omits the space after `id:`, because clients that
/// parse lines would mistake `id: ` for the start of a message.
fn beginning_with(id: &str) -> Bytes {
    format!("id:{id}\n\n").into()
}

/// Turns a 503 into a stream that ends at once, so that the client reconnects. `seen` is the
/// revision to resume after.
pub fn come_back(problem: Problem, seen: Option<u64>) -> Answer {
    if problem.status != StatusCode::SERVICE_UNAVAILABLE.as_u16() {
        return Err(problem);
    }
    let why = Bytes::from(format!(": {}\nretry: {RETRY_MS}\n\n", problem.detail));
    let seen = seen.map(|revision| beginning_with(&revision.to_string()));
    Ok(respond(stream::iter([why].into_iter().chain(seen))))
}

/// Returns where the watch starts, and how many events of that revision were already sent.
fn beginning(ask: &Ask) -> Result<(Begin, usize), Problem> {
    if let Some(id) = ask.headers.get(LAST_EVENT_ID.name).filter(|id| !id.is_empty()) {
        let wrong = || Problem::invalid(format!("Last-Event-ID is {id:?}; it must be the id of a message"));
        let id = id.to_str().map_err(|_| wrong())?;
        let (revision, sent) = id.split_once('.').map_or((id, None), |(revision, sent)| (revision, Some(sent)));
        let revision: u64 = revision.parse().map_err(|_| wrong())?;
        return Ok(match sent {
            Some(sent) => (Begin::At(revision.max(1)), sent.parse().map_err(|_| wrong())?),
            None => (Begin::At(revision.saturating_add(1)), 0),
        });
    }
    let begin = match ask.params.number(&FROM) {
        Some(_) if ask.params.flag(&SNAPSHOT) => {
            return Err(Problem::invalid(
                "from and snapshot don't go together: a snapshot starts from the current state",
            ));
        }
        Some(revision) => Begin::At(revision),
        None if ask.params.flag(&SNAPSHOT) => Begin::Snapshot,
        None => Begin::Next,
    };
    Ok((begin, 0))
}

/// Builds the response for a stream of server-sent events.
pub fn respond(messages: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let body = Body::from_stream(messages.map(Ok::<_, Infallible>));
    ([(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")], body).into_response()
}

/// Appends a server-sent event with this id and JSON data to `text`.
pub fn message(text: &mut String, id: &dyn std::fmt::Display, data: &impl Serialize) {
    // Neither call can fail: all JSON keys are strings, and the output is a `String`.
    let _ = writeln!(text, "id: {id}\ndata: {}\n", serde_json::to_string(data).unwrap_or_default());
}

/// An open watch.
struct Feed {
    watch: WatchStream,
    /// The revision of the snapshot that is being sent.
    snapshot: u64,
    /// How many events of the first revision to skip, because the client got them before it
    /// reconnected.
    sent: usize,
}

impl Feed {
    /// Waits for the next messages; `None` at the end. If the watch can't go on, the client learns
    /// why when it reconnects.
    async fn next(&mut self) -> Option<Bytes> {
        let due = Instant::now() + PROGRESS;
        let mut text = String::new();
        while text.is_empty() {
            match self.watch.next(Some(due)).await {
                Step::Idle | Step::Again => return Some(self.progress()),
                Step::Over(_) => return None,
                Step::Snapshot { revision, keys, complete } => {
                    let marker = |event| Message { event, revision, key: None, prev: None };
                    if std::mem::replace(&mut self.snapshot, revision) != revision {
                        let _ = writeln!(text, "data: {}\n", json(&marker("snapshot_start")));
                    }
                    for key in &keys {
                        let key = Some(Subject::Whole(Box::new(key.into())));
                        let _ = writeln!(text, "data: {}\n", json(&Message { key, ..marker("snapshot") }));
                    }
                    if complete {
                        message(&mut text, &revision, &marker("snapshot_end"));
                    }
                }
                Step::Events(changes) => changes.iter().for_each(|change| self.write(&mut text, change)),
            }
        }
        Some(text.into())
    }

    fn write(&mut self, text: &mut String, change: &Change) {
        let mut events: VecDeque<_> = self.watch.watching.select(change).enumerate().collect();
        let sent = std::mem::take(&mut self.sent);
        while let Some((number, event)) = events.pop_front() {
            if number < sent {
                continue;
            }
            let version = event.version();
            let (kind, key) = match event.kind() {
                EventKind::Put => ("put", Subject::Whole(Box::new((&version).into()))),
                EventKind::Delete => ("delete", Subject::Name(version.key.as_ref().into())),
            };
            let prev = self.watch.watching.wants_prev().then(|| event.prev().as_ref().map(Key::from));
            let said = Message { event: kind, revision: change.revision, key: Some(key), prev };
            match events.is_empty() {
                true => message(text, &change.revision, &said),
                false => message(text, &format_args!("{}.{}", change.revision, number + 1), &said),
            }
        }
    }

    fn progress(&self) -> Bytes {
        let mut text = String::new();
        match self.watch.watching.progress() {
            Some(revision) => {
                message(&mut text, &revision, &Message { event: "progress", revision, key: None, prev: None });
            }
            None => text.push_str(":\n\n"),
        }
        text.into()
    }
}

fn json(message: &Message) -> String {
    serde_json::to_string(message).unwrap_or_default()
}
