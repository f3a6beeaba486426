//! Follows keys and elections. A package reads a stream in numbered batches.

use std::{future::ready, sync::Arc};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, AbortHandle, BoxStream},
};
use ringfence_client::{Event, EventKind, KeyValue, LeaderView, WatchItem, WatchOptions};
use tokio::sync::Mutex;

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
    Value::handle(Arc::new(Stream { connection, stop, reader }))
}

/// Returns the batch after the first `seen` ones, or null at the end.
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

/// Ends a stream, and any read that waits for it.
pub async fn stop(mut arguments: Arguments) -> Result<Value> {
    let stream = arguments.target()?.require::<Stream>()?;
    stream.stop.abort();
    let mut reader = stream.reader.lock().await;
    reader.batches = stream::empty().boxed();
    reader.last = Ok(Value::Null);
    Ok(Value::Null)
}

/// Checks the arguments. The watch reaches the cluster at its first read.
pub fn watch(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let options = match arguments.selection()? {
        Selection::Key(key) => WatchOptions::key(key),
        Selection::Prefix(prefix) => WatchOptions::prefix(prefix),
    };
    let options = match arguments.optional("after", Arguments::integer)? {
        Some(revision) => options.from_revision(revision.saturating_add(1)),
        None => options.snapshot(),
    };
    arguments.finish()?;
    let client = connection.client()?;
    let items = stream::once(async move { client.watch(options).await }).try_flatten();
    let mut state = Vec::new();
    Ok(open(connection, items.try_filter_map(move |item| ready(Ok(changes(item, &mut state)))).boxed()))
}

/// Collects the parts of a snapshot in `state`, and passes it on only when it is whole.
fn changes(item: WatchItem, state: &mut Vec<KeyValue>) -> Option<Vec<Value>> {
    match item {
        WatchItem::Snapshot { first, complete, revision, kvs } => {
            if first {
                state.clear();
            }
            state.extend(kvs);
            let entries = complete.then(|| std::mem::take(state))?;
            let pairs: Vec<_> = entries.into_iter().map(|entry| vec![entry.key, entry.value]).collect();
            Some(vec![Value::map([("type", "state".into()), ("keys", pairs.into()), ("revision", revision.into())])])
        }
        WatchItem::Events(events) => Some(events.into_iter().map(change).collect()),
        _ => None,
    }
}

fn change(Event { kind, kv, .. }: Event) -> Value {
    Value::map([
        ("type", if kind == EventKind::Put { "put" } else { "delete" }.into()),
        ("key", kv.key.into()),
        ("value", kv.value.into()),
        ("revision", kv.mod_revision.into()),
    ])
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
