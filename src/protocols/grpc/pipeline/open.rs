//! The calls of a stream that aren't answered yet, by their ids: how they are given up, and what
//! they count for in the metrics.

use std::{collections::HashMap, time::Instant};

use futures::future::AbortHandle;
use ringfence_metrics::{LINK, Outcome};
use ringfence_proto::v1::{PipelinedAnswer, pipelined_answer::Answer, pipelined_call::Call};
use ringfence_service::trace::TraceSpan;

/// See the module.
#[derive(Default)]
pub struct OpenCalls(HashMap<u64, OpenCall>);

/// One of them.
pub struct OpenCall {
    /// As [`method`] names it.
    pub method: &'static str,
    /// When it came.
    pub begun: Instant,
    /// Gives it up.
    pub abort: AbortHandle,
    /// Few have one.
    pub span: Option<Box<TraceSpan>>,
}

impl OpenCall {
    fn ended(self, outcome: Outcome, now: Instant) {
        LINK.ended(self.method, outcome, now - self.begun);
        if let Some(span) = self.span {
            span.record_request(LINK.door(), self.method, outcome);
        }
    }
}

impl OpenCalls {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds one. False if its id was in use.
    pub fn begin(&mut self, id: u64, call: OpenCall) -> bool {
        self.0.insert(id, call).is_none()
    }

    /// Gives one up. It is dropped at its next turn, which this brings about.
    pub fn cancel(&mut self, id: u64) {
        if let Some(call) = self.0.remove(&id) {
            call.abort.abort();
            call.ended(Outcome::Cancelled, Instant::now());
        }
    }

    /// One was answered at this time.
    pub fn answered(&mut self, answer: &PipelinedAnswer, now: Instant) {
        let Some(call) = self.0.remove(&answer.id) else { return };
        let outcome = match &answer.answer {
            Some(Answer::Status(status)) => Outcome::of_grpc(status.code),
            _ => Outcome::Ok,
        };
        call.ended(outcome, now);
    }
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        let now = Instant::now();
        for (_, call) in self.0.drain() {
            call.ended(Outcome::Cancelled, now);
        }
    }
}

/// The name of the same call by itself, without its package.
pub fn method(call: Option<&Call>) -> &'static str {
    match call {
        Some(Call::Range(_)) => "Kv/Range",
        Some(Call::Put(_)) => "Kv/Put",
        Some(Call::Delete(_)) => "Kv/Delete",
        Some(Call::Txn(_)) => "Kv/Txn",
        Some(Call::Acquire(_)) => "Lock/Acquire",
        Some(Call::TryAcquire(_)) => "Lock/TryAcquire",
        Some(Call::AcquireAll(_)) => "Lock/AcquireAll",
        Some(Call::Release(_)) => "Lock/Release",
        Some(Call::Validate(_)) => "Lock/Validate",
        Some(Call::Campaign(_)) => "Election/Campaign",
        Some(Call::Members(_)) => "Cluster/Members",
        // Those of later versions.
        Some(Call::Cancel(_)) | None => "other",
    }
}
