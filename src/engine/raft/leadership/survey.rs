//! Fills the [table of peers](super::table): asks each member for its status, and measures the
//! link.
//!
//! The measurements also keep the connections open. An election needs open connections: a new one
//! with TLS takes a lookup and three round trips, which between distant members is longer than the
//! voters wait for a leader's first heartbeat.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;

use super::{
    table::{Answer, Table},
    timeouts::Timeouts,
};
use crate::{
    network::{
        forward::Forwarder,
        ping::{passes_large, ping},
        pool::{Lane, Pool},
    },
    runtime::Runtime,
};

/// The requests to the other members.
pub struct Survey {
    pool: Pool,
    timeouts: Timeouts,
    table: Arc<Mutex<Table>>,
    turns: BTreeMap<u64, Turn>,
    calls: FuturesUnordered<BoxFuture<'static, (u64, Outcome)>>,
}

/// Decides when a member is asked next.
struct Turn {
    /// When the last status request was sent; `None` if the next is due at once.
    asked: Option<Instant>,
    is_awaited: bool,
    /// When the last measurement ended; `None` during a measurement.
    measured: Option<Instant>,
}

enum Outcome {
    /// A status request that was sent at this time has ended.
    Status(Instant, Result<Box<Answer>, String>),
    /// The round trip, and whether a large message passed; `None` if the member didn't answer.
    Link(Option<(Duration, bool)>),
}

impl Survey {
    pub fn new(pool: Pool, timeouts: Timeouts, table: Arc<Mutex<Table>>) -> Self {
        Self { pool, timeouts, table, turns: BTreeMap::new(), calls: FuturesUnordered::new() }
    }

    /// Makes a status request to every member due.
    pub fn refresh(&mut self) {
        self.turns.values_mut().for_each(|turn| turn.asked = None);
    }

    /// Sends the requests that are due, and returns the time until the next one. `peers` has each
    /// other member's id and address, and the pause between two status requests to it.
    pub fn ask(&mut self, now: Instant, peers: &[(u64, &str, Duration)]) -> Duration {
        let (mut table, mut next) = (self.table.lock(), Duration::MAX);
        table.rows.retain(|id, _| peers.iter().any(|(peer, ..)| peer == id));
        self.turns.retain(|id, _| table.rows.contains_key(id));
        for &(to, address, pause) in peers {
            let row = table.rows.entry(to).or_default();
            let turn = self.turns.entry(to).or_insert(Turn { asked: None, is_awaited: false, measured: Some(now) });
            let pause = if turn.is_awaited { pause.max(self.timeouts.overdue) } else { pause };
            match turn.asked.map(|asked| now - asked).filter(|waited| *waited < pause) {
                Some(waited) => next = next.min(pause - waited),
                None => {
                    (turn.asked, turn.is_awaited) = (Some(now), true);
                    row.unanswered_since.get_or_insert(now);
                    let status = status(self.pool.clone(), to, address.to_owned(), self.timeouts.answer, now);
                    self.calls.push(status.map(move |answer| (to, Outcome::Status(now, answer))).boxed());
                }
            }
            // Only a second lost ping counts, so it follows the first at once.
            if turn
                .measured
                .take_if(|measured| row.large_lost == 1 || now - *measured >= self.timeouts.measure)
                .is_some()
            {
                let link = measure(self.pool.clone(), to, address.to_owned(), self.timeouts, row.large_lost > 0);
                self.calls.push(link.map(move |link| (to, Outcome::Link(link))).boxed());
            }
        }
        next
    }

    /// Waits until a request ends, and enters its outcome in the table. Cancel safe.
    pub async fn enter_next(&mut self) {
        let Some((id, outcome)) = self.calls.next().await else { return std::future::pending().await };
        let (mut table, now) = (self.table.lock(), Instant::now());
        let (Some(row), Some(turn)) = (table.rows.get_mut(&id), self.turns.get_mut(&id)) else { return };
        match outcome {
            Outcome::Status(asked, answer) => {
                turn.is_awaited &= turn.asked != Some(asked);
                row.record(asked, now, answer.map(|answer| *answer));
            }
            Outcome::Link(link) => {
                turn.measured = Some(now);
                row.measured(link);
            }
        }
    }
}

async fn status(
    pool: Pool,
    to: u64,
    address: String,
    deadline: Duration,
    asked: Instant,
) -> Result<Box<Answer>, String> {
    let answer = Forwarder { pool: &pool, to, address: &address, deadline }.ask_status().await;
    let answer = answer.map_err(|error| error.to_string())?;
    let status = answer.status.ok_or("the answer comes from a newer version")?;
    let (start, priority) = (answer.start, answer.leader_priority);
    Ok(Box::new(Answer { status, start, priority, file_checks: answer.file_checks, asked, arrived: Instant::now() }))
}

/// `has_lost` says whether the last large ping was lost.
async fn measure(pool: Pool, to: u64, address: String, timeouts: Timeouts, has_lost: bool) -> Option<(Duration, bool)> {
    let (pool, address) = (&pool, address.as_str());
    let round_trip = || async move {
        let began = Instant::now();
        Runtime::timeout(timeouts.measure, ping(pool, to, address, Lane::Urgent, 0)).await.ok()?.ok()?;
        Some(began.elapsed())
    };
    let first = round_trip().await?;
    let large = async {
        let patience = timeouts.large_ping(first);
        // Large pings have a connection of their own, which may lead to a former address. So their
        // loss counts only if a small one has passed there. None can pass behind a lost one.
        let is_dead = !has_lost
            && !matches!(Runtime::timeout(patience, ping(pool, to, address, Lane::Survey, 0)).await, Ok(Ok(())));
        is_dead || Runtime::timeout(patience, passes_large(pool, to, address)).await.unwrap_or(false)
    };
    let [urgent, forward] = [Lane::Urgent, Lane::Forward].map(|lane| pool.link(address, lane));
    let passes = tokio::join!(large, urgent.open(), forward.open()).0;
    // The first ping may have had to connect.
    Some((round_trip().await?.min(first), passes))
}
