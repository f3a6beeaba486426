//! The calm period after the last fault. During this period, callers that wait for sets of locks,
//! and candidates with priorities, must succeed.

use std::time::Duration;

use ringfence_client::Client;
use tokio::time::sleep;

use crate::workload::{Workers, worker::Worker};

/// The length of the calm period. It must be long enough for the claims of crashed clients to
/// expire, and then for the checkers' time limits to pass.
const CALM: Duration = Duration::from_secs(30);
const DEADLINE: Duration = Duration::from_secs(5);

/// Lets the remaining workers run for the calm period, and then stops them. Call it after
/// [`Workers::finish`]. Without `is_wanted`, it stops them at once.
pub async fn calm_period(workers: &Workers, is_wanted: bool) {
    let recorder = workers.common.testbed.recorder();
    if is_wanted {
        let from = recorder.now();
        sleep(CALM).await;
        let until = recorder.now();
        recorder.add(|history| history.coordination.calm = Some((from, until)));
    }
    workers.common.calm_over.stop();
}

/// Creates a client for the current servers, and a future that completes once all those servers are
/// retired. By then the client may be unable to find the cluster, so the caller replaces the
/// client, as an operator would.
pub(super) fn new_client(worker: &Worker) -> (Client, impl Future<Output = ()> + use<>) {
    let (world, servers) = (worker.common.testbed.clone(), worker.common.testbed.servers());
    let client = world.client(&servers, DEADLINE).expect("the servers' addresses are valid");
    let all_retired = async move {
        while !servers.iter().all(|server| world.is_retired(*server)) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    (client, all_retired)
}
