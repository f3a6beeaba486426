//! Candidates with priorities. A waiting candidate lets higher-ranked candidates go first, and a
//! leader yields to a higher-ranked candidate.

use std::{sync::Mutex, time::Duration};

use ringfence_client::{Client, Error, Term, WorkError};
use ringfence_probes::hit;
use tokio::time::sleep;

use super::{calm::new_client, marks};
use crate::{
    history::{Answer, Ended, Mode, Time, coordination::Leading},
    workload::{
        elections::{self, stood},
        worker::Worker,
    },
};

/// The election in which all candidates have priorities and yield.
const CONTEST: &str = "p/0";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TTL: Duration = Duration::from_secs(2);

struct Candidacy<'a> {
    worker: &'a Worker,
    client: Client,
    election: String,
    priority: u16,
    yield_after: Duration,
}

/// A worker that campaigns with a priority, in elections whose other candidates may have no
/// priority.
pub(in crate::workload) async fn ranked_candidate(mut worker: Worker) {
    while !worker.stopped() {
        let election = elections::name(worker.below(worker.common.weights.elections as usize));
        let (client, priority) = (worker.client(), worker.below(4) as u16);
        let (yield_after, life) = (worker.time(1.0, 1_000.0), worker.time(500.0, 15_000.0));
        let candidacy = Candidacy { worker: &worker, client, election, priority, yield_after };
        worker.stop().or(tokio::time::timeout(life, candidacy.campaign())).await;
        worker.pause().await;
    }
}

/// A worker that campaigns in [`CONTEST`]. Until the faults end, it repeatedly leaves the election
/// and joins it again. Then it stays a candidate throughout the calm period.
pub(in crate::workload) async fn contestant(mut worker: Worker, priority: u16) {
    let (stop, over) = (worker.stop(), worker.common.calm_over.clone());
    loop {
        let (client, outdated) = new_client(&worker);
        let (yield_after, life) = (worker.time(1.0, 1_000.0), worker.time(500.0, 15_000.0));
        let candidacy = Candidacy { worker: &worker, client, election: CONTEST.to_owned(), priority, yield_after };
        let leaves = async {
            if stop.or(sleep(life)).await.is_none() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = over.wait() => break,
            () = outdated => {}
            () = leaves => {}
            () = candidacy.campaign() => {}
        }
        stop.sleep(worker.time(50.0, 4_000.0)).await;
    }
    worker.recorder().add(|history| history.coordination.candidates.push(priority));
}

impl Candidacy<'_> {
    /// Campaigns again and again: with a `LeaderLatch`, or with a `Candidate`.
    async fn campaign(&self) {
        match self.priority % 2 {
            0 => self.with_latch().await,
            _ => self.with_work().await,
        }
        sleep(POLL_INTERVAL).await;
    }

    async fn with_latch(&self) {
        let since = Mutex::new(self.worker.recorder().now());
        let latch = self.client.latch(&self.election).priority(self.priority).ttl(TTL).start();
        while let Ok(term) = latch.wait_for_term().await {
            tokio::select! {
                biased;
                _ = self.lead(term, &since) => {}
                Ok(_) = latch.successor(self.yield_after) => {
                    hit(marks::YIELDED);
                    drop(latch.step_down().await);
                }
            }
        }
    }

    async fn with_work(&self) {
        let since = Mutex::new(self.worker.recorder().now());
        let candidate = self.client.election(&self.election).candidate().priority(self.priority).ttl(TTL);
        drop(candidate.yield_after(self.yield_after).while_leading(|term| self.lead(term, &since)).await);
    }

    /// Leads until the term ends or is handed over. The term's claim was made after `since`.
    async fn lead(&self, term: Term, since: &Mutex<Time>) -> Result<(), WorkError> {
        let recorder = self.worker.recorder();
        let token = term.token();
        let since = std::mem::replace(&mut *since.lock().expect("no holder panics"), recorder.now());
        stood(self.worker, &self.election, 0, since, Ended::Ok(Answer::Token { token }));
        while recorder.belief(self.worker.me(), &self.election, Mode::Exclusive, token, || term.is_valid()) {
            if self.election == CONTEST {
                let leading = Leading { at: recorder.now(), priority: self.priority, token };
                recorder.add(|history| history.coordination.leading.push(leading));
            }
            if let Err(error @ Error::HandedOver { .. }) = term.sleep(POLL_INTERVAL).await {
                hit(marks::YIELDED);
                return Err(error.into());
            }
        }
        Ok(())
    }
}
