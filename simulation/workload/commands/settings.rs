//! A worker that changes the state as operators and imports do. It sets the number of a semaphore's
//! permits, even to fewer than the current owners, and advances the revision.

use ringfence_core::{Command, Reply};

use crate::{
    history::{Action, Answer},
    workload::{Sharing, ended, locks, worker::Worker},
};

/// The possible numbers of revisions to skip: 0 (advance to the next revision), a few, as many as
/// an import skips, and a huge number.
const JUMPS: [u64; 6] = [0, 0, 1, 50, 1_000_000, 1 << 40];

pub(in crate::workload) async fn operator(mut worker: Worker) {
    let semaphores = worker.common.weights.locks.iter().enumerate();
    let semaphores = semaphores.filter(|(_, sharing)| matches!(sharing, Sharing::Permits(_)));
    let semaphores: Vec<String> = semaphores.map(|(number, _)| locks::name(number)).collect();
    while !worker.stopped() {
        worker.rest(100.0, 8_000.0).await;
        let lock = semaphores.get(worker.below(semaphores.len())).cloned();
        match lock.filter(|_| worker.chance(0.7)) {
            Some(lock) => set_permits(&mut worker, lock).await,
            None => advance(&mut worker).await,
        }
    }
}

async fn set_permits(worker: &mut Worker, lock: String) {
    let permits = worker.below(6) as u32;
    let action = Action::SetPermits { lock: lock.clone(), permits };
    if worker.chance(0.5) {
        let locks = worker.client().locks();
        let set = locks.set_permits(&lock, (permits > 0).then_some(permits));
        worker.call(action, set, |()| Answer::Done, ended::write).await.ok();
    } else {
        worker.record(action, Command::SetPermits { name: lock.into(), permits }).await;
    }
}

async fn advance(worker: &mut Worker) {
    let jump = JUMPS[worker.below(JUMPS.len())];
    let to = if jump == 0 { 0 } else { worker.seen() + jump };
    let reply = worker.record(Action::Advance { to }, Command::AdvanceRevision { to }).await;
    if let Some(Reply::RevisionAdvanced { revision }) = reply {
        worker.saw(revision);
    }
}
