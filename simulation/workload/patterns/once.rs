//! Starts a new run of the pattern `once` every few seconds, as cron would on every machine. Some
//! attempts fail, and some lose their lock.

use std::time::Duration;

use ringfence_client::{Error, OnceTurn};
use ringfence_probes::hit;

use super::process::Process;
use crate::history::patterns::{NAME, Note};

pub(super) const INTERRUPTED: &str = "run was interrupted";
pub(super) const SKIPPED: &str = "run had succeeded before";

const PERIOD_MS: u64 = 6_000;
/// How long the record of a finished run is kept. No caller ever attempts a run after that much
/// time.
const KEEP: Duration = Duration::from_secs(600);
const WAIT: Duration = Duration::from_secs(5);

pub(super) async fn run(process: Process) {
    let mut is_done = false;
    let calls = async {
        while !process.calm.stopped() {
            drop(call(&process, format!("{NAME}/{:04}", process.now_ms() / PERIOD_MS)).await);
            process.pause(3_000).await;
        }
        while !is_done {
            is_done = call(&process, format!("{NAME}/last")).await.unwrap_or(false);
            process.pause(500).await;
        }
    };
    if process.live(60_000, calls).await {
        process.note(Note::FinalOnce { is_done });
    }
}

/// Attempts a run. Returns true if this caller or an earlier caller has completed the run.
async fn call(process: &Process, run: String) -> Result<bool, Error> {
    let once = process.client.once(&run);
    // The other runs stay for ever, and have no session for their marks.
    let once = if run.ends_with(['0', '3', '6']) { once } else { once.keep(KEEP) };
    let guard = process.client.lock(&run).ttl(process.ttl()).wait(WAIT).acquire().await?;
    let OnceTurn::Ours(turn) = once.begin(&guard).await? else {
        hit(SKIPPED);
        process.note(Note::OnceDone { run, is_own: false });
        return Ok(true);
    };
    if process.mishap(8) {
        process.client.locks().force_release(&run, guard.token()).await?;
    }
    // The work never checks whether it still holds the lock. So a second success is prevented only
    // by the comparison in the write that finishes the run.
    process.pause(2_000).await;
    if process.mishap(5) {
        return turn.give_up().await.map(|()| false);
    }
    turn.finish().await.inspect_err(|_| hit(INTERRUPTED))?;
    process.note(Note::OnceDone { run, is_own: true });
    Ok(true)
}
