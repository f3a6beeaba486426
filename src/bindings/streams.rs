//! Streams the changes of keys and elections. A package reads a stream in numbered batches.

use std::{collections::HashSet, future::ready, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, AbortHandle, BoxStream},
};
use ringfence_client::{Event, EventKind, KeyValue, LeaderView, WatchItem, WatchOptions};
use tokio::sync::{Mutex, oneshot};

use crate::{
    arguments::{Arguments, Selection},
    connection::{Connection, null_if_closed},
    failure::Result,
    value::Value,
};

type Batches = BoxStream<'static, ringfence_client::Result<Vec<Value>>>;

struct Stream {
    connection: Arc<Connection>,
    stop: AbortHandle,
    reader: Mutex<Reader>,
    _in_use: oneshot::Sender<()>,
}

/// Keeps the last batch until the package asks for the next, so a cancelled read loses nothing.
struct Reader {
    batches: Batches,
    number: u64,
    last: Result<Value>,
}

fn open(connection: Arc<Connection>, batches: Batches) -> Value {
    let (batches, stop) = stream::abortable(batches.fuse());
    let reader = Mutex::new(Reader { batches: batches.boxed(), number: 0, last: Ok(Value::Null) });
    let (mut ending, (in_use, unused)) = (connection.scope.join(), oneshot::channel());
    let stream = Arc::new(Stream { connection, stop, reader, _in_use: in_use });
    let known = Arc::downgrade(&stream);
    // Stop the stream when its client closes. An unread stream would otherwise keep the client's
    // sockets open.
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = unused => {}
            _ = ending.changed() => if let Some(stream) = known.upgrade() {
                stream.stop().await;
            },
        }
    });
    Value::handle(stream)
}

impl Stream {
    async fn stop(&self) {
        self.stop.abort();
        let mut reader = self.reader.lock().await;
        reader.batches = stream::empty().boxed();
        reader.last = Ok(Value::Null);
    }
}

/// Returns the next batch. The argument `seen` is the number of batches that the package has
/// received so far. Returns null at the end of the stream.
pub async fn next(mut arguments: Arguments) -> Result<Value> {
    let stream = arguments.target()?.require::<Stream>()?;
    let seen = arguments.integer("seen")?;
    let read = stream.connection.while_open(async {
        let mut reader = stream.reader.lock().await;
        if reader.number == seen {
            reader.last = reader.batches.try_next().await.map(Value::from).map_err(Into::into);
            reader.number += 1;
        }
        reader.last.clone()
    });
    read.await.or_else(null_if_closed)
}

/// Ends a stream, and any read that is waiting for the stream's next batch.
pub async fn stop(mut arguments: Arguments) -> Result<Value> {
    let stream = arguments.target()?.require::<Stream>()?;
    stream.stop().await;
    Ok(Value::Null)
}

/// Creates a watch. This call only checks the arguments. The cluster isn't contacted until the
/// package first reads from the watch.
pub fn watch(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let options = match arguments.selection()? {
        Selection::Key(key) => WatchOptions::key(key),
        Selection::Prefix(prefix) => WatchOptions::prefix(prefix),
    };
    let options = match arguments.optional("after", Arguments::integer)? {
        // Ask for previous versions. Without a snapshot, they are the only way to find out whether
        // a deleted key was a claim.
        Some(revision) => options.after(revision).prev(),
        None => options.snapshot(),
    };
    let shows_claims = arguments.optional("claims", Arguments::flag)? != Some(false);
    arguments.finish()?;
    let client = connection.client()?;
    let items = stream::once(async move { client.watch_when_available(options).await }).try_flatten();
    let mut changes = Changes { shows_claims, state: Vec::new(), claims: HashSet::new() };
    Ok(open(connection, items.try_filter_map(move |item| ready(Ok(changes.describe(item)))).boxed()))
}

/// Turns the items of a watch into batches of whole revisions.
struct Changes {
    shows_claims: bool,
    /// The entries that have arrived so far, while a snapshot is still incomplete.
    state: Vec<KeyValue>,
    /// The watched keys that are claims. A deletion's event doesn't say whether its key was a
    /// claim.
    claims: HashSet<Bytes>,
}

impl Changes {
    fn describe(&mut self, item: WatchItem) -> Option<Vec<Value>> {
        match item {
            WatchItem::Snapshot { first, complete, revision, kvs } => {
                if first {
                    self.state.clear();
                }
                self.state.extend(kvs);
                complete.then(|| vec![self.state(revision)])
            }
            WatchItem::Events(events) => Some(self.events(events)).filter(|changes| !changes.is_empty()),
            _ => None,
        }
    }

    fn state(&mut self, revision: u64) -> Value {
        let mut entries = std::mem::take(&mut self.state);
        self.claims = entries.iter().filter(|entry| entry.claim).map(|entry| entry.key.clone()).collect();
        entries.retain(|entry| self.shows_claims || !entry.claim);
        let claims: Vec<_> = entries.iter().filter(|entry| entry.claim).map(|entry| entry.key.clone()).collect();
        let pairs: Vec<_> = entries.into_iter().map(|entry| vec![entry.key, entry.value]).collect();
        Value::map([
            ("type", "state".into()),
            ("keys", pairs.into()),
            ("claims", claims.into()),
            ("revision", revision.into()),
        ])
    }

    fn events(&mut self, mut events: Vec<Event>) -> Vec<Value> {
        for Event { kind, kv, prev, .. } in &mut events {
            if *kind != EventKind::Put {
                kv.claim |= self.claims.remove(&kv.key) || prev.as_ref().is_some_and(|prev| prev.claim);
            } else if kv.claim {
                self.claims.insert(kv.key.clone());
            }
        }
        let mut events = events.into_iter().filter(|event| self.shows_claims || !event.kv.claim).peekable();
        let mut changes = Vec::new();
        while let Some(Event { kind, kv, .. }) = events.next() {
            let is_last = events.peek().is_none_or(|next| next.kv.mod_revision != kv.mod_revision);
            changes.push(Value::map([
                ("type", if kind == EventKind::Put { "put" } else { "delete" }.into()),
                ("key", kv.key.into()),
                ("value", kv.value.into()),
                ("revision", kv.mod_revision.into()),
                ("claim", Value::Bool(kv.claim)),
                ("last", Value::Bool(is_last)),
            ]));
        }
        changes
    }
}

pub fn observe(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let election = connection.client()?.election(arguments.nonempty("name")?);
    arguments.finish()?;
    Ok(open(connection, election.observe().map_ok(|view| vec![describe_leader(view)]).boxed()))
}

pub async fn leader(mut arguments: Arguments) -> Result<Value> {
    let client = arguments.target()?.require::<Connection>()?.client()?;
    Ok(describe_leader(client.election(arguments.nonempty("name")?).leader().await?))
}

fn describe_leader(view: LeaderView) -> Value {
    view.leader.map_or(Value::Null, |claim| {
        Value::map([
            ("value", claim.value.into()),
            ("token", claim.token.into()),
            ("owner", claim.session_owner.into()),
        ])
    })
}
