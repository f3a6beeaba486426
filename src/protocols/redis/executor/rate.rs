//! Counts jobs against their user's rate. Renewals and unlocks are exempt.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::task::Task;
use crate::{draft::Draft, failure::pause, job::Kind};

/// After this wait, a connection looks for a renewal behind its waiting commands.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// The shortest wait of a pipeline. All its jobs run again after each wait.
const PIPELINE_WAIT_MIN: Duration = Duration::from_millis(100);

/// Returns how many of the draft's first jobs may go on. Waits for a while if none may.
pub async fn admit(tasks: &[Arc<Task>], draft: &Draft) -> usize {
    let last_upkeep = draft.outcomes.iter().rposition(|outcome| outcome.kind == Kind::Upkeep).unwrap_or(0);
    let count = |(place, task): (usize, &Arc<Task>)| {
        let (mut progress, kind) = (task.progress.lock(), draft.outcomes[place].kind);
        if progress.is_counted || matches!(kind, Kind::Local | Kind::Upkeep) {
            return None;
        }
        // A connection's commands keep their order, so waiting polls would hold up a renewal.
        let may_pass = kind == Kind::Read && place < last_upkeep;
        let wait = task.service.count_request().err().as_ref().and_then(pause).filter(|_| !may_pass);
        progress.is_counted = wait.is_none();
        Some((place, wait?))
    };
    let begun = Instant::now();
    loop {
        match tasks.iter().enumerate().find_map(count) {
            None => return tasks.len(),
            Some((0, wait)) if begun.elapsed() < WAIT_MAX => {
                sleep(wait.clamp(if tasks.len() > 1 { PIPELINE_WAIT_MIN } else { Duration::ZERO }, WAIT_MAX)).await;
            }
            Some((place, _)) => return place,
        }
    }
}
