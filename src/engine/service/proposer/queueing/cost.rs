//! Estimates the time that requests take to apply, by the keys that they visit.
//!
//! A request of a few bytes can sort or delete a million keys. No renewal overtakes it in the log,
//! so a lane keeps only a bounded cost in flight.

use std::time::Duration;

use ringfence_core::{
    Command, Op, Request, Span, Txn,
    query::{Select, Sort},
};
use ringfence_replica::Replica;

/// The keys that a lane's requests in flight may visit. Deleting that many takes about 0.1 s.
pub const KEYS_MAX: usize = 32_768;
/// Counting takes time too, so it stops here. Such requests cost [`KEYS_MAX`], and travel alone.
const COUNTED_MAX: usize = 4096;
/// A costly batch that took less than this has delayed nobody much.
const SLOW: Duration = Duration::from_millis(20);
const REST_MAX: Duration = Duration::from_millis(100);

/// How long a lane rests after a batch that visited these keys in this time.
///
/// Nobody can read the state while an entry is applied, and a renewal reads it several times on its
/// way. If costly entries followed each other closely, the renewal would wait for one at each read.
pub fn rest_after(keys: usize, took: Duration) -> Option<Duration> {
    (keys >= KEYS_MAX && took >= SLOW).then(|| (took / 4).min(REST_MAX))
}

/// Counts the keys that these requests visit without naming them, in this member's state.
pub fn keys_visited(requests: &[Request], replica: &Replica) -> usize {
    requests.iter().fold(0, |sum, request| {
        let keys = match &request.command {
            _ if sum >= KEYS_MAX => 0,
            Command::Txn(txn) => in_txn(txn, replica, 0),
            Command::CloseSession { id } => replica.state().1.session_ref(*id).map_or(0, |it| it.key_count()),
            _ => 0,
        };
        if keys < COUNTED_MAX { sum + keys } else { KEYS_MAX }
    })
}

/// Adds the keys of both branches to `counted`.
fn in_txn(txn: &Txn, replica: &Replica, counted: usize) -> usize {
    let add = |counted: usize, span: &Span| match span {
        Span::Key(_) => counted,
        _ => counted + replica.state().1.keys_in(span).take(COUNTED_MAX - counted).count(),
    };
    let counted = txn.compare.iter().map(|compare| &compare.span).fold(counted, add);
    txn.then.iter().chain(&txn.otherwise).fold(counted, |counted, op| match op {
        Op::Delete(delete) => add(counted, &delete.span),
        // etcd's lock recipe asks for the owner, which the state takes from the queue's front.
        Op::Range(range) if range.sort == Sort::CreateRevision && txn.joins_queue() => counted,
        Op::Range(range) => match &range.select {
            Select::Span(span) => add(counted, span),
            Select::Children(path) => add(counted, &Span::Prefix(path.clone())),
        },
        Op::Txn(inner) => in_txn(inner, replica, counted),
        Op::Put(_) | Op::End(_) => counted,
    })
}

#[cfg(test)]
mod tests {
    use ringfence_core::{SessionId, query::Range};
    use tokio::time::sleep;

    use super::*;
    use crate::fake::*;

    #[tokio::test(start_paused = true)]
    async fn a_lane_rests_between_slow_requests_only_if_they_are_costly() {
        for (prefix, before_the_rest_ends) in [("many/", 1), ("few/", 2)] {
            let cluster = fake_cluster(ME, 0);
            cluster.apply((0..COUNTED_MAX).map(|number| put(&format!("many/{number}"))));
            let before = cluster.fake.batches().len();
            let request = txn([Op::Range(Range::new(Select::Span(Span::Prefix(prefix.into()))))]);
            let first = cluster.spawn(request.clone());
            sleep(4 * REST_MAX).await;
            cluster.fake.proposal_permits.add_permits(2);
            first.await.unwrap().unwrap().unwrap();

            let _second = cluster.spawn(request);
            sleep(REST_MAX / 2).await;
            assert_eq!(cluster.fake.batches().len() - before, before_the_rest_ends, "{prefix}");
            sleep(REST_MAX).await;
            assert_eq!(cluster.fake.batches().len() - before, 2, "{prefix}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_finds_one_costly_request_ahead_of_it() {
        for leadership in [ME, OTHER] {
            let cluster = fake_cluster(leadership, 0);
            cluster.fake.mute.lock().push(2);
            cluster.apply((0..COUNTED_MAX).map(|number| put(&format!("many/{number}"))).chain([open(1, 60_000)]));
            let costly = txn([Op::Range(Range::new(Select::Span(Span::Prefix("many/".into()))))]);
            let _burst: Vec<_> = (0..20).map(|_| cluster.spawn(costly.clone())).collect();
            settle().await;
            let renewal = cluster.spawn(Command::RenewSessions { ids: vec![SessionId(1)] });
            settle().await;
            if leadership.is_me {
                let before = cluster.fake.batches().len();
                cluster.fake.proposal_permits.add_permits(2);
                renewal.await.unwrap().unwrap().unwrap();
                assert_eq!(cluster.fake.batches()[before..], [1, 1]);
            } else {
                assert_eq!(*cluster.fake.forwarded.lock(), [(2, 1); 2]);
            }
        }
    }
}
