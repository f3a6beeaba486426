//! The leader's own work: it takes over the clock, lets time pass in the state, and keeps history
//! short.

use std::{sync::Arc, time::Duration};

use ringfence_consensus::{Consensus, Leadership};
use ringfence_core::{Entry, query::Stats};
use tokio::time::{Instant, sleep};

use super::{
    clock::{Clock, PULSE, wall_ms},
    history,
    inner::Inner,
};

/// While sessions exist, the leader advances the state's clock at least this often, even without
/// writes. A new leader starts from the clock in the log, so this bounds the time that a leader
/// change adds to a dead client's lease.
const TICK_MS_MAX: u64 = 1000;
/// The longest time between two checks of the deadlines: half of the shortest TTL, so that no new
/// session is missed.
const LOOK_MS_MAX: u64 = 250;
/// The same limit while keys have expiry times, which may be much shorter than a TTL.
const LOOK_MS_MAX_WITH_ENDS: u64 = 25;
/// The pause after a failure, unless the leader changes sooner.
const BACK_OFF: Duration = Duration::from_millis(50);

/// Runs as long as the server does.
pub(super) async fn run(inner: Arc<Inner>, node: Arc<dyn Consensus>) {
    // The newest term in which this node has led.
    let mut led = None;
    while !inner.stopping.is_stopping() {
        let seen = node.leadership();
        // The clock is kept as long as this node leads in one term.
        if led != Some(seen.term) || !seen.is_me {
            inner.set_clock(None);
        }
        tokio::select! {
            biased;
            () = inner.stopping.wait() => {}
            _ = node.leadership_changed(&seen) => {}
            () = lead(&inner, &node, seen, led == Some(seen.term)), if seen.is_me => {}
        }
        led = inner.any_clock().map(|clock| clock.term()).or(led);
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
        () = pulse(&clock) => {}
        () = ticks(inner, node, &clock) => {}
    }
}

/// Waits until this node has applied all earlier entries, and starts the clock from there. `again`:
/// this node has led in this term before.
async fn take_over(inner: &Inner, node: &Arc<dyn Consensus>, term: u64, again: bool) -> Arc<Clock> {
    #[cfg(madsim)]
    let again = again && {
        ringfence_probes::hit(ringfence_probes::marks::LED_AGAIN);
        !ringfence_probes::on(ringfence_probes::Bug::ClockSetBack)
    };
    loop {
        // Proposals made while this node had no majority may commit only now, with later stamps.
        // Commit an empty entry behind them to wait for them.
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
                let state_ms = carried_over(inner, state_ms);
                tracing::info!(term, state_ms, "leading; the clock goes on from where the log ends");
                return Arc::new(Clock::take_over(term, state_ms, Instant::now()));
            }
            Err(error) => {
                tracing::debug!(term, %error, "not yet confirmed as leader");
                sleep(BACK_OFF).await;
            }
        }
    }
}

/// Injected bug: each leader restarts the clock at 0.
#[cfg(madsim)]
fn carried_over(inner: &Inner, state_ms: u64) -> u64 {
    if inner.replica.read(&Stats).is_ok_and(|stats| stats.sessions > 0) {
        ringfence_probes::hit(ringfence_probes::marks::SESSIONS_TAKEN_OVER);
    }
    if ringfence_probes::on(ringfence_probes::Bug::LeaseNotCarriedOver) { 0 } else { state_ms }
}

/// Reads the clock regularly, to detect pauses of this process. Never ends.
async fn pulse(clock: &Clock) {
    let mut paused = clock.paused();
    loop {
        sleep(PULSE).await;
        clock.now_ms();
        let total = clock.paused();
        if total > paused {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::LEADER_PAUSED);
            let left_out_ms = u64::try_from((total - paused).as_millis()).unwrap_or(u64::MAX);
            tracing::warn!(
                left_out_ms,
                "this process was stopped for a while; that time is left out of the sessions' clock"
            );
            paused = total;
        }
    }
}

/// Proposes an empty entry when a session or key is due, or the clock in the log is old, and has
/// history compacted. Never ends.
async fn ticks(inner: &Arc<Inner>, node: &Arc<dyn Consensus>, clock: &Clock) {
    loop {
        history::shorten(inner).await;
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
                let left_ms = due_ms.map_or(LOOK_MS_MAX, |due_ms| due_ms - now_ms + 1);
                let look_ms = if stats.ends > 0 { LOOK_MS_MAX_WITH_ENDS } else { LOOK_MS_MAX };
                sleep(Duration::from_millis(left_ms.min(look_ms))).await;
            }
        }
    }
}
