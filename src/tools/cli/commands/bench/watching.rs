//! The watch workload, which measures the fan-out of events to many watchers.

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::{
    Numbers, fan_out,
    workload::{Begun, CALLS_AT_ONCE},
};
use ringfence_client::{Client, Error, WatchItem, WatchOptions, Watcher};
use tokio::time::Instant;

use super::{Dataset, Failure, Meter, Plan, Progress, Report};

/// Runs the watch workload: every client watches. `writers` is the number of tasks that write
/// meanwhile, over the same connections.
pub async fn run(
    plan: &Plan,
    writers: usize,
    client: impl Fn(usize) -> Client,
    dataset: &Dataset,
    show: impl FnMut(&Progress),
) -> Result<Report, Failure> {
    let begin = |number| {
        let client = client(number);
        async move { client.watch(WatchOptions::prefix(dataset.name("keys/"))).await }
    };
    let watchers: Vec<Watcher> = stream::iter(0..plan.clients).map(begin).buffered(CALLS_AT_ONCE).try_collect().await?;
    let begun = Begun::default();
    let watching = |watcher, meter| watch(watcher, begun.clone(), meter);
    let writing = |writer, numbers, meter| write(client(writer), dataset.clone(), numbers, begun.clone(), meter);
    Ok(fan_out(plan, watchers, writers, watching, writing, show).await)
}

async fn watch(mut watcher: Watcher, begun: Begun, meter: Meter) {
    while let Some(item) = watcher.next().await {
        match item {
            Ok(WatchItem::Events(events)) => {
                for event in events {
                    if let Some(begun) = begun.of(&event.kv.value) {
                        meter.arrived(begun);
                    }
                }
            }
            Ok(_) => {}
            Err(error) => return meter.ended(Instant::now(), Err(error)),
        }
    }
}

/// Writes keys, and records only failures. The latency of a successful write is recorded by the
/// watchers, when its event arrives.
async fn write(client: Client, dataset: Dataset, numbers: Numbers, begun: Begun, meter: Meter) {
    let mut value = dataset.value.clone();
    for number in numbers {
        let Some(moment) = meter.next().await else { return };
        begun.note(number, moment, &mut value);
        let done: Result<_, Error> = client.kv().put(dataset.key(number), &value).await;
        if let Err(error) = done {
            meter.ended(moment, Err(error));
        }
    }
}
