//! Calls for protocols whose sessions are attached to a connection, such as ZooKeeper's.
//!
//! Their clients have no error for "try again later", so a write over the caller's rate, or one
//! that finds the queue full, waits here.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ringfence_core::{
    Command, Refusal, Reply, Request, RequestId, SessionId,
    tree::{Acl, Action, Failure, Imported, Node, NodeError, Tree, TreeOp, TreeReply},
};
use tokio::time::sleep;

use crate::{
    authorization::{self, Guarded},
    errors::ServiceError,
    proposer::WriteError,
    quotas::WatchPlace,
    service::Service,
};

type Result<T> = std::result::Result<T, ServiceError>;

/// The result of [`Service::write_in_order`].
#[derive(Debug)]
pub struct InOrder {
    /// One for each command. An error means that the command changed nothing.
    pub replies: Vec<Result<Reply>>,
    /// The number of the connection's next write. Commands refused before the log use no number.
    pub next: u64,
}

impl Service {
    /// Proposes a group of writes from a connection of an attached session, numbered from `first`
    /// on. They share a log entry unless one is refused before the log. On return, this member has
    /// applied the revisions of all replies about nodes.
    ///
    /// # Errors
    /// The connection can't continue. Any prefix of the commands may have been applied.
    pub fn write_in_order(
        &self,
        commands: Vec<Command>,
        first: RequestId,
        connection: u64,
    ) -> BoxFuture<'_, Result<InOrder>> {
        Box::pin(async move {
            let mut requests = Vec::with_capacity(commands.len());
            for command in commands {
                while let Err(error) = self.count().await {
                    let ServiceError::Bounded { retry_after_ms, .. } = error else { return Err(error) };
                    sleep(Duration::from_millis(retry_after_ms.max(1))).await;
                }
                requests.push(Request { connection, ..command.into() });
            }
            let mut done = InOrder { replies: Vec::with_capacity(requests.len()), next: first.sequence };
            let mut attempts = 0;
            while done.replies.len() < requests.len() {
                let rest = &mut requests[done.replies.len()..];
                let proposed = self.propose_some(rest, first.session, &mut done).await;
                if let Err(ServiceError::Write(WriteError::Overloaded { retry_after_ms })) = proposed {
                    sleep(Duration::from_millis(retry_after_ms)).await;
                } else if proposed.is_err() && !self.member().should_retry(&proposed, &mut attempts).await? {
                    proposed?;
                }
                // The quotas of the remaining writes depend on these, and so do the caller's reads.
                let newest = done.replies.iter().rev().find_map(|reply| match reply {
                    Ok(Reply::Tree(reply)) => Some(reply.revision),
                    _ => None,
                });
                if let Some(revision) = newest.filter(|revision| *revision > self.member().replica.revision()) {
                    self.member().reader.at_least(revision).await?;
                }
            }
            Ok(done)
        })
    }

    /// Proposes requests in one entry, up to the first that would leave a gap in the numbers.
    async fn propose_some(&self, requests: &mut [Request], session: SessionId, done: &mut InOrder) -> Result<()> {
        let mut allowed = Vec::with_capacity(requests.len());
        for (request, sequence) in requests.iter_mut().zip(done.next..) {
            request.id = Some(RequestId { session, sequence });
            let checked = match self.member().check(request).await {
                Ok(()) => self.allow_write(request, &mut allowed).await,
                refused => refused,
            };
            match checked {
                Ok(()) => {}
                Err(_) if !allowed.is_empty() => break,
                Err(error @ ServiceError::Read(_)) => return Err(error),
                Err(error) => {
                    let reply = self.audited(authorization::refuse(self.member(), request, error));
                    done.next += u64::from(reply.is_ok());
                    done.replies.push(reply);
                    return Ok(());
                }
            }
        }
        for reply in self.member().proposer.propose_for(self.principal().name(), None, allowed).await? {
            if let Err(refusal) = &reply {
                if let Some(full) = WriteError::of_refusal(refusal) {
                    done.replies.push(Err(full.into()));
                    break;
                }
                if concerns_connection(refusal) {
                    return self.audited(Err(refusal.clone().into()));
                }
            }
            done.next += 1;
            done.replies.push(reply.map_err(ServiceError::from));
        }
        Ok(())
    }

    /// Renews a session for the connection that opened or attached it. Never pass an id that a
    /// client has merely sent in a request. Returns the TTL in milliseconds, or `None` if the
    /// session isn't alive.
    ///
    /// # Errors
    /// As [`Service::renew`].
    pub async fn renew_attached(&self, id: SessionId) -> Result<Option<u64>> {
        Ok(self.renew_any_kind(vec![id]).await?.pop().flatten())
    }

    /// Creates the tree's root if necessary, and any of the protocol's empty system nodes that this
    /// member lacks. Needs no permission. Returns false if ordinary keys are in the tree's place.
    ///
    /// # Errors
    /// As [`Service::write`].
    pub async fn found_tree(&self, system_nodes: &[(&'static str, Acl)]) -> Result<bool> {
        let member = self.member();
        let empty = |acl: &Acl| Imported { data: Some(Bytes::new()), acl: acl.clone(), ..Imported::default() };
        // Unlike a create, an import ignores ACLs and uses none of the root's sequence numbers.
        let nodes = system_nodes.iter().map(|(path, acl)| (*path, Action::Import(Box::new(empty(acl)))));
        let all = [("/", Action::Found)].into_iter().chain(nodes);
        let (_, state) = member.replica.state();
        let missing = all.filter(|(path, _)| !matches!(state.read(&Node(path.as_bytes())), Ok(Some(_))));
        let ops: Vec<_> = missing.map(|(path, action)| TreeOp { path: path.into(), action }).collect();
        drop(state);
        if ops.is_empty() {
            return Ok(true);
        }
        let mut request = Request::from(Command::Tree(Tree { ops, ..Tree::default() }));
        member.check(&request).await?;
        let rules = member.replica.rules().rules;
        request.by = authorization::caller(self.principal(), &request.command, rules).filter(|_| rules > 0);
        let Reply::Tree(TreeReply { results, .. }) = member.proposer.propose_one(request).await?? else {
            return Err(ServiceError::UnexpectedReply);
        };
        Ok(!matches!(results, Err(Failure { error: NodeError::HasChildren, .. })))
    }

    /// Waits until this member has applied every acknowledged write. It doesn't count as a request.
    ///
    /// # Errors
    /// [`ServiceError::Read`], [`ServiceError::Apart`].
    pub async fn catch_up(&self) -> Result<()> {
        self.member().catch_up().await
    }

    /// Counts a read that the protocol answers itself, and checks the caller's permission.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`], [`ServiceError::Forbidden`].
    pub fn admit_read(&self, asked: &dyn Guarded) -> Result<()> {
        #[cfg(not(madsim))]
        self.member().history.reads.add_one();
        self.bounds().request(self.principal())?;
        self.judge(asked)
    }

    /// Whether the caller has a permission under the locally applied rules. A refusal isn't
    /// audited.
    pub fn is_allowed(&self, asked: &dyn Guarded) -> bool {
        authorization::check(self.member(), self.principal(), asked).is_ok()
    }

    /// Counts a watch that the protocol keeps itself, until the returned value is dropped.
    ///
    /// # Errors
    /// [`ServiceError::Bounded`].
    pub fn count_watch(&self) -> Result<Option<WatchPlace>> {
        self.bounds().watch(self.principal())
    }

    /// Runs a long read on a blocking thread, in turn with those of other protocols.
    ///
    /// # Errors
    /// [`ServiceError::Read`] if too many wait.
    pub async fn read_long<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        Ok(self.member().reader.long().run(read).await?)
    }
}

/// Whether a refusal is about the session or the request's number, and not the command's answer.
fn concerns_connection(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::LevelTooLow { .. }
            | Refusal::RulesChanged { .. }
            | Refusal::SessionUnknown(_)
            | Refusal::SessionExpired(_)
            | Refusal::SessionForeign(_)
            | Refusal::AttachedElsewhere(_)
            | Refusal::PredecessorMissing { .. }
            | Refusal::SequenceTooOld { .. }
            | Refusal::SequenceReused { .. }
            | Refusal::ReplyNotKept { .. }
    )
}
