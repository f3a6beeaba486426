//! Counts jobs against their user's rate. Renewals and unlocks are exempt.
//!
//! A job over the rate waits. But a connection's commands keep their order, so that job would hold
//! up a renewal behind it. Then a read passes, and a write is refused.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    drafter::Drafter,
    task::{Admission, Task},
};
use crate::{
    draft::Draft,
    failure::{Failure, pause},
    job::Kind,
};

/// After this wait, a connection looks for a renewal behind its waiting commands.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// The shortest wait of a pipeline. All its jobs run again after each wait.
const PIPELINE_WAIT_MIN: Duration = Duration::from_millis(100);

/// Describes a connection's unanswered commands.
#[derive(Default)]
pub struct Backlog {
    /// Further commands follow those that the executor gets. Any of them may be a renewal.
    pub has_more: bool,
    /// The time of the first wait for the rate since the connection was idle.
    waits_since: Option<Instant>,
}

/// Returns how many of the draft's first jobs may go on. Waits for a while if none may.
pub async fn admit(
    drafter: &Drafter,
    tasks: &[Arc<Task>],
    draft: &Draft,
    backlog: &mut Backlog,
) -> Result<usize, Failure> {
    let mut kinds: Vec<_> = draft.outcomes.iter().map(|outcome| outcome.kind).collect();
    let (begun, drafted) = (Instant::now(), kinds.len());
    loop {
        let Some((place, wait)) = over_rate(&tasks[..drafted], &kinds).next() else {
            return Ok(drafted);
        };
        if backlog.waits_since.get_or_insert(begun).elapsed() >= WAIT_MAX {
            for task in &tasks[kinds.len()..] {
                kinds.push(drafter.foresee(task).await?);
            }
            let in_the_way = if backlog.has_more { tasks.len() } else { last_upkeep(&kinds) };
            if place < in_the_way {
                for (place, _) in over_rate(&tasks[..in_the_way], &kinds) {
                    tasks[place].progress.lock().admission = Admission::Refused;
                }
                return Ok(0);
            }
        }
        if place > 0 || begun.elapsed() >= WAIT_MAX {
            return Ok(place);
        }
        sleep(wait.clamp(if tasks.len() > 1 { PIPELINE_WAIT_MIN } else { Duration::ZERO }, WAIT_MAX)).await;
    }
}

fn last_upkeep(kinds: &[Kind]) -> usize {
    kinds.iter().rposition(|kind| *kind == Kind::Upkeep).unwrap_or(0)
}

/// Counts one task after another. Yields the place and the wait of each that is over the rate.
fn over_rate(tasks: &[Arc<Task>], kinds: &[Kind]) -> impl Iterator<Item = (usize, Duration)> {
    let last_upkeep = last_upkeep(kinds);
    (0..tasks.len().min(kinds.len())).filter_map(move |place| {
        let (mut progress, kind) = (tasks[place].progress.lock(), kinds[place]);
        if progress.admission != Admission::Pending || matches!(kind, Kind::Local | Kind::Upkeep) {
            return None;
        }
        let may_pass = kind == Kind::Read && place < last_upkeep;
        let wait = tasks[place].service.count_request().err().as_ref().and_then(pause).filter(|_| !may_pass);
        if wait.is_none() {
            progress.admission = Admission::Passed;
        }
        Some((place, wait?))
    })
}
