//! Workloads on keys.

use futures::stream::{self, StreamExt, TryStreamExt};
use ringfence_bench::workload::{CALLS_AT_ONCE, thousands, walk};
use ringfence_client::{Client, DeleteOptions, Error, GetOptions};

use super::{Context, Dataset, Failure, Meter, Workload};

/// Number of concurrent delete requests. Each request deletes a thousand keys.
const DELETES_AT_ONCE: usize = 4;

/// Writes the keys that the workload reads. For a workload that doesn't read, writes a single key.
pub async fn prepare(context: &Context, dataset: &Dataset, workload: Workload) -> Result<(), Failure> {
    let kv = context.client.kv();
    let count = if workload.reads() { dataset.keys } else { 1 };
    let puts = stream::iter(0..count).map(|number| {
        if number % 1000 == 0 && count > 1000 {
            context.output.progress_line(&format!("{number} of {count} keys are written"));
        }
        kv.put(dataset.key(number), &dataset.value)
    });
    puts.buffer_unordered(CALLS_AT_ONCE).try_for_each(async |_| Ok::<(), Error>(())).await?;
    Ok(())
}

/// Deletes the benchmark's keys, a thousand per request, because the cluster limits how many keys
/// one request may delete.
pub async fn clear(context: &Context, dataset: &Dataset) -> Result<(), Error> {
    let kv = context.client.kv();
    let deletes = stream::iter(thousands(&dataset.prefix, dataset.keys))
        .map(|prefix| kv.delete_with(DeleteOptions::prefix(prefix)));
    deletes.buffer_unordered(DELETES_AT_ONCE).try_for_each(async |_| Ok(())).await
}

/// Reads or writes keys in a loop. The mixed workload reads, with occasional writes.
pub async fn run(client: Client, dataset: Dataset, meter: Meter, number: usize, workload: Workload) {
    for (writes, key) in walk(number) {
        let Some(begun) = meter.next().await else { return };
        let (kv, key) = (client.kv(), dataset.key(key));
        let done = match (workload, writes) {
            (Workload::Put, _) | (Workload::Mixed, true) => kv.put(key, &dataset.value).await.map(drop),
            (Workload::StaleGet, _) => kv.get_with(GetOptions::key(key).stale()).await.map(drop),
            _ => kv.get(key).await.map(drop),
        };
        meter.ended(begun, done);
    }
}
