//! The leader's background work: it starts its clock, advances the state's clock with empty
//! entries, and compacts history.

use std::{sync::Arc, time::Duration};

use ringfence_consensus::{Consensus, Leadership};
use ringfence_core::{Entry, query::Stats};
use tokio::time::{Instant, sleep};

use super::{
    clock::{Clock, PULSE, wall_ms},
    compaction,
    inner::Inner,
};

/// While sessions exist, the leader advances the state's clock at least this often, even without
/// writes. A new leader resumes from the last timestamp in the log, so the time since that
/// timestamp is lost. This interval bounds the loss, and thus how much a leader change extends a
/// dead client's lease.
const TICK_MS_MAX: u64 = 1000;
/// The longest time between two checks for expired sessions. It is half of the shortest TTL, so the
/// leader sees a new session before that session can expire.
const POLL_MS_MAX: u64 = 250;
/// The longest time between two checks for expiries while any key has an expiry time. A key's
/// lifetime may be much shorter than a session's TTL.
const POLL_MS_MAX_WITH_ENDS: u64 = 25;
/// The pause after a failure, unless the leader changes sooner.
const BACK_OFF: Duration = Duration::from_millis(50);

/// Does the leader's background work whenever this node leads, until the server stops.
pub(super) async fn run(inner: Arc<Inner>, node: Arc<dyn Consensus>) {
    // The newest term in which this node has led.
    let mut led = None;
    while !inner.stopping.is_stopping() {
        let seen = node.leadership();
        // Drop the clock, unless this node still leads in the same term.
        if led != Some(seen.term) || !seen.is_me {
            inner.set_clock(None);
        }
        tokio::select! {
            biased;
            () = inner.stopping.wait() => {}
            _ = node.leadership_changed(&seen) => {}
            () = lead(&inner, &node, seen, led == Some(seen.term)), if seen.is_me => {}
        }
        led = inner.clock.read().as_ref().map(|clock| clock.term()).or(led);
    }
    inner.set_clock(None);
    inner.consensus.clear();
}

async fn lead(inner: &Arc<Inner>, node: &Arc<dyn Consensus>, seen: Leadership, again: bool) {
    let clock = match inner.clock(seen.term) {
        Some(clock) => clock,
        None => take_over(inner, node, seen.term, again).await,
    };
    inner.set_clock(Some(clock.clone()));
    tokio::select! {
        biased;
        () = pulse(node, &clock) => {}
        () = ticks(inner, node, &clock) => {}
    }
}

/// Waits until this node has applied all earlier entries, and then starts the leader's clock at the
/// state's time. `again` is true if this node is resuming leadership in the same term, after it had
/// lost its quorum.
async fn take_over(inner: &Inner, node: &Arc<dyn Consensus>, term: u64, again: bool) -> Arc<Clock> {
    #[cfg(madsim)]
    if again {
        ringfence_probes::hit(ringfence_probes::marks::LED_AGAIN);
    }
    #[cfg(madsim)]
    let again = again && !ringfence_probes::plant!(ClockSetBack);
    loop {
        // Entries that this node proposed while it had no quorum may commit only now, and advance
        // the state's clock. To wait for those entries, commit an empty entry behind them.
        if again && let Err(error) = node.propose(Entry { wall_ms: wall_ms(), ..Entry::default() }).await {
            tracing::debug!(term, %error, "not yet confirmed as leader again");
            sleep(BACK_OFF).await;
            continue;
        }
        match node.read_index().await {
            Ok(index) => {
                inner.replica.wait_applied(index).await;
                let state_ms = inner.replica.read(&Stats).map_or(0, |stats| stats.clock_ms);
                #[cfg(madsim)]
                if inner.replica.read(&Stats).is_ok_and(|stats| stats.sessions > 0) {
                    ringfence_probes::hit(ringfence_probes::marks::SESSIONS_TAKEN_OVER);
                }
                #[cfg(madsim)]
                ringfence_probes::plant!(LeaseNotCarriedOver => let state_ms = 0);
                tracing::info!(term, state_ms, "leading; the clock continues from the log's last timestamp");
                return Arc::new(Clock::take_over(term, state_ms, Instant::now()));
            }
            Err(error) => {
                tracing::debug!(term, %error, "not yet confirmed as leader");
                sleep(BACK_OFF).await;
            }
        }
    }
}

/// Reads the clock regularly, to detect pauses of this process, and stops it while commits stall.
/// Never returns.
async fn pulse(node: &Arc<dyn Consensus>, clock: &Clock) {
    let mut paused = clock.paused();
    loop {
        sleep(PULSE).await;
        let commits_stall = node.commits_stall();
        match (clock.set_stopped(commits_stall), commits_stall) {
            (false, true) => tracing::warn!("an entry's commit is overdue; time stops counting against sessions' TTLs"),
            (true, false) => tracing::info!("time counts against sessions' TTLs again"),
            _ => {}
        }
        let total = clock.paused();
        if total > paused {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::LEADER_PAUSED);
            let left_out_ms = u64::try_from((total - paused).as_millis()).unwrap_or(u64::MAX);
            tracing::warn!(left_out_ms, "this process was paused; the pause doesn't count against sessions' TTLs");
            paused = total;
        }
    }
}

/// Proposes an empty entry whenever a session or key is due to expire, or the state's clock lags
/// too far. Also compacts history. Never returns.
async fn ticks(inner: &Arc<Inner>, node: &Arc<dyn Consensus>, clock: &Clock) {
    loop {
        compaction::shorten(inner).await;
        let stats = inner.replica.read(&Stats).unwrap_or_default();
        let now_ms = clock.now_ms();
        let due_ms =
            stats.next_deadline_ms.map(|deadline_ms| deadline_ms.min(stats.clock_ms.saturating_add(TICK_MS_MAX)));
        match due_ms {
            Some(due_ms) if due_ms < now_ms => {
                let tick = Entry { clock_ms: now_ms, wall_ms: wall_ms(), requests: Vec::new() };
                if let Err(error) = node.propose(tick).await {
                    tracing::debug!(%error, "a tick was not applied");
                    sleep(BACK_OFF).await;
                }
            }
            _ => {
                let left_ms = due_ms.map_or(POLL_MS_MAX, |due_ms| due_ms - now_ms + 1);
                let poll_ms = if stats.ends > 0 { POLL_MS_MAX_WITH_ENDS } else { POLL_MS_MAX };
                sleep(Duration::from_millis(left_ms.min(poll_ms))).await;
            }
        }
    }
}
