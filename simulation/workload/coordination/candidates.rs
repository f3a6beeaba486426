//! Candidates with priorities. A waiting candidate lets higher-ranked candidates go first, and a
//! leader with `yield_after` yields to a higher-ranked candidate.

use std::{future::pending, sync::Mutex, time::Duration};

use ringfence_client::{Client, Error, Term, WorkError};
use ringfence_probes::hit;
use tokio::time::sleep;

use super::{calm::new_client, marks, options::Options};
use crate::{
    history::{
        Answer, Ended, Mode, Time,
        coordination::{FirmTerm, Leading},
    },
    workload::{
        Stop,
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
    /// If false, it campaigns with a `Candidate`.
    has_latch: bool,
    options: Options,
    /// Signals the end of the time that `until` sets.
    shutdown: Stop,
}

/// A worker that campaigns with any options, in the elections that other workers use too.
pub(in crate::workload) async fn ranked_candidate(mut worker: Worker) {
    while !worker.stopped() {
        let election = elections::name(worker.below(worker.common.weights.elections as usize));
        let client = worker.client();
        let has_latch = worker.chance(0.3);
        let options = Options::draw(&mut worker);
        let life = worker.time(500.0, 15_000.0);
        let candidacy = Candidacy { worker: &worker, client, election, has_latch, options, shutdown: Stop::new() };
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
        let yield_after = Some(worker.time(1.0, 1_000.0));
        let options = Options { priority: Some(priority), ttl: Some(TTL), yield_after, ..Options::default() };
        let life = worker.time(500.0, 15_000.0);
        let election = CONTEST.to_owned();
        let has_latch = priority.is_multiple_of(2);
        let candidacy = Candidacy { worker: &worker, client, election, has_latch, options, shutdown: Stop::new() };
        let leaves = async {
            if stop.or(sleep(life)).await.is_none() {
                pending::<()>().await;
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
        match self.has_latch {
            true => self.with_latch().await,
            false => self.with_work().await,
        }
        sleep(POLL_INTERVAL).await;
    }

    async fn with_latch(&self) {
        let since = Mutex::new(self.worker.recorder().now());
        let latch = self.options.of_latch(self.client.latch(&self.election)).start();
        let yield_after = self.options.yield_after;
        while let Ok(term) = latch.wait_for_term().await {
            tokio::select! {
                biased;
                _ = self.lead(term, &since) => {}
                Ok(_) = latch.successor(yield_after.unwrap_or_default()), if yield_after.is_some() => {
                    hit(marks::YIELDED);
                    drop(latch.step_down().await);
                }
            }
        }
    }

    async fn with_work(&self) {
        let since = Mutex::new(self.worker.recorder().now());
        let mut candidate = self.options.of_candidate(self.client.election(&self.election).candidate());
        if let Some(time) = self.options.until {
            let shutdown = self.shutdown.clone();
            candidate = candidate.until(async move {
                sleep(time).await;
                shutdown.stop();
            });
        }
        drop(candidate.while_leading(|term| self.lead(term, &since)).await);
    }

    /// Leads until the term ends or is handed over. The term's claim was made after `since`.
    async fn lead(&self, term: Term, since: &Mutex<Time>) -> Result<(), WorkError> {
        let recorder = self.worker.recorder();
        let token = term.token();
        let since = std::mem::replace(&mut *since.lock().expect("no holder panics"), recorder.now());
        stood(self.worker, &self.election, 0, since, Ended::Ok(Answer::Token { token }));
        let record = || recorder.push(|all| &mut all.coordination.firm_terms, FirmTerm { token, handed_over: None });
        let firm_term = self.options.yield_after.is_none().then(record);
        while recorder.belief(self.worker.me(), &self.election, Mode::Exclusive, token, || term.is_valid()) {
            if let (CONTEST, Some(priority)) = (&*self.election, self.options.priority) {
                let leading = Leading { at: recorder.now(), priority, token };
                recorder.add(|history| history.coordination.leading.push(leading));
            }
            if let Err(error @ Error::HandedOver { .. }) = term.sleep(POLL_INTERVAL).await {
                match firm_term {
                    _ if self.shutdown.stopped() => {}
                    Some(recorded) => recorded.update(|term, now| term.handed_over = Some(now)),
                    None => hit(marks::YIELDED),
                }
                return Err(error.into());
            }
        }
        Ok(())
    }
}
