//! Keeps heartbeats going at their interval, although their answers take longer.
//!
//! openraft sends a member no heartbeat until the previous one has ended. A lost one would silence
//! the leader until its timeout, and distant members' answers would be too old for its lease. Here
//! a slow heartbeat goes on in the background, and its answer stands in for that of a later one. No
//! read relies on that: [`crate::network::confirmations`] asks the voters itself.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use openraft::raft::{AppendError, AppendResult};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use tonic::Status;

use crate::{
    runtime::Runtime,
    types::{LogId, TypeConfig},
};

type Answer = AppendResult<TypeConfig>;

/// One leader's heartbeats to one member.
#[derive(Default)]
pub struct Heartbeats {
    late: Arc<Mutex<Option<Late>>>,
}

/// The newest answer that openraft hasn't got.
struct Late {
    arrived: Instant,
    /// The entry that the heartbeat named.
    entry: Option<LogId>,
    answer: Answer,
}

impl Heartbeats {
    /// Sends a heartbeat that names `entry`. Returns its answer if that arrives within `wait`, or
    /// else a new answer to an earlier heartbeat. `call` needs a timeout of its own.
    ///
    /// # Errors
    /// If the call fails, or there is no answer yet.
    pub async fn send(
        &self,
        entry: Option<LogId>,
        wait: Duration,
        mut call: BoxFuture<'static, Result<Answer, Status>>,
    ) -> Result<Answer, Status> {
        let began = Instant::now();
        if let Ok(answer) = Runtime::timeout(wait, &mut call).await {
            self.late.lock().take();
            return answer;
        }
        let unanswered = || Status::deadline_exceeded("no answer yet");
        #[cfg(madsim)]
        ringfence_probes::plant!(LateHeartbeatDropped => return Err(unanswered()));
        let late = self.late.clone();
        Runtime::spawn(async move {
            if let Ok(answer) = call.await {
                *late.lock() = Some(Late { arrived: Instant::now(), entry, answer });
            }
        });
        // openraft takes a conflict to be about this heartbeat's entry.
        let fits = |late: &Late| !matches!(late.answer, Err(AppendError::Conflict { .. })) || late.entry == entry;
        let is_new = |late: &Late| began.saturating_duration_since(late.arrived) < wait * 2;
        let late = self.late.lock().take().filter(fits).filter(is_new).ok_or_else(unanswered)?;
        // A success must name this heartbeat's entry, which the member has acknowledged before.
        Ok(late.answer.map(|_| entry))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::tests::fixtures::log_id;

    #[tokio::test(start_paused = true)]
    async fn a_late_success_names_the_entry_of_the_heartbeat_that_it_stands_in_for() {
        let (heartbeats, wait) = (Heartbeats::default(), Duration::from_secs(100));
        let at = |index| Some(log_id(1, index));
        let slow = |index| Runtime::sleep(wait * 3 / 2).map(move |()| Ok(Ok(at(index)))).boxed();
        heartbeats.send(at(1), wait, slow(1)).await.expect_err("no answer has arrived");
        assert_eq!(heartbeats.send(at(2), wait, slow(2)).await.expect("the first answer"), Ok(at(2)));
    }
}
