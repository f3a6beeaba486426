//! A live copy of the keys under a prefix. The copy has a version number, so a package decodes the
//! contents only when they have changed.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use ringfence_client::KeyValue;
use tokio::{sync::oneshot, time::timeout};

use crate::{
    arguments::Arguments,
    connection::{Connection, null_if_closed},
    failure::{Failure, Result},
    value::Value,
};

/// The underlying view. The keys of locks and elections map to `None`.
type Source = ringfence_patterns::View<Option<Arc<Versions>>>;

/// A package decodes only when the program reads, so the last good value may be one that it has
/// never seen. With `keep_last`, it gets this many versions of each key.
const VERSIONS_MAX: usize = 8;

#[derive(PartialEq)]
struct Versions {
    /// With `keep_last`, the revision that created the key. A deleted key's values aren't kept.
    created: u64,
    /// The newest comes first.
    values: Vec<Bytes>,
}

/// The newest versions of each key, for `keep_last`.
#[derive(Default)]
struct History(HashMap<Bytes, Weak<Versions>>);

impl History {
    fn add(&mut self, entry: &KeyValue) -> Arc<Versions> {
        let (created, mut values) = (entry.create_revision, vec![entry.value.clone()]);
        if let Some(known) = self.0.get(&entry.key).and_then(Weak::upgrade).filter(|known| known.created == created) {
            values.extend(known.values.iter().filter(|value| **value != entry.value).take(VERSIONS_MAX - 1).cloned());
        }
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, versions| versions.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        let versions = Arc::new(Versions { created, values });
        self.0.insert(entry.key.clone(), Arc::downgrade(&versions));
        versions
    }
}

struct View {
    connection: Arc<Connection>,
    contents: Mutex<Contents>,
    /// Stops the task that owns the watch.
    stop: Mutex<Option<oneshot::Sender<()>>>,
    /// This channel closes when the task that owns the watch has ended.
    stopped: tokio::sync::watch::Receiver<()>,
}

struct Contents {
    /// `None` once the view or its client is closed.
    source: Option<Source>,
    /// Incremented whenever `pairs` changes; 0 until the first load.
    version: u64,
    pairs: Vec<(String, Arc<Versions>)>,
}

impl Contents {
    fn refresh(&mut self) {
        let Some(source) = &mut self.source else { return };
        if source.changed().now_or_never().is_none() {
            return;
        }
        let entries = source.entries().into_iter();
        let pairs: Vec<_> = entries.filter_map(|(key, value)| Some((key, Option::clone(&value)?))).collect();
        if self.version == 0 || pairs != self.pairs {
            (self.version, self.pairs) = (self.version + 1, pairs);
        }
    }
}

impl View {
    /// Awaits `wait`, but fails as soon as the view or its client is closed.
    async fn wait(&self, wait: impl AsyncFnOnce(Source) -> Result<()>) -> Result<()> {
        let closed = || Failure { message: "the view is closed".to_owned(), ..Failure::closed() };
        let source = self.contents.lock().source.clone().ok_or_else(closed)?;
        let mut stopped = self.stopped.clone();
        tokio::select! {
            biased;
            _ = stopped.changed() => Err(closed()),
            result = self.connection.while_open(wait(source)) => result,
        }
    }

    fn close(&self) {
        let mut contents = self.contents.lock();
        contents.refresh();
        contents.source = None;
        self.stop.lock().take();
    }
}

/// Opens a view. Starts the view's watch, and returns without waiting for any data.
pub fn open(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let prefix = String::from_utf8(arguments.bytes("prefix")?.into());
    let prefix = prefix.map_err(|_| Failure::invalid("`prefix` must be UTF-8; use `watch` for other keys"))?;
    let history = arguments.flag(arguments.spelt("keep_last", "keepLast"))?.then(Mutex::<History>::default);
    arguments.finish()?;
    let versions = move |entry: &KeyValue| match &history {
        Some(history) => history.lock().add(entry),
        None => Arc::new(Versions { created: 0, values: vec![entry.value.clone()] }),
    };
    let decode = move |entry: &KeyValue| Ok::<_, &str>((!entry.claim).then(|| versions(entry)));
    let source = Some(Source::start(&connection.client()?, prefix, decode));
    let (mut ending, (stop, unused)) = (connection.scope.join(), oneshot::channel());
    let (running, stopped) = tokio::sync::watch::channel(());
    let contents = Mutex::new(Contents { source, version: 0, pairs: Vec::new() });
    let view = Arc::new(View { connection, contents, stop: Mutex::new(Some(stop)), stopped });
    let known = Arc::downgrade(&view);
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = unused => {}
            _ = ending.changed() => known.upgrade().iter().for_each(|view| view.close()),
        }
        drop(running);
    });
    Ok(Value::handle(view))
}

pub fn close(mut arguments: Arguments) -> Result<Value> {
    arguments.target()?.require::<View>()?.close();
    Ok(Value::Null)
}

/// Returns the version, whether the view is stale, and the keys with their [`Versions`]. Those are
/// left out if the version equals the argument `seen`.
pub fn read(mut arguments: Arguments) -> Result<Value> {
    let (view, seen) = (arguments.target()?.require::<View>()?, arguments.integer("seen")?);
    let mut contents = view.contents.lock();
    contents.refresh();
    let is_current = |source: &Source| source.is_loaded() && source.behind().is_none() && source.error().is_none();
    let pair = |(key, versions): &(String, Arc<Versions>)| {
        Value::List(vec![key.clone().into(), versions.created.into(), versions.values.clone().into()])
    };
    let pairs = (contents.version != seen).then(|| Value::List(contents.pairs.iter().map(pair).collect()));
    Ok(Value::map([
        ("version", contents.version.into()),
        ("stale", Value::Bool(!contents.source.as_ref().is_some_and(is_current))),
        ("pairs", pairs.into()),
    ]))
}

/// Waits until the view has reached `revision`. If that argument is absent, waits until the view
/// has loaded. Returns false if `patience` has passed first.
pub async fn reach(mut arguments: Arguments) -> Result<Value> {
    let view = arguments.target()?.require::<View>()?;
    let revision = arguments.optional("revision", Arguments::integer)?;
    let patience = arguments.optional("patience", Arguments::duration)?.unwrap_or(Duration::MAX);
    let reached = view.wait(async move |source| match revision {
        Some(revision) => source.wait_for(revision).map(Ok).await,
        None => source.loaded().await.map_err(|error| match error {
            ringfence_patterns::Error::Client(error) => error.into(),
            other => Failure::internal(&other.to_string()),
        }),
    });
    Ok(Value::Bool(timeout(patience, reached).await.ok().transpose()?.is_some()))
}

/// Waits for a version other than `seen`. Returns true, or null once the view is closed.
pub async fn changed(mut arguments: Arguments) -> Result<Value> {
    let (view, seen) = (arguments.target()?.require::<View>()?, arguments.integer("seen")?);
    let version = || {
        let mut contents = view.contents.lock();
        contents.refresh();
        contents.version
    };
    let changed = view.wait(async |mut source| {
        while version() == seen {
            source.changed().await;
        }
        Ok(())
    });
    changed.await.map(|()| Value::Bool(true)).or_else(null_if_closed)
}
