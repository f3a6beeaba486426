//! Checks that each voter serves ZooKeeper's or Redis' protocol once the faults are over.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{
    history::{ClientId, Liveness, Server},
    world::World,
};

/// The machine on which the attempts run.
pub(super) const MACHINE: ClientId = 1;
const PAUSE: Duration = Duration::from_millis(200);

/// Repeats `attempt` at each voter until the attempt returns true, and records whether that took
/// less than `bound`.
pub(super) async fn serve_at_each_voter<F>(world: &World, what: &str, bound: Duration, attempt: fn(World, Server) -> F)
where
    F: Future<Output = bool> + Send + 'static,
{
    let recorder = world.recorder();
    for server in world.servers() {
        let (from, there) = (recorder.now(), world.clone());
        let served = world.on_client(MACHINE, async move {
            let trying = async {
                while must_serve(&there, server) && !attempt(there.clone(), server).await {
                    sleep(PAUSE).await;
                }
            };
            timeout(bound, trying).await.map_err(|_| "no attempt succeeded".to_owned())
        });
        let served = served.await;
        let (what, done) = (format!("{what} at server {server}"), served.is_ok().then(|| recorder.now()));
        recorder.liveness(Liveness { what, from, done, last: served.err().unwrap_or_default() });
    }
}

fn must_serve(world: &World, server: Server) -> bool {
    let voters = world.recorder().read(|history| history.voters.last().map(|voters| voters.groups.concat()));
    world.is_up(server) && voters.is_none_or(|voters| voters.contains(&server))
}
