//! An upstream's background task. It runs two watches, and keeps a session for the breaker and the
//! limits.
//!
//! The task handles each watch event itself instead of using a `View`. A view shows only the latest
//! state, and could miss that an instance started draining just before it left.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::future::{OptionFuture, join3, join4};
use ringfence_client::{Error, EventKind, Result, Session, SessionId, SessionOptions, WatchItem, WatchOptions};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    buckets::Bucket,
    rate,
    records::{RATE, Records, SLOTS},
    state::{Shared, Source},
    votes,
};
use crate::service::{CLOSE_TIME_MAX, RETRY_PAUSE};

const PROGRESS: Duration = Duration::from_secs(1);
/// If the first snapshot stalls for this long, waiting calls fail.
const SNAPSHOT_TIME_MAX: Duration = Duration::from_secs(10);
const SLOT_SWEEP: Duration = Duration::from_secs(2);
/// How many of its lost sessions a process remembers. Older ones have long expired.
const LOST_SESSIONS_MAX: usize = 64;

/// Runs until the upstream is closed or dropped.
pub(super) async fn run(shared: Arc<Shared>, mut stop: watch::Receiver<()>) {
    let settings = &shared.settings;
    let instances = || follow(&shared, Source::Instances, format!("{}~service/", settings.name), apply_instances);
    let mut work = Box::pin(join4(
        OptionFuture::from(settings.addresses.is_none().then(instances)),
        follow(&shared, Source::Records, shared.key(""), apply_records),
        OptionFuture::from(settings.needs_session().then(|| keep_session(&shared))),
        keep_contact(&shared),
    ));
    tokio::select! {
        biased;
        _ = stop.changed() => {}
        _ = &mut work => {}
    }
    let session = {
        let mut state = shared.state.lock();
        state.startup.fill(Some(Err(Error::Closed.into())));
        state.session.take()
    };
    shared.changed.notify_waiters();
    // Close the session before `work` drops its guards, so that one write releases all claims.
    if let Some(session) = session {
        let _ = timeout(CLOSE_TIME_MAX, session.close()).await;
    }
}

async fn keep_contact(shared: &Shared) {
    shared.wants_contact.notified().await;
    shared.contact.keep(&shared.client, &shared.key("")).await;
}

async fn follow(shared: &Shared, source: Source, prefix: String, apply: fn(&Shared, WatchItem)) {
    let mut last_kind = String::new();
    loop {
        let Err(error) = watch_until_error(shared, source, &prefix, apply).await;
        if error.kind() != last_kind {
            tracing::warn!(prefix, %error, "can't watch; the last known state stays in use");
            error.kind().clone_into(&mut last_kind);
        }
        shared.answered(source, Err(error));
        sleep(RETRY_PAUSE).await;
    }
}

/// Applies each item of one watch. A snapshot is buffered until it is complete.
async fn watch_until_error(
    shared: &Shared,
    source: Source,
    prefix: &str,
    apply: fn(&Shared, WatchItem),
) -> Result<Infallible> {
    let mut watcher = shared.client.watch(WatchOptions::prefix(prefix).snapshot().progress(PROGRESS)).await?;
    let mut snapshot = Vec::new();
    loop {
        let Ok(item) = timeout(SNAPSHOT_TIME_MAX, watcher.next()).await else {
            shared.answered(source, Err(Error::Unavailable { message: format!("no snapshot of {prefix}") }));
            continue;
        };
        let mut item = item.ok_or(Error::Closed)??;
        if let WatchItem::Snapshot { first, complete, kvs, .. } = &mut item {
            if *first {
                snapshot.clear();
            }
            snapshot.append(kvs);
            if !*complete {
                continue;
            }
            *kvs = std::mem::take(&mut snapshot);
        }
        apply(shared, item);
        shared.state.lock().heard[source as usize] = Some(Instant::now());
        shared.answered(source, Ok(()));
    }
}

fn apply_instances(shared: &Shared, item: WatchItem) {
    let now = Instant::now();
    let balancer = &mut shared.state.lock().balancer;
    match item {
        WatchItem::Snapshot { kvs, .. } => balancer.replace(&kvs, now),
        WatchItem::Events(events) => events.iter().for_each(|event| match event.kind {
            EventKind::Put => balancer.put(&event.kv),
            EventKind::Delete => balancer.remove(&event.kv.key, now),
        }),
        _ => {}
    }
    balancer.regroup(now);
}

