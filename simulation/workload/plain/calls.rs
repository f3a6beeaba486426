//! Calls of a client that knows one server.

use std::time::Duration;

use ringfence_probes::callers::Caller;
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint},
};

use crate::world;

/// The server that a caller asks, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub(in crate::workload) struct Asking {
    pub(in crate::workload) server: u64,
    pub(in crate::workload) patience: Duration,
}

impl Asking {
    /// A connection to the server, which is made with the first call.
    pub(in crate::workload) fn channel(self) -> Result<Channel, Status> {
        let unavailable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
        Ok(Endpoint::from_shared(world::endpoint(self.server)).map_err(unavailable)?.connect_lazy())
    }

    /// Makes a call. Dropped, or out of time, it is given up, and the server learns of that.
    pub(in crate::workload) async fn ask<Q, A, F>(
        self,
        question: Q,
        call: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let channel = self.channel()?;
        let (caller, line) = Caller::to(self.server);
        let mut request = Request::new(question);
        request.extensions_mut().insert(line);
        let answer = tokio::time::timeout(self.patience, caller.waits_for(call(channel, request))).await;
        Ok(answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner())
    }
}
