//! The watch workload, which measures the fan-out of events to many watchers.

use anyhow::Result;
use futures::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};
use ringfence_bench::{
    Meter, Numbers, Plan, Progress, Report, fan_out,
    workload::{Begun, CALLS_AT_ONCE},
};
use tokio::time::Instant;
use zookeeper_client::{AddWatchMode, Client, EventType, PersistentWatcher};

use super::{
    paths::{key, path},
    pool::Pool,
};
use crate::load::Load;

/// Runs the workload: all clients watch, while `load.writers` writers write over the same
/// connections.
pub async fn run(plan: &Plan, pool: &Pool, show: impl FnMut(&Progress)) -> Result<Report> {
    let begin = |number| {
        let client = pool.client(number);
        async move {
            let watcher = client.watch(&path("keys"), AddWatchMode::PersistentRecursive).await;
            watcher.map(|watcher| (client.clone(), watcher))
        }
    };
    let watchers: Vec<_> = stream::iter(0..plan.clients).map(begin).buffered(CALLS_AT_ONCE).try_collect().await?;
    let (begun, load) = (Begun::default(), &pool.load);
    let watching = |(client, watcher), meter| receive_events(client, watcher, begun.clone(), meter);
    let writing = |writer, numbers, meter| write(pool.client(writer), load.clone(), numbers, begun.clone(), meter);
    Ok(fan_out(plan, watchers, load.writers, watching, writing, show).await)
}

/// Measures the time until each write is seen. An event carries no value, so the watcher reads the
/// node, as an application must. Several reads may be in flight.
async fn receive_events(client: Client, mut watcher: PersistentWatcher, begun: Begun, meter: Meter) {
    let mut asked = FuturesUnordered::new();
    loop {
        tokio::select! {
            event = watcher.changed() => match event.event_type {
                EventType::NodeDataChanged => asked.push(client.get_data(&event.path)),
                EventType::Session if event.session_state.is_terminated() => {
                    return meter.ended(Instant::now(), Err("the session has ended"));
                }
                _ => {}
            },
            Some(answer) = asked.next() => match answer {
                Ok((value, _)) => {
                    if let Some(moment) = begun.of(&value) {
                        meter.arrived(moment);
                    }
                }
                Err(error) => meter.ended(Instant::now(), Err(error)),
            },
        }
    }
}

async fn write(client: Client, load: Load, numbers: Numbers, begun: Begun, meter: Meter) {
    let mut value = load.value.clone();
    for number in numbers {
        let Some(moment) = meter.next().await else { return };
        begun.note(number, moment, &mut value);
        if let Err(error) = client.set_data(&key(&load, number), &value, None).await {
            meter.ended(moment, Err(error));
        }
    }
}
