//! Measures how many saga runs complete per second, and how long it takes until the runs of a
//! killed worker continue.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use ringfence_client::GetOptions;
use ringfence_harness::{apart::Apart, wait::until};
use ringfence_patterns::{Runs, Saga, Step, StepError};

use crate::bench::Bench;

const TTL: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Service {
    calls: AtomicU32,
    hangs: bool,
}

impl Service {
    async fn step(self: Arc<Self>, _: Step, data: String) -> Result<String, StepError> {
        self.calls.fetch_add(1, Relaxed);
        if self.hangs { std::future::pending().await } else { Ok(data) }
    }
}

fn saga(name: &str) -> Saga<Service, String> {
    let steps = ["reserve", "charge", "pack", "ship"];
    steps.iter().fold(Saga::define(name, 1), |saga, step| saga.step_without_undo(step, Service::step))
}

pub async fn measure(bench: &Bench) -> Result<()> {
    throughput(bench).await?;
    let what = "seconds until all runs of a killed worker have ended, TTL 2 s";
    bench.median(what, "at most 4", async |round| takeover(bench, &format!("takeover/{round}")).await).await
}

async fn throughput(bench: &Bench) -> Result<()> {
    let (saga, service, runs) = (saga("orders"), Arc::new(Service::default()), bench.size(2000, 100));
    let clients = [bench.cluster.client().await, bench.cluster.client().await, bench.cluster.client().await];
    let workers = try_join_all(clients.iter().map(|client| saga.work(client, service.clone()))).await?;
    let is_even = || workers.iter().all(|worker| worker.shares().len() >= 21);
    until("even shares", async || is_even().then_some(()).ok_or("not yet")).await;
    let round = async |round| {
        let (began, batch) = (Instant::now(), format!("{round}-"));
        start(bench, "orders", &batch, runs).await?;
        ended(bench, "orders", &batch, runs).await;
        let calls = service.calls.swap(0, Relaxed);
        ensure!(calls == 4 * runs, "{runs} runs made {calls} calls");
        Ok(f64::from(runs) / began.elapsed().as_secs_f64())
    };
    bench.median("sagas of four steps a second, 256 bytes of data, three workers", "at least 300", round).await
}

async fn takeover(bench: &Bench, name: &str) -> Result<f64> {
    let (saga, runs) = (saga(name).ttl(TTL), bench.size(100, 10));
    let hanging = Arc::new(Service { hangs: true, ..Service::default() });
    let (mortal, service) = (saga.clone(), hanging.clone());
    let victim = Apart::start(bench.cluster.client_builder(), async move |client| mortal.work(&client, service).await);
    start(bench, name, "", runs).await?;
    until("all runs to begin", async || (hanging.calls.load(Relaxed) >= runs).then_some(()).ok_or("not yet")).await;
    let _heir = saga.work(&bench.client, Arc::default()).await?;
    let killed = Instant::now();
    drop(victim);
    ended(bench, name, "", runs).await;
    Ok(killed.elapsed().as_secs_f64())
}

async fn start(bench: &Bench, name: &str, batch: &str, count: u32) -> Result<()> {
    let (runs, data) = (Runs::of(&bench.client, name)?, "x".repeat(254));
    let starts = stream::iter(0..count).map(async |number| runs.start(&format!("{batch}{number}"), &data).await);
    Ok(starts.buffer_unordered(64).try_for_each(async |_| Ok(())).await?)
}

async fn ended(bench: &Bench, name: &str, batch: &str, count: u32) {
    let done = GetOptions::prefix(format!("{name}~saga/done/{batch}")).count_only();
    until("all runs to end", async || match bench.client.kv().get_with(done.clone()).await {
        Ok(found) if found.count == u64::from(count) => Ok(()),
        other => Err(other),
    })
    .await;
}
