//! Tests how long requests wait on a leader that is cut off. The fake doubts for one second.

use std::time::Duration;

use ringfence_consensus::Leadership;
use ringfence_core::SessionId;
use tokio::time::{Instant, sleep, timeout};

use super::{Patience, WriteError};
use crate::{fake::*, reader::QuorumContact};

const MS: Duration = Duration::from_millis(1);

/// Cuts the member off for this time, after which it has the leadership `then`.
async fn outage(cluster: &FakeCluster, ms: u32, then: Leadership) {
    *cluster.fake.hiccup_began.lock() = Some(Instant::now());
    cluster.fake.lead(CUT_OFF);
    sleep(MS * ms).await;
    cluster.fake.lead(then);
}

/// Returns after how many tenths of a second a call succeeded or failed.
async fn timed<T, E>(patience: Patience, call: impl Future<Output = Result<T, E>>) -> Result<u128, u128> {
    let began = Instant::now();
    let outcome = patience.scope(call).await;
    let tenths = began.elapsed().as_millis() / 100;
    outcome.map(|_| tenths).map_err(|_| tenths)
}

#[tokio::test(start_paused = true)]
async fn each_request_waits_for_its_own_patience_and_then_goes_to_any_leader() {
    let long = Patience::Exactly(MS * 9000);
    for (ms, then, expected) in [
        (700, ME, [Ok(7), Err(0), Ok(7)]),
        (700, OTHER, [Ok(7), Err(0), Ok(7)]),
        (7000, ME, [Err(10), Err(0), Ok(70)]),
        (20_000, ME, [Err(10), Err(0), Err(90)]),
    ] {
        let cluster = fake_cluster(ME, PLENTY);
        cluster.done(open(1, 60_000)).await;
        let calls = async |patience| {
            let (write, read, renewal) = tokio::join!(
                timed(patience, cluster.propose(put("a"))),
                timed(patience, cluster.reader.linearizable()),
                timed(patience, cluster.proposer.renew(vec![SessionId(1)], 0)),
            );
            [write, read, renewal]
        };
        let ((), usual, none, long) =
            tokio::join!(outage(&cluster, ms, then), calls(Patience::default()), calls(Patience::NONE), calls(long));
        assert_eq!([usual, none, long], expected.map(|each| [each; 3]), "{ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn the_renewal_of_a_short_lease_waits_less() {
    let cluster = fake_cluster(ME, PLENTY);
    cluster.apply([open(1, 2000), open(2, 3500), open(3, 10_000)]);
    let renew = |id| timed(Patience::default(), cluster.proposer.renew(vec![SessionId(id)], 0));
    let ((), short, middle, long) = tokio::join!(outage(&cluster, 3000, ME), renew(1), renew(2), renew(3));
    assert_eq!([short, middle, long], [Err(0), Err(5), Err(10)]);
}

#[tokio::test(start_paused = true)]
async fn an_impatient_caller_leaves_a_batch_in_flight_to_the_patient_one() {
    let cluster = fake_cluster(ME, 0);
    let hiccup = async {
        sleep(MS * 100).await;
        outage(&cluster, 700, ME).await;
        cluster.fake.proposal_permits.add_permits(PLENTY);
    };
    let (impatient, patient, ()) = tokio::join!(
        Patience::NONE.scope(cluster.propose(put("a"))),
        timed(Patience::default(), cluster.propose(put("b"))),
        hiccup
    );
    assert_eq!((impatient, patient), (Err(WriteError::Unknown), Ok(8)));
    assert_eq!(cluster.fake.batches(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_outlasts_many_hiccups_but_no_outage() {
    let cluster = fake_cluster(ME, PLENTY);
    let contact = QuorumContact::new(cluster.reader.clone());
    let ends = |patience| timed(patience, timeout(PATIENCE, contact.lost(patience, Duration::ZERO)));
    let outages = async {
        for ms in [900, 900, 900, 3000] {
            outage(&cluster, ms, ME).await;
            sleep(MS * 100).await;
        }
    };
    let ((), impatient, patient) = tokio::join!(outages, ends(Patience::NONE), ends(Patience::default()));
    assert_eq!([impatient, patient], [Ok(5), Ok(40)]);
}

#[tokio::test(start_paused = true)]
async fn a_write_at_a_silent_leader_waits_five_seconds_beside_its_successor() {
    let cluster = fake_cluster(OTHER, PLENTY);
    cluster.fake.mute.lock().extend(OTHER.leader);
    let election = async {
        sleep(MS * 400).await;
        cluster.fake.lead(Leadership { term: OTHER.term + 1, ..ME });
    };
    let write = timeout(MS * 60_000, timed(Patience::default(), cluster.propose(put("a"))));
    assert_eq!(tokio::join!(write, election).0, Ok(Err(54)));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stays_cut_off_gives_its_forwarded_batch_up() {
    let cluster = fake_cluster(OTHER, PLENTY);
    cluster.fake.mute.lock().extend(OTHER.leader);
    let cut = async {
        sleep(MS * 100).await;
        outage(&cluster, 20_000, ME).await;
    };
    let write = timed(Patience::Exactly(MS * 9000), cluster.propose(put("a")));
    assert_eq!(tokio::join!(write, cut).0, Err(11));
}
