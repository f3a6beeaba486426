//! Exercises the state machine's commands, including those that the public API doesn't offer.
//! Clients call a server's service directly, as the front ends for other protocols do. Only the
//! simulated world runs this workload.
//!
//! The keys that this workload uses:
//!
//! - `t/…` is written by transactions.
//! - `o/…` is written by numbered writes that must be applied in their connection's order.
//! - `r/…` is written while the access rules change.
//! - `n/…` is written by resent writes, and `g/…` by sessions that are opened again.
//! - `f/…` is written through followers, in bursts.
//! - `q/…` holds sequential keys, whose names end with a number.
//!
//! Transactions also claim the locks that all other workers use.

pub(super) mod backups;
pub(super) mod claims;
pub(super) mod connection_holds;
pub(super) mod connections;
pub(super) mod edges;
pub(super) mod ends;
pub(super) mod forwarded;
pub(super) mod logins;
pub(super) mod own_writes;
pub(super) mod raw_watches;
pub(super) mod rules;
pub(super) mod settings;
pub(super) mod transactions;
pub(super) mod users;

use std::time::Duration;

use ringfence_core::{Command, Op, Refusal, Reply, RequestId, Txn, query::Query};
use ringfence_service::{Freshness, Service, ServiceError, authorization::Guarded};

use super::worker::Worker;
use crate::{
    history::{Action, Answer, Ended, FORBIDDEN, Server},
    world::{Unanswered, World},
};

/// The error kind recorded for any refusal that doesn't come from the state machine.
const UNAVAILABLE: &str = "unavailable";

/// The result of a request: the answer, or else the outcome to record for the call.
type CallResult<T> = Result<T, Ended>;

/// A handle for calling one server's service directly, with the caller's user name and timeout.
#[derive(Clone)]
struct DirectCaller {
    world: World,
    server: Server,
    /// The calling user; empty for the anonymous user.
    principal: &'static str,
    patience: Duration,
}

impl DirectCaller {
    async fn ask<T, F>(&self, question: impl Fn(Service) -> F + Clone + Send + 'static) -> CallResult<T>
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

    async fn write(&self, command: Command, id: Option<RequestId>) -> CallResult<Reply> {
        self.ask(move |service| {
            let command = command.clone();
            async move { service.write(command, id).await }
        })
        .await
    }

    /// Runs a linearizable query.
    async fn read<Q>(&self, query: Q) -> CallResult<Q::Answer>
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

/// Converts an error to the call's outcome. The call counts as refused only if it certainly had no
/// effect.
fn ended(error: &ServiceError) -> Ended {
    match error {
        ServiceError::Refused(refusal) => Ended::Refused(name(refusal)),
        ServiceError::Forbidden { .. } => Ended::Refused(FORBIDDEN.to_owned()),
        ServiceError::UnexpectedReply => Ended::Unknown,
        error if error.may_be_done() => Ended::Unknown,
        _ => Ended::Refused(UNAVAILABLE.to_owned()),
    }
}

/// Returns the name of the refusal's variant.
fn name(refusal: &Refusal) -> String {
    format!("{refusal:?}").split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default().to_owned()
}

/// Builds a transaction that runs one operation.
fn only(op: Op) -> Command {
    Command::Txn(Txn { then: vec![op], ..Txn::default() })
}

/// Converts the reply to a transaction that only writes.
fn written(reply: CallResult<Reply>) -> Ended {
    match reply {
        Ok(Reply::Txn(reply)) => Ended::Ok(Answer::Wrote { revision: reply.revision }),
        Ok(_) => Ended::Unknown,
        Err(ended) => ended,
    }
}

impl Worker {
    /// Returns a handle to a random server.
    fn new_direct_caller(&mut self) -> DirectCaller {
        let server = self.any_server().unwrap_or(1);
        DirectCaller { world: self.common.testbed.clone(), server, principal: "", patience: self.deadline() }
    }

    pub(super) async fn propose(&mut self, command: Command) -> CallResult<Reply> {
        self.new_direct_caller().write(command, None).await
    }

    /// Proposes a command, and records it as a call. Returns the reply, if the command succeeded.
    async fn record(&mut self, action: Action, command: Command) -> Option<Reply> {
        let (call, reply) = (self.begin(action), self.propose(command).await);
        call.end(match reply.clone() {
            Ok(Reply::Txn(reply)) => Ended::Ok(Answer::Txn(reply)),
            Ok(Reply::SessionOpened { id, .. }) => Ended::Ok(Answer::Session { id: id.0 }),
            Ok(Reply::AccessChanged { revision }) => Ended::Ok(Answer::Rules { revision }),
            // This is no write: if the state had already reached that revision, nothing changed.
            Ok(Reply::RevisionAdvanced { revision }) => Ended::Ok(Answer::Unchanged { revision }),
            Ok(Reply::SessionAttached { .. } | Reply::PermitsSet) => Ended::Ok(Answer::Done),
            Ok(_) => Ended::Unknown,
            Err(ended) => ended,
        });
        reply.ok()
    }
}
