//! Runs all workers at once for a fixed time.

use std::{future::Future, sync::Arc, time::Duration};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};

use crate::{
    meter::{Meter, Stage, histogram},
    plan::Plan,
    report::{Progress, Report, Unfinished},
};

/// The time between two progress reports.
const PERIOD: Duration = Duration::from_secs(1);
/// Operations that are still running this long after the end of the run count as failed.
const GRACE: Duration = Duration::from_secs(10);
/// Maximum number of histograms. If there are more workers, they share histograms, because each
/// histogram takes 100 kB and there may be 100 000 workers.
const HISTOGRAMS_MAX: usize = 64;

/// Spawns the workers on this runtime, each with its number and a meter, and returns their
/// measurements. A worker that is still running ten seconds after the end of the run is cancelled,
/// and counts as one failure. At a fixed rate, each operation that was due but never began also
/// counts as a failure.
///
/// Calls `progress` when the measurement begins, then every second, and at the end.
///
/// Dropping the future stops the workers.
pub async fn drive<F>(
    plan: &Plan,
    mut worker: impl FnMut(usize, Meter) -> F,
    mut progress: impl FnMut(&Progress),
) -> Report
where
    F: Future<Output = ()> + Send + 'static,
{
    let stage = Arc::new(Stage::new(Instant::now(), plan));
    let meters: Vec<Meter> = (0..plan.clients.clamp(1, HISTOGRAMS_MAX)).map(|_| Meter::new(stage.clone())).collect();
    let mut working = JoinSet::new();
    for number in 0..plan.clients {
        working.spawn(worker(number, meters[number % meters.len()].clone()));
    }
    let mut done = 0;
    let mut at = stage.counts_from;
    loop {
        sleep_until(at).await;
        let all: u64 = meters.iter().map(|meter| meter.histogram().lock().len()).sum();
        let errors = stage.failures.lock().count;
        progress(&Progress { at: at - stage.counts_from, done: all, since_last: all - done, errors });
        done = all;
        if at == stage.ends {
            break;
        }
        at = stage.ends.min(at + PERIOD);
    }
    let mut ended = stage.ends;
    while let Ok(Some(_)) = timeout_at(stage.ends + GRACE, working.join_next()).await {
        ended = ended.max(Instant::now());
    }
    let stuck = working.len() as u64;
    // Count the operations that never began only if a worker is still busy. If no worker is busy,
    // the workers gave up early, so a rate that was too high isn't the cause.
    let unfinished = Unfinished { stuck, left_out: if stuck > 0 { stage.left_out() } else { 0 } };
    working.shutdown().await;
    let mut latencies = histogram();
    for meter in &meters {
        // This can't fail: all histograms have the same precision, and resize themselves.
        let _ = latencies.add(&*meter.histogram().lock());
    }
    let failures = stage.failures.lock().clone();
    Report::new(plan, ended - stage.counts_from, &latencies, failures, unfinished)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn plan(clients: usize, rate: Option<f64>) -> Plan {
        Plan { clients, lasts: Duration::from_secs(4), warmup: Duration::from_secs(1), rate, poisson_seed: None }
    }

    /// Whether two numbers agree to three significant digits.
    fn about(figure: f64, expected: f64) -> bool {
        (figure - expected).abs() <= expected / 1000.0
    }

    /// Runs operations that take `ms` milliseconds each.
    async fn work(meter: Meter, ms: u64) {
        while let Some(begun) = meter.next().await {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            meter.ended(begun, Ok::<(), String>(()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_loop_waits_for_each_operation() {
        let mut seconds = Vec::new();
        let report =
            drive(&plan(2, None), |_, meter| work(meter, 10), |progress| seconds.push(progress.since_last)).await;
        assert_eq!((report.ops, report.errors), (800, 0));
        assert!(about(report.p50_ms, 10.0) && about(report.max_ms, 10.0), "{report:?}");
        // Allow some slack: an operation that ends exactly at a progress report may count in the
        // next report.
        assert!(seconds.len() == 5 && seconds[1..].iter().all(|done| (198..=202).contains(done)), "{seconds:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn at_a_fixed_rate_a_stall_delays_every_due_operation() {
        let begun_first = Arc::new(AtomicU64::new(0));
        let stalling = |_, meter: Meter| {
            let count = begun_first.clone();
            async move {
                while let Some(begun) = meter.next().await {
                    // One operation after the warm-up stalls for a second.
                    let stalls = count.fetch_add(1, Ordering::Relaxed) == 200;
                    tokio::time::sleep(Duration::from_millis(if stalls { 1000 } else { 1 })).await;
                    meter.ended(begun, Ok::<(), String>(()));
                }
            }
        };
        let report = drive(&plan(1, Some(100.0)), stalling, |_| {}).await;
        assert_eq!(report.ops, 400, "as many as the rate asks for");
        assert!(report.max_ms > 999.0, "{report:?}");
        // A hundred operations were due during the stall, and all of them count as slow. A closed
        // loop would have recorded only one slow operation.
        assert!(report.p90_ms > 500.0, "{report:?}");
        assert!(report.p50_ms < 5.0, "{report:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn failures_are_counted_and_the_first_is_reported() {
        let failing = |number, meter: Meter| async move {
            while let Some(begun) = meter.next().await {
                tokio::time::sleep(Duration::from_millis(100)).await;
                meter.ended(begun, if number == 0 { Err("refused") } else { Ok(()) });
            }
        };
        let report = drive(&plan(2, None), failing, |_| {}).await;
        assert_eq!((report.ops, report.errors, report.first_error.as_deref()), (40, 40, Some("refused")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_worker_is_dropped_and_counts_as_failed() {
        let hanging = |number, meter: Meter| async move {
            if number == 0 {
                std::future::pending::<()>().await;
            }
            work(meter, 10).await;
        };
        let report = drive(&plan(2, None), hanging, |_| {}).await;
        assert_eq!((report.ops, report.errors), (400, 1));
        assert!(report.first_error.is_some_and(|error| error.contains("not ended")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_that_is_too_high_is_reported() {
        // At the end, the workers are still busy with operations from the warm-up.
        let report = drive(&plan(2, Some(2000.0)), |_, meter| work(meter, 110), |_| {}).await;
        assert_eq!((report.ops, report.errors), (0, 4 * 2000 + 2));
        assert!(report.first_error.as_deref().is_some_and(|error| error.contains("rate is too high")), "{report:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn workers_that_give_up_do_not_mean_that_the_rate_is_too_high() {
        let giving_up = |_, meter: Meter| async move { assert!(meter.next().await.is_some()) };
        let report = drive(&plan(2, Some(100.0)), giving_up, |_| {}).await;
        assert_eq!((report.ops, report.errors, report.first_error), (0, 0, None));
    }

    #[tokio::test(start_paused = true)]
    async fn an_arrival_counts_from_the_time_of_its_write() {
        let arriving = |_, meter: Meter| async move {
            let begun = meter.next().await.unwrap();
            meter.over().await;
            meter.arrived(begun);
            meter.arrived(Instant::now() - Duration::from_millis(5));
        };
        let report = drive(&plan(1, None), arriving, |_| {}).await;
        assert_eq!(report.ops, 1, "what began while it was warming up doesn't count");
        assert!(about(report.max_ms, 5.0), "{report:?}");
    }
}