fn apply_records(shared: &Shared, item: WatchItem) {
    let mut records = shared.records.lock();
    match item {
        WatchItem::Snapshot { kvs, revision, .. } => {
            *records = Records::new(&shared.settings.name);
            records.extend(kvs);
            records.revision = revision;
        }
        WatchItem::Events(events) => {
            let rate = shared.key(RATE);
            for event in events {
                if event.kv.key.starts_with(rate.as_bytes()) {
                    shared.parts_changed.notify_one();
                }
                records.revision = event.kv.mod_revision;
                match event.kind {
                    EventKind::Put => records.extend([event.kv]),
                    EventKind::Delete => records.remove(&event.kv.key),
                }
            }
        }
        _ => return,
    }
    let (forced, verdict) = (records.forced(), records.verdict());
    drop(records);
    shared.state.lock().circuit.observe(forced, verdict, Instant::now());
}

async fn keep_session(shared: &Shared) {
    let mut lost = Vec::new();
    loop {
        let error = match open_session(shared, lost.is_empty()).await {
            Ok(session) => {
                use_session(shared, &session, &lost).await;
                lost.insert(0, session.id());
                lost.truncate(LOST_SESSIONS_MAX);
                Error::SessionLost { session: session.id() }
            }
            Err(error) => error,
        };
        shared.answered(Source::Session, Err(error.clone()));
        shared.refused(error);
        sleep(RETRY_PAUSE).await;
    }
}

async fn open_session(shared: &Shared, is_first: bool) -> Result<Session> {
    if let Some(at_once) = shared.settings.at_once {
        // Overwrite the stored number of permits only at startup, so that an old process that
        // reconnects can't revert the number that a newer deployment has set.
        let stored = shared.client.locks().describe(shared.key(SLOTS), 1).await?.permits;
        if stored.is_none_or(|stored| is_first && stored != at_once) {
            match shared.client.locks().set_permits(shared.key(SLOTS), Some(at_once)).await {
                // If the cluster can't store the number of permits, the number given in each claim
                // applies.
                Err(error) if matches!(error.kind(), "LEVEL_TOO_LOW" | "STATE_FULL") => {}
                other => other?,
            }
        }
    }
    shared.client.open_session(SessionOptions::new().ttl(shared.settings.ttl)).await
}

/// Holds this process's claims until the session is lost.
async fn use_session(shared: &Shared, session: &Session, lost: &[SessionId]) {
    let settings = &shared.settings;
    set_session(shared, Some(session.clone()));
    if settings.per_second.is_none() {
        shared.answered(Source::Session, Ok(()));
    }
    let work = join3(
        OptionFuture::from(settings.failure_ratio.map(|_| votes::take_part(shared, session, lost))),
        OptionFuture::from(settings.per_second.map(|rate| rate::keep_parts(shared, session, rate))),
        OptionFuture::from(settings.at_once.map(|_| sweep_slots(shared, session))),
    );
    let mut work = Box::pin(work);
    tokio::select! {
        biased;
        _ = session.lost() => {}
        _ = &mut work => {}
    }
    set_session(shared, None);
    let _ = timeout(RETRY_PAUSE, session.close()).await;
}

fn set_session(shared: &Shared, session: Option<Session>) {
    let mut state = shared.state.lock();
    state.circuit.set_session(session.is_some());
    state.bucket = Bucket::new(0.0, Instant::now());
    state.refusal = None;
    state.session = session;
    shared.changed.notify_waiters();
}

async fn sweep_slots(shared: &Shared, session: &Session) {
    loop {
        sleep(SLOT_SWEEP).await;
        // List the claims first, and then check that no call is in flight. In this order, a call
        // that begins after the check can't own any of the listed claims.
        let claims = shared.own_claims(SLOTS, session);
        if shared.slot_claims.available_permits() == shared.settings.slot_claims_max() {
            shared.release_strays(SLOTS, session, claims);
        }
    }
}
