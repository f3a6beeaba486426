//! Measures how much snapshots delay writes. Clients write at a constant rate to a cluster with
//! many keys, whose members keep writing snapshots.
//!
//! [`monitor`] detects the start and end of each snapshot, [`writers`] make the load, and
//! [`findings`] compares the latencies.

mod findings;
mod monitor;
mod size;
mod writers;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use ringfence_cluster::{Cluster, settings::NodeSettings};

pub use self::{
    findings::{Findings, Span, Waits, Write},
    size::{CLIENTS, Size},
};
use self::{monitor::Monitor, writers::Writers};

/// Some work on a snapshot happens outside the time in which its file is written: the member clones
/// the state before, and deletes an older snapshot and purges the log afterwards. These margins
/// count that work as part of the snapshot.
const BEFORE: Duration = Duration::from_millis(100);
const AFTER: Duration = Duration::from_millis(500);
/// The time after the start during which writes aren't measured.
const WARMUP: Duration = Duration::from_secs(3);
/// The interval at which the run checks whether enough snapshots have been written.
const POLL: Duration = Duration::from_millis(200);
/// The approximate timeout for each snapshot.
const EACH_WITHIN: Duration = Duration::from_secs(180);

/// Starts a cluster in `directory`, and writes all keys. Then restarts the cluster with frequent
/// snapshots, and measures the writes' latencies. Progress messages go to `report_progress`.
///
/// # Errors
/// If the cluster can't be started or written to, if it writes no snapshots, or if it writes
/// snapshots all the time.
pub async fn run(directory: &Path, size: Size, report_progress: impl Fn(&str)) -> anyhow::Result<Findings> {
    let cluster = Cluster::builder().name("snapshots").directory(directory).start().await?;
    writers::fill(&cluster, size, &report_progress).await.context("write the keys")?;
    report_progress("restarting with snapshots that are due often");
    cluster.stop().await?;
    for node in cluster.nodes() {
        let mut settings = NodeSettings::load(node.config())?;
        settings.other.insert("snapshot_bytes".to_owned(), i64::from(size.snapshot_bytes).into());
        settings.save(node.config())?;
    }
    cluster.start().await?;

    let begun = Instant::now();
    let monitor = Monitor::start(&cluster, begun)?;
    let writers = Writers::start(&cluster, size, begun).await?;
    let waited = wait(&monitor, size.times, begun, &report_progress).await;
    let writes = writers.end().await?;
    let (written, given_up) = monitor.end();
    waited?;
    cluster.stop().await?;
    if given_up > 0 {
        bail!("{given_up} snapshots were begun and never finished; the servers' logs may say why");
    }
    let counted = writes.into_iter().filter(|write| write.meant >= WARMUP).collect();
    let whole = Span { from: WARMUP, to: begun.elapsed() };
    Findings::of(counted, written, whole, (BEFORE, AFTER))
}

/// Waits until `times` periods with a snapshot have ended.
async fn wait(monitor: &Monitor, times: usize, begun: Instant, report_progress: impl Fn(&str)) -> anyhow::Result<()> {
    let mut before = 0;
    loop {
        tokio::time::sleep(POLL).await;
        let written = monitor.written();
        let over = written.iter().all(|span| span.to + AFTER < begun.elapsed());
        let seen = findings::joined(&written, BEFORE, AFTER).len();
        if seen > before {
            report_progress(&format!("snapshot period {seen} of {times}"));
            before = seen;
        }
        if seen >= times && over && !monitor.is_writing() {
            return Ok(());
        }
        let limit = EACH_WITHIN * u32::try_from(times + 1).unwrap_or(u32::MAX);
        if begun.elapsed() > limit {
            bail!(
                "snapshots were written {seen} times within {} s, and {times} were wanted: a slower disk needs a lower number of times, \
                 and the servers' logs may say why",
                limit.as_secs()
            );
        }
    }
}
