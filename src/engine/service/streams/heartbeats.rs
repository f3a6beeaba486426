//! Heartbeats, by which clients that wait or watch here know that this member would tell them of a
//! change.
//!
//! One task confirms in rounds that the member is current, as a linearizable read does. After each
//! round it sends heartbeats to the listeners that have waited longest. So a member that is frozen,
//! cut off or behind goes silent.

use std::time::Duration;

use tokio::{
    sync::oneshot,
    time::{Instant, sleep, sleep_until},
};

use super::listeners::{Listeners, ROUND};
use crate::{Header, Leaving, Service, ServiceError, member::Member};

/// The pause after a confirmation that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A member's statement that it reaches a majority, and has applied what is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub header: Header,
    /// The next heartbeat is late after this time.
    pub next_within: Duration,
}

/// One listener's heartbeats.
pub struct HeartbeatStream {
    service: Service,
    /// The listener's place in the queue. The first heartbeat needs none.
    turn: Option<oneshot::Receiver<()>>,
}

impl HeartbeatStream {
    pub fn open(service: &Service) -> Self {
        Self { service: service.clone(), turn: None }
    }

    /// Waits for the next heartbeat.
    ///
    /// # Errors
    /// Fails if this member stops. Don't call this method again after an error.
    pub async fn next(&mut self) -> Result<Heartbeat, ServiceError> {
        let turn = match self.turn.take() {
            None if self.service.member().catch_up().await.is_ok() => None,
            None => Some(join(&self.service).0),
            turn => turn,
        };
        if let Some(turn) = turn {
            turn.await.map_err(|_| Leaving::Stopping)?;
        }
        let (turn, next_within) = join(&self.service);
        self.turn = Some(turn);
        Ok(Heartbeat { header: self.service.header(0), next_within })
    }
}

fn join(service: &Service) -> (oneshot::Receiver<()>, Duration) {
    let mut queue = service.member().listeners.lock();
    if !std::mem::replace(&mut queue.has_task, true) {
        let service = service.clone();
        tokio::spawn(async move {
            let member = service.member();
            if member.stopping.run(run_rounds(member)).await.is_none() {
                *member.listeners.lock() = Listeners::default();
            }
        });
    }
    queue.push()
}

async fn run_rounds(member: &Member) {
    let queue = &member.listeners;
    let (mut began, mut served) = (Instant::now(), Instant::now());
    loop {
        sleep_until(began + ROUND).await;
        loop {
            if queue.lock().is_deserted() {
                return;
            }
            began = Instant::now();
            if member.catch_up().await.is_ok() {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        let mut queue = queue.lock();
        queue.note_confirmation(began.elapsed());
        queue.serve(std::mem::replace(&mut served, Instant::now()).elapsed());
    }
}
