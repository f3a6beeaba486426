//! The steps of a write: count → check → admit → propose → retry → audit.
//!
//! All protocols' writes pass through `execute`. A new step that runs once per request belongs in
//! `admit`, and one that runs once per log entry belongs in `execute`. Renewals, changes of access
//! rules and the member's own writes go to the proposer directly.

use std::{pin::pin, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_core::{Command, Refusal, Reply, Request, RequestId, Span};
use tokio::time::sleep;

use super::{nameless, service::Service, write_effect::Underway};
use crate::{
    access::authorization,
    errors::{Result, ServiceError},
    limits::WRITES_DRAIN_TIMEOUT,
    proposer::{Replies, WriteError},
};

/// Maximum number of attempts when access rules change during a write.
const ATTEMPTS_MAX: usize = 16;

/// How long a busy member may need after a pause to accept and read all waiting connections.
const AFTER_PAUSE: Duration = Duration::from_secs(1);

/// The pause between two attempts of a write that a restored cluster has refused for now.
pub const RETRY_AFTER_RESTORE_MS: u64 = 1000;

/// The result of [`Service::write_in_order`].
#[derive(Debug)]
pub struct InOrder {
    /// One result for each command. An error means that the command changed nothing.
    pub replies: Vec<Result<Reply>>,
    /// The sequence number of the connection's next write. A command that is refused before it
    /// enters the log doesn't use up a number.
    pub next: u64,
}

/// Which of a caller's requests `execute` proposes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Scope {
    /// Propose all requests, or none of them if any request isn't admitted. The caller has already
    /// checked their limits.
    All,
    /// Propose only the requests before the first one that isn't admitted, so that the sequence
    /// numbers have no gap. The caller then calls `execute` again with the requests that got no
    /// reply.
    Prefix,
}

impl Service {
    /// Whether this process has just woken from a pause, so that a request may be much older than
    /// it looks.
    pub fn was_just_paused(&self) -> bool {
        self.member().proposer.inner.pauses.ended_within(AFTER_PAUSE)
    }

    /// Waits until this member takes part in the cluster, and counts a request against the caller's
    /// rate.
    pub(crate) async fn count(&self) -> Result<()> {
        self.taking_part().await?;
        self.count_request()
    }

    /// Counts a write against the caller's rate, and checks the write's limits.
    pub(crate) async fn accept(&self, request: Request) -> Result<Request> {
        self.count_key(&request.command);
        self.count().await?;
        self.member().check(&request).await?;
        Ok(request)
    }

    /// Checks a write against the caller's roles and quotas, and appends it to `entry`.
    async fn admit(&self, request: &mut Request, entry: &mut Vec<Request>, scope: Scope) -> Result<()> {
        let (member, principal) = (self.member(), self.principal());
        if scope == Scope::Prefix {
            member.check(request).await?;
        }
        entry.push(authorization::allow(member, principal, request).await?);
        entry.last_mut().into_iter().for_each(|allowed| self.describe_nameless(allowed));
        self.quotas().allow(member, principal, entry).await.inspect_err(|_| drop(entry.pop()))
    }

