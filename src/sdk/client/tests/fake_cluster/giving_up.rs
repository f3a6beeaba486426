//! Tests that a holder says why it gives a lock up, on each way of letting go.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use ringfence_client::{Loss, SessionOptions};
use ringfence_client_fake::{Fault, connected, faults};
use tonic::Status;

use crate::patience::until;

const LONG: Duration = Duration::from_secs(3600);
const LEASES: [Lease; 3] = [Lease::Own, Lease::Shared, Lease::SharedAfterRetry];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lease {
    Own,
    Shared,
    /// The claim took two attempts, so the client withdraws it by its suffix.
    SharedAfterRetry,
}

#[derive(Clone, Copy, Debug)]
enum Way {
    Release,
    Drop,
    Close,
}

/// Returns the causes of all attempts to let go of a lock after this loss.
async fn causes(loss: Option<Loss>, lease: Lease, way: Way) -> BTreeSet<String> {
    let (fake, nodes, client) = connected().await;
    let ttl = if loss == Some(Loss::Lapsed) { Duration::from_secs(6) } else { LONG };
    let broken = || [Fault::Refuse(Status::unknown("transport error"))];
    let mut lock = match lease {
        Lease::Own => client.lock("l").ttl(ttl),
        _ => client.lock("l").session(&client.open_session(SessionOptions::new().ttl(ttl)).await.unwrap()),
    };
    if lease == Lease::SharedAfterRetry {
        nodes[0].faults("try_acquire", broken());
    }
    if loss == Some(Loss::HeldTooLong) {
        lock = lock.max_hold(Duration::from_millis(1));
    }
    let guard = lock.try_acquire().await.unwrap();
    faults(&nodes, "renew", std::iter::repeat_n(Fault::Hang, 1000));
    faults(&nodes, "close", broken());
    faults(&nodes, "release", broken());
    if let Some(loss) = loss {
        assert_eq!(guard.lost().await, loss);
    }
    match way {
        Way::Release => drop(guard.release().await),
        Way::Drop => drop(guard),
        Way::Close => drop(guard.session().close().await),
    }
    client.flush().await;
    until(&fake, |fake| fake.queue(b"l").is_empty()).await;
    fake.causes().into_iter().collect()
}

async fn each_way_says(cause: &str, loss: Option<Loss>, lease: Lease) {
    let check = async |way| assert_eq!(causes(loss, lease, way).await, [cause.to_owned()].into(), "{lease:?}, {way:?}");
    join_all([Way::Release, Way::Drop, Way::Close].map(|way| Box::pin(check(way)))).await;
}

#[tokio::test]
async fn a_holder_says_that_its_lease_ran_out() {
    join_all(LEASES.map(|lease| each_way_says("unrenewed", Some(Loss::Lapsed), lease))).await;
}

#[tokio::test]
async fn a_holder_says_that_it_reached_its_longest_hold() {
    each_way_says("max-hold", Some(Loss::HeldTooLong), Lease::Own).await;
}

#[tokio::test]
async fn an_ordinary_release_has_no_cause() {
    for lease in LEASES {
        each_way_says("", None, lease).await;
    }
}
