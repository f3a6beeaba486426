//! Workers for elections. Candidates campaign, lead, proclaim values, resign and lose their
//! leadership. Observers follow these elections.

use std::time::Duration;

use rand::RngExt;
use ringfence_client::{LeaderLatch, LeaderView, Term};
use tokio::time::Instant;

use super::{
    locks::{fenced_put, put_as_holder, write_register},
    worker::Worker,
};
use crate::history::{Action, Answer, Ended, Mode, Observed, Time, text};

/// Returns the name of the election with this number, from 0.
pub(super) fn name(number: usize) -> String {
    format!("e/{number}")
}

/// A worker that campaigns in one election after another.
pub(super) async fn candidate(mut worker: Worker) {
    while !worker.stopped() {
        let election = name(worker.below(worker.common.weights.elections as usize));
        stand(&mut worker, &election).await;
        worker.pause().await;
    }
}

/// Campaigns in an election for a while, and leads whenever the worker wins.
async fn stand(worker: &mut Worker, election: &str) {
    let until = Instant::now() + worker.time(500.0, 20_000.0);
    // The earliest time at which the claim for the next leadership may have been made. The exact
    // time is unknown, because a latch campaigns again by itself.
    let mut since = worker.recorder().now();
    let value = worker.value();
    let ttl = worker.ttl();
    let latch = worker.client().latch(election).value(value).ttl(ttl).start();
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let waited = tokio::time::timeout(left, latch.wait_for_leadership());
        let Some(Ok(Ok(token))) = worker.stop().or(waited).await else {
            stood(worker, election, 0, since, Ended::Unknown);
            break;
        };
        let session = latch.claim().filter(|claim| claim.token == token).map_or(0, |claim| claim.session);
        stood(worker, election, session, since, Ended::Ok(Answer::Token { token }));
        since = worker.recorder().now();
        let steps_down = worker.chance(0.3);
        let term_ends = if steps_down { until.min(Instant::now() + worker.time(20.0, 1_000.0)) } else { until };
        let still_leads = lead(worker, &latch, election, token, term_ends).await;
        if still_leads && steps_down && !worker.stopped() {
            let action = Action::Release { lock: election.to_owned(), session, token };
            worker.call(action, latch.step_down(), |()| Answer::Done, |_| Ended::Unknown).await.ok();
            believe(worker, &latch, election, token);
        } else if still_leads {
            resign(worker, latch, election, session, token).await;
            return;
        }
    }
}

/// Records a campaign whose claim was made at some time after `since`.
pub(super) fn stood(worker: &Worker, election: &str, session: u64, since: Time, ended: Ended) {
    let action = Action::acquire(election, Mode::Exclusive, session);
    worker.recorder().call_since(worker.me(), since, action).end(ended);
}

/// Leads for a while. Returns true if the worker still leads at the end.
async fn lead(worker: &mut Worker, latch: &LeaderLatch, election: &str, token: u64, until: Instant) -> bool {
    while Instant::now() < until && !worker.stopped() {
        worker.rest(5.0, 1_000.0).await;
        if !believe(worker, latch, election, token) {
            return false;
        }
        match worker.below(8) {
            0 => proclaim(worker, latch, election, token).await,
            1 if let Some(term) = latch.term() => proclaim_once(worker, &term, election).await,
            2 => fenced_put(worker, election, token).await,
            3 => write_register(worker, election, token).await,
            4 if let Some(term) = latch.term() => put_as_holder(worker, election, &term).await,
            _ => {}
        }
    }
    believe(worker, latch, election, token)
}

fn believe(worker: &Worker, latch: &LeaderLatch, election: &str, token: u64) -> bool {
    // An application may rely on any one of these.
    let leads = || match latch.token().or(latch.claim().map(|claim| claim.token)) {
        Some(own) => own == token,
        None => latch.has_leadership(),
    };
    worker.recorder().belief(worker.me(), election, Mode::Exclusive, token, leads)
}

/// The client repeats this call, so an error may follow an attempt that has taken effect.
async fn proclaim_once(worker: &Worker, term: &Term, election: &str) {
    let value = worker.value();
    let action = Action::Proclaim { lock: election.to_owned(), token: term.token(), value: value.clone() };
    worker.call(action, term.proclaim(value), |()| Answer::Done, |_| Ended::Unknown).await.ok();
}

async fn proclaim(worker: &Worker, latch: &LeaderLatch, election: &str, token: u64) {
    let value = worker.value();
    let action = Action::Proclaim { lock: election.to_owned(), token, value: value.clone() };
    worker.call(action, latch.proclaim(value), |()| Answer::Done, |_| Ended::Unknown).await.ok();
}

async fn resign(worker: &mut Worker, latch: LeaderLatch, election: &str, session: u64, token: u64) {
    let action = Action::Release { lock: election.to_owned(), session, token };
    if worker.chance(0.2) {
        // A dropped latch resigns in the background, so the call's outcome is unknown.
        drop(worker.begin(action));
    } else {
        worker.call(action, latch.close(), |()| Answer::Done, |_| Ended::Unknown).await.ok();
    }
}

pub(super) async fn observer(mut worker: Worker) {
    while !worker.stopped() {
        let election = name(worker.below(worker.common.weights.elections as usize));
        let mut observer = worker.client().election(&election).observe();
        let time = worker.time(500.0, 30_000.0);
        let number = worker.rng.random();
        let observing = async {
            while let Some(Ok(view)) = observer.next().await {
                observed(&worker, number, &election, &view);
            }
        };
        worker.stop().or(tokio::time::timeout(time, observing)).await;
        worker.stop().sleep(Duration::from_millis(100)).await;
    }
}

pub(super) fn observed(worker: &Worker, observer: u64, election: &str, view: &LeaderView) {
    worker.saw(view.revision);
    let (client, at, election) = (worker.me(), worker.recorder().now(), election.to_owned());
    let (leader, value) =
        view.leader.as_ref().map(|leader| (Some(leader.token), text(&leader.value))).unwrap_or_default();
    let observed = Observed { client, observer, at, election, leader, value, revision: view.revision };
    worker.recorder().add(|history| history.observed.push(observed));
}
