//! Decides whether the leader's lease clock stands still, because no renewal can commit.
//!
//! The clock stops once the oldest uncommitted entry has waited an election timeout, and no
//! majority has it or may still be receiving it. It starts again one election timeout after the
//! next commit, so that the waiting renewals go before any expiry.
//!
//! **Between two stops, the clock runs for at least an election timeout.** So a dead holder's lock
//! goes free even if every commit is slow.

use std::time::Duration;

use super::step::Step;
use crate::network::traffic::transfer_time;

#[derive(Default)]
pub(super) struct LeaseClock {
    committed: u64,
    state: State,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Idle,
    /// The oldest uncommitted entry has waited this long.
    Waiting(Duration),
    Stalled,
    /// The stall ended this long ago.
    Recovering(Duration),
}

impl LeaseClock {
    /// Returns whether the clock stands still.
    pub(super) fn step(&mut self, step: &Step<'_>) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(StallCounted => return false);
        let Step { elapsed, own, timeouts, .. } = *step;
        let has_committed = std::mem::replace(&mut self.committed, own.committed) < own.committed;
        self.state = match self.state {
            _ if !step.leads() => State::Idle,
            State::Stalled if has_committed => State::Recovering(Duration::ZERO),
            State::Stalled => State::Stalled,
            State::Recovering(since) if since + elapsed < timeouts.election => State::Recovering(since + elapsed),
            _ if own.last <= own.committed => State::Idle,
            State::Waiting(waited) if !has_committed => {
                let waited = waited + elapsed;
                if step.is_majority(|id| is_in_time(step, id, waited)) {
                    State::Waiting(waited)
                } else {
                    State::Stalled
                }
            }
            _ => State::Waiting(Duration::ZERO),
        };
        matches!(self.state, State::Stalled | State::Recovering(_))
    }
}

/// Whether a voter has the oldest uncommitted entry, or its link explains the wait.
fn is_in_time(step: &Step<'_>, id: u64, waited: Duration) -> bool {
    let Step { own, table, timeouts, .. } = *step;
    let matched = own.matched.get(&id).copied().unwrap_or(0);
    let on_link = table.rows.get(&id).map_or(Duration::ZERO, |row| {
        let has_working_disk = table.answer(id).is_none_or(|answer| !answer.status.disk_stalled);
        // A voter that lags is receiving earlier entries, or a snapshot.
        let is_receiving = matched == own.committed && has_working_disk && !row.drops_large();
        let bytes = own.sending.get(&id).filter(|_| is_receiving).map_or(0, |sending| sending.largest_bytes);
        row.distance.unwrap_or_default() + transfer_time(bytes)
    });
    matched > own.committed || waited < timeouts.election + on_link
}
