//! Runs watchers together with the writers whose changes they receive.

use std::{future::Future, iter::StepBy, ops::RangeFrom, pin::Pin};

use crate::{
    drive::drive,
    meter::Meter,
    plan::Plan,
    report::{Progress, Report},
};

/// The sequence numbers for one writer's writes. No two writers share a number.
pub type Numbers = StepBy<RangeFrom<u64>>;

/// Like [`drive`], but runs these watchers and at least one writer. Each writer is passed its
/// index, starting at 0. The report's number of clients includes only the watchers.
///
/// Dropping the future stops the watchers and the writers.
pub async fn fan_out<W, A, B>(
    plan: &Plan,
    watchers: Vec<W>,
    writers: usize,
    mut watch: impl FnMut(W, Meter) -> A,
    mut write: impl FnMut(usize, Numbers, Meter) -> B,
    progress: impl FnMut(&Progress),
) -> Report
where
    A: Future<Output = ()> + Send + 'static,
    B: Future<Output = ()> + Send + 'static,
{
    let clients = watchers.len();
    let everybody = Plan { clients: clients + writers, ..plan.clone() };
    let mut watchers = watchers.into_iter();
    let worker = |number: usize, meter: Meter| -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let Some(watcher) = watchers.next() else {
            let writer = number.saturating_sub(clients);
            return Box::pin(write(writer, (writer as u64..).step_by(writers), meter));
        };
        let watching = watch(watcher, meter.clone());
        Box::pin(async move {
            tokio::select! {
                () = watching => {}
                () = meter.over() => {}
            }
        })
    };
    let report = drive(&everybody, worker, progress).await;
    Report { clients, ..report }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc, time::Duration};

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_have_unique_numbers_and_watchers_stop_at_the_end() {
        let plan = Plan {
            clients: 3,
            lasts: Duration::from_secs(1),
            warmup: Duration::ZERO,
            rate: Some(10.0),
            poisson_seed: None,
        };
        let (seen, written) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(BTreeSet::new())));
        let watch = |watcher: &'static str, _| {
            seen.lock().push(watcher);
            std::future::pending()
        };
        let write = |_, numbers: Numbers, meter: Meter| {
            let written = written.clone();
            async move {
                for number in numbers {
                    let Some(begun) = meter.next().await else { return };
                    assert!(written.lock().insert(number), "{number} is written twice");
                    meter.arrived(begun);
                }
            }
        };
        let report = fan_out(&plan, vec!["a", "b", "c"], 2, watch, write, |_| {}).await;
        assert_eq!((report.clients, report.ops, report.errors), (3, 10, 0));
        assert_eq!((seen.lock().as_slice(), written.lock().len()), (&["a", "b", "c"][..], 10));
    }
}
