//! Workers that pipeline scripts over several keys, which all of them share.

use ringfence_probes::hit;
use tokio::time::timeout;

use super::{
    client::{Client, REFUSALS},
    marks,
    wire::request,
};
use crate::{
    history::redis::{COUNTERS, Outcome, Reply, SUM, Tally},
    workload::worker::Worker,
};

/// The error that some scripts raise after their first writes.
const FAILURE: &str = "failed on purpose";
const TALLY: &str = "
    redis.call('INCR', ARGV[2])
    local sum, previous = 0, redis.call('HGET', KEYS[1], 'last') or 'none'
    for place = 2, #KEYS do sum = sum + (redis.call('GET', KEYS[place]) or 0) end
    redis.call('HSET', KEYS[1], 'last', ARGV[1])
    if ARGV[3] ~= '' then error(ARGV[3]) end
    return {redis.call('HINCRBY', KEYS[1], 'total', 1), sum, previous}";
const ADD_UP: &str = "
    local sum = 0
    for place = 2, #KEYS do sum = sum + (redis.call('GET', KEYS[place]) or 0) end
    return redis.call('SET', KEYS[1], sum)";

pub(in crate::workload) async fn tallier(worker: Worker) {
    let mut client = Client::new(worker, "tally".to_owned());
    while client.pause(1_000.0).await {
        if client.worker.chance(0.3) {
            add_up(&mut client).await;
        } else if pipeline(&mut client).await.is_some() {
            hit(marks::TALLIED);
        }
    }
}

/// Records nothing, because the checker finds the sum in the log.
async fn add_up(client: &mut Client) -> Option<Reply> {
    let (mut socket, [a, b, c]) = (client.connect().await?, COUNTERS);
    timeout(client.worker.deadline(), socket.ask(&request(&["EVAL", ADD_UP, "4", SUM, a, b, c]))).await.ok()?
}

async fn pipeline(client: &mut Client) -> Option<()> {
    let mut socket = client.connect().await?;
    let recorder = client.worker.recorder().clone();
    let (mut requests, mut sent, [a, b, c]) = (String::new(), Vec::new(), COUNTERS);
    for _ in 0..=client.worker.below(3) {
        let (id, counter, start) = (client.worker.value(), COUNTERS[client.worker.below(3)], recorder.now());
        let fails = client.worker.chance(0.15);
        requests +=
            &request(&["EVAL", TALLY, "4", client.key(), a, b, c, &id, counter, if fails { FAILURE } else { "" }]);
        let tally = Tally { client: client.worker.me(), id, start, end: start, outcome: Outcome::Unknown };
        sent.push((recorder.push(|history| &mut history.redis.tallies, tally), fails));
    }
    for (recorded, fails) in sent {
        // The first round sends all requests, and the others only read.
        let unsent = std::mem::take(&mut requests);
        let outcome = match timeout(client.worker.deadline(), socket.ask(&unsent)).await.ok()?? {
            Reply::Error(error) if REFUSALS.iter().any(|kind| error.starts_with(kind)) => Outcome::Refused(error),
            Reply::Error(error) if fails && error.contains(FAILURE) => {
                hit(marks::FAILED);
                Outcome::Refused(error)
            }
            reply => Outcome::Replied(reply),
        };
        recorded.update(|tally, now| (tally.end, tally.outcome) = (now, outcome));
    }
    Some(())
}
