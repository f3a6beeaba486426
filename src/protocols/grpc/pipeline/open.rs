//! Tracks a stream's unanswered calls by id, for cancellation and metrics.

use std::{collections::HashMap, time::Instant};

use futures::future::AbortHandle;
use ringfence_metrics::{LINK, Outcome};
use ringfence_proto::v1::{PipelinedAnswer, pipelined_answer::Answer, pipelined_call::Call};
use ringfence_service::{Meter, trace::TraceSpan};

/// A stream's unanswered calls.
#[derive(Default)]
pub struct OpenCalls(HashMap<u64, OpenCall>);

/// An unanswered call.
pub struct OpenCall {
    /// The call's name, from [`method`].
    pub method: &'static str,
    /// When the call arrived.
    pub begun: Instant,
    /// Cancels the call.
    pub abort: AbortHandle,
    /// The call's trace span. It is boxed because few calls are traced.
    pub span: Option<Box<TraceSpan>>,
    /// The meter of the call's sender.
    pub meter: Meter,
}

impl OpenCall {
    fn ended(self, outcome: Outcome, now: Instant) {
        LINK.ended(self.method, outcome, now - self.begun);
        self.meter.count(&LINK, self.method, outcome);
        if let Some(span) = self.span {
            span.record_request(LINK.door(), self.method, outcome);
        }
    }
}

impl OpenCalls {
    /// Returns the number of unanswered calls.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a call. Returns false if its id is already in use.
    pub fn begin(&mut self, id: u64, call: OpenCall) -> bool {
        self.0.insert(id, call).is_none()
    }

    /// Cancels a call. The call's future is woken, and is dropped at its next poll.
    pub fn cancel(&mut self, id: u64) {
        if let Some(call) = self.0.remove(&id) {
            call.abort.abort();
            call.ended(Outcome::Cancelled, Instant::now());
        }
    }

    /// Removes a call that was answered at `now`, and records its metrics.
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

/// The call's gRPC method name, without its package.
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
        Some(Call::OpenSession(_)) => "Session/Open",
        Some(Call::RenewOnce(_)) => "Session/RenewOnce",
        Some(Call::CloseSession(_)) => "Session/Close",
        // Calls from newer clients, which this version doesn't know.
        Some(Call::Cancel(_)) | None => "other",
    }
}