    /// Admits writes, proposes them in one log entry, and audits them. `tries` counts the
    /// proposals that failed because the access rules changed.
    pub(crate) async fn execute(&self, requests: &mut [Request], scope: Scope, tries: &mut usize) -> Result<Replies> {
        let (member, principal) = (self.member(), self.principal());
        let events = self.audit().prepare(principal, requests);
        let mut has_caught_up = false;
        let replies = 'attempts: loop {
            let mut entry = Vec::with_capacity(requests.len());
            for request in &mut *requests {
                let Err(error) = self.admit(request, &mut entry, scope).await else { continue };
                if scope == Scope::Prefix && !entry.is_empty() {
                    break;
                }
                break 'attempts authorization::refuse(member, request, error).map(|first| vec![Ok(first)]);
            }
            let mut replies = match member.proposer.propose_for(principal.name(), principal.trace(), entry).await {
                Ok(replies) => replies,
                Err(error) => break Err(self.explain_write(error).await.into()),
            };
            let is_fatal = |refusal: &Refusal| {
                scope == Scope::All || concerns_connection(refusal) || WriteError::of_refusal(refusal).is_some()
            };
            let Some(end) = replies.iter().position(|it| it.as_ref().is_err_and(is_fatal)) else { break Ok(replies) };
            if !has_caught_up && nameless::may_be_retry(&requests[end], &replies[end]) {
                has_caught_up = true;
                // The entry's claims may have been made.
                member.reader.linearizable().await.map_err(|_| WriteError::Unknown)?;
                continue;
            }
            if !self.should_retry(&replies[end].clone().map_err(ServiceError::from), tries).await? {
                break Ok(replies);
            }
            if scope == Scope::Prefix {
                replies.truncate(end);
                break Ok(replies);
            }
        };
        self.note_opened(requests, &replies);
        self.audit().record_writes(principal, events, &replies);
        replies
    }

    /// Names the largest prefix in a sentence without its full stop, if the caller may read it.
    pub async fn largest_prefix(&self) -> Option<String> {
        let member = self.member();
        let largest = member.largest_prefix.get(&member.replica).await?;
        let name = String::from_utf8_lossy(&largest.prefix).into_owned();
        let keys = if largest.keys == 1 { "1 key".to_owned() } else { format!("{} keys", largest.keys) };
        let may_read = self.is_allowed(&authorization::Need::Read(Span::Prefix(largest.prefix.into())));
        may_read.then(|| format!("The largest prefix is {name:?}, with {keys}"))
    }

    async fn explain_write(&self, error: WriteError) -> WriteError {
        let WriteError::StateFull { limit, actual, .. } = error else { return error };
        WriteError::StateFull { limit, actual, largest: Box::pin(self.largest_prefix()).await.map(Into::into) }
    }

    /// Whether to retry a write. True if the write was refused because the access rules changed,
    /// and attempts remain. Before returning true, waits until this member has applied the new
    /// rules.
    pub(crate) async fn should_retry<T>(&self, reply: &Result<T>, attempts: &mut usize) -> Result<bool> {
        let rules_changed = matches!(reply, Err(ServiceError::Refused(Refusal::RulesChanged { .. })));
        *attempts += usize::from(rules_changed);
        let retries = rules_changed && *attempts < ATTEMPTS_MAX;
        Ok(retries && self.member().reader.linearizable().await.map(|()| true)?)
    }

    /// Waits for a write to finish. Sets the `underway` flag as soon as a leader is known, since
    /// the write may be applied from then on. If the server stops and the write doesn't finish in
    /// time, returns "outcome unknown", so that the client gets an answer before its connection
    /// closes.
    pub(super) async fn attend(
        &self,
        underway: Option<Underway>,
        write: impl Future<Output = Result<Reply>>,
    ) -> Result<Reply> {
        let member = self.member();
        let mark = async {
            if let Some(underway) = underway {
                member.proposer.consensus().until(|now| now.leader.is_some()).await;
                underway.begin();
            }
            std::future::pending().await
        };
        let cut_off = member.stopping.wait().then(|()| sleep(WRITES_DRAIN_TIMEOUT));
        tokio::select! {
            biased;
            reply = write => reply,
            () = cut_off => Err(WriteError::Unknown.into()),
            never = mark => never,
        }
    }

    /// Takes one write through all steps.
    pub(crate) fn submit(&self, request: Request, underway: Option<Underway>) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let (mut accepted, mut tries) = ([self.accept(request).await?], 0);
            // Pin the future here, so that `attend` holds a reference and not a second copy of it.
            let write = pin!(self.execute(&mut accepted, Scope::All, &mut tries).map(|all| last_reply(all?)));
            self.attend(underway, write).await
        })
    }

    /// Proposes a group of writes from the connection that is attached to a session. The writes
    /// have consecutive sequence numbers, starting at `first`. They share one log entry, unless a
    /// write is refused before it enters the log. When the call returns, this member has applied
    /// every revision that a reply about ZooKeeper nodes reports.
    ///
    /// ZooKeeper has no error for "try again later", so this call waits while the caller is over
    /// its rate limit, the queue is full, or a restored cluster waits.
    ///
    /// # Errors
    /// After an error the connection can't continue. Any prefix of the commands may have been
    /// applied.
    pub fn write_in_order(
        &self,
        commands: Vec<Command>,
        first: RequestId,
        connection: u64,
    ) -> BoxFuture<'_, Result<InOrder>> {
        Box::pin(async move {
            let mut requests = Vec::with_capacity(commands.len());
            for command in commands {
                self.count_key(&command);
                while let Err(error) = self.count().await {
                    let ServiceError::Bounded { retry_after_ms, .. } = error else { return Err(error) };
                    sleep(Duration::from_millis(retry_after_ms.max(1))).await;
                }
                requests.push(Request { connection, ..command.into() });
            }
            let (mut done, mut tries) =
                (InOrder { replies: Vec::with_capacity(requests.len()), next: first.sequence }, 0);
            while done.replies.len() < requests.len() {
                let rest = &mut requests[done.replies.len()..];
                for (request, sequence) in rest.iter_mut().zip(done.next..) {
                    request.id = Some(RequestId { sequence, ..first });
                }
                match self.execute(rest, Scope::Prefix, &mut tries).await {
                    Ok(mut replies) => {
                        let waits = replies.iter().position(|reply| matches!(reply, Err(Refusal::AfterRestore { .. })));
                        replies.truncate(waits.unwrap_or(replies.len()));
                        done.extend(replies)?;
                        if waits.is_some() {
                            sleep(Duration::from_millis(RETRY_AFTER_RESTORE_MS)).await;
                        }
                    }
                    Err(ServiceError::Write(WriteError::Overloaded { retry_after_ms })) => {
                        sleep(Duration::from_millis(retry_after_ms)).await;
                    }
                    Err(error @ (ServiceError::Write(_) | ServiceError::Read(_))) => return Err(error),
                    Err(not_admitted) => done.replies.push(Err(not_admitted)),
                }
                // Wait until this member has applied these writes: the quota checks of the
                // remaining writes depend on them, and so do the caller's reads.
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
}

impl InOrder {
    /// Appends an entry's replies, up to and including the first reply that says that the state is
    /// at its memory limit.
    fn extend(&mut self, replies: Replies) -> Result<()> {
        for reply in replies {
            if let Some(full) = reply.as_ref().err().and_then(WriteError::of_refusal) {
                self.replies.push(Err(full.into()));
                break;
            }
            match reply {
                Err(refusal) if concerns_connection(&refusal) => return Err(refusal.into()),
                reply => self.replies.push(reply.map_err(ServiceError::from)),
            }
            self.next += 1;
        }
        Ok(())
    }
}

/// Returns an entry's first refusal, or else its last reply.
pub(crate) fn last_reply(replies: Replies) -> Result<Reply> {
    Ok(replies.into_iter().reduce(Result::and).ok_or(WriteError::Unknown)??)
}

/// Whether a refusal concerns the session or the sequence number, as opposed to being the command's
/// own result.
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
