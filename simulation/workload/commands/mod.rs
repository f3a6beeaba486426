//! What the state can do, also what no call of the public API offers: clients ask a server's service for it, as doors for other protocols do. In the
//! simulated world alone.
//!
//! Keys `t/…` are written by transactions, `o/…` in the order of a connection, `r/…` by rules that change; names below `q/` end with numbers. Claims by
//! transaction are for the same locks as all others.

pub(super) mod backups;
pub(super) mod claims;
pub(super) mod connections;
pub(super) mod ends;
pub(super) mod raw_watches;
pub(super) mod rules;
pub(super) mod settings;
pub(super) mod transactions;

use std::{future::Future, time::Duration};

use ringfence_core::{Command, Refusal, Reply, RequestId, query::Query};
use ringfence_service::{Freshness, InOrder, Service, ServiceError, gate::Guarded};

use super::worker::Worker;
use crate::{
    history::{Ended, FORBIDDEN, Server},
    world::{Unanswered, World},
};

/// What a refusal is called that isn't the state's.
const UNAVAILABLE: &str = "unavailable";

/// What came of a question: an answer, or how the call ended without one.
type Asked<T> = Result<T, Ended>;

/// Who asks a server, and for how long.
#[derive(Clone)]
struct Asking {
    world: World,
    server: Server,
    /// Empty for nobody in particular.
    principal: &'static str,
    patience: Duration,
}

impl Asking {
    async fn ask<T, F>(&self, question: impl Fn(Service) -> F + Clone + Send + 'static) -> Asked<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServiceError>> + Send + 'static,
    {
        let principal = self.principal;
        let asked = move |service: Service| match principal {
            "" => question(service),
            name => question(service.as_user(name)),
        };
        match tokio::time::timeout(self.patience, self.world.ask(self.server, asked)).await {
            Ok(Ok(answer)) => answer.map_err(|error| ended(&error)),
            Ok(Err(Unanswered::NotDone)) => Err(Ended::Refused(UNAVAILABLE.to_owned())),
            Ok(Err(Unanswered::Unknown)) | Err(_) => Err(Ended::Unknown),
        }
    }

    /// Has the state do something.
    async fn write(&self, command: Command, id: Option<RequestId>) -> Asked<Reply> {
        self.ask(move |service| {
            let command = command.clone();
            async move { service.write(command, id).await }
        })
        .await
    }

    /// The same, as a connection's next group of writes.
    async fn write_in_order(&self, commands: Vec<Command>, first: RequestId, connection: u64) -> Asked<InOrder> {
        self.ask(move |service| {
            let commands = commands.clone();
            async move { service.write_in_order(commands, first, connection).await }
        })
        .await
    }

    /// Reads, linearizably.
    async fn read<Q>(&self, query: Q) -> Asked<Q::Answer>
    where
        Q: Query<Answer: Send> + Guarded + Clone + Send + Sync + 'static,
    {
        self.ask(move |service| {
            let query = query.clone();
            async move { Ok(service.read(&query, Freshness::Linearizable).await?.0) }
        })
        .await
    }
}

/// Only what surely wasn't done is refused.
fn ended(error: &ServiceError) -> Ended {
    match error {
        ServiceError::Refused(refusal) => Ended::Refused(name(refusal)),
        ServiceError::Forbidden { .. } => Ended::Refused(FORBIDDEN.to_owned()),
        ServiceError::UnexpectedReply => Ended::Unknown,
        error if error.may_be_done() => Ended::Unknown,
        _ => Ended::Refused(UNAVAILABLE.to_owned()),
    }
}

/// The refusal's kind.
fn name(refusal: &Refusal) -> String {
    format!("{refusal:?}").split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default().to_owned()
}

/// An answer of another kind than was asked for says nothing.
fn strange<T>(_: T) -> Ended {
    Ended::Unknown
}

impl Worker {
    /// At any of the servers.
    fn asking(&mut self) -> Asking {
        let server = self.any_server().unwrap_or(1);
        Asking { world: self.common.testbed.clone(), server, principal: "", patience: self.deadline() }
    }

    async fn propose(&mut self, command: Command) -> Asked<Reply> {
        self.asking().write(command, None).await
    }
}
