//! Keys: reading, writing, transactions.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::time::Duration;

#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_proto::v1;

use super::{
    convert::{delete_result, history, put_result, range_result, txn_result},
    keys::copy,
    options::{DeleteOptions, GetOptions, PutOptions},
    txn::{Op, Txn},
    types::{DeleteResult, History, KeyValue, OpResult, PutResult, RangeResult, TxnResult},
};
use crate::{
    call::{Error, Failure, Result, Revision, Safety, SessionId},
    session::{Client, Fence, FenceClaim, ReplySize, Session},
    wire::{HasHeader as _, UnaryRequest},
};

impl Client {
    /// Returns the key-value API. Its writes get [numbers](crate::ClientBuilder::numbered_writes),
    /// so the client repeats one whose answer was lost, and it takes effect once.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// client.kv().put("config/rate", "100").await?;
    /// if let Some(entry) = client.kv().get("config/rate").await? {
    ///     println!("{} at revision {}", entry.value.escape_ascii(), entry.mod_revision);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn kv(&self) -> Kv {
        Kv { client: self.clone(), session: None, is_single: false }
    }

    /// Like [`Client::kv`], for a program that writes once and ends. A write then opens a session
    /// only if it needs one. Only for the `ringfence` command.
    #[doc(hidden)]
    pub fn kv_for_single_write(&self) -> Kv {
        Kv { is_single: true, ..self.kv() }
    }
}

impl Session {
    /// Returns the key-value API with exactly-once writes. Each write carries the session's next
    /// sequence number. The client retries a write until it gets an answer, the call's deadline
    /// passes, or the session ends.
    pub fn kv(&self) -> Kv {
        Kv { client: self.client().clone(), session: Some(self.clone()), is_single: false }
    }
}

/// The key-value API. From [`Client::kv`] or [`Session::kv`]. Cheap to clone.
///
/// Dropping a call's future only ends the wait for the answer. A write that was already sent may
/// still be applied.
#[derive(Clone, Debug)]
pub struct Kv {
    client: Client,
    session: Option<Session>,
    is_single: bool,
}

impl Kv {
    /// Returns a copy whose calls have another deadline.
    ///
    /// With a long deadline, writes through [`Session::kv`] are retried during an outage for as
    /// long as the lease lasts. Each write still takes effect only once. Await [`Session::lost`]
    /// concurrently with the call.
    pub fn with_deadline(&self, deadline: Duration) -> Kv {
        Kv { client: self.client.with_deadline(deadline), session: self.session.clone(), is_single: self.is_single }
    }

    /// Reads one key, linearizably. Retried while the call's deadline allows.
    ///
    /// # Errors
    /// [`Error::Unavailable`], [`Error::Timeout`], and refusals.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        Ok(self.get_with(GetOptions::key(key)).await?.kvs.pop())
    }

    /// Reads keys in order.
    ///
    /// # Errors
    /// As [`Kv::get`], and [`Error::Compacted`] for a revision whose history is gone.
    pub async fn get_with(&self, options: GetOptions) -> Result<RangeResult> {
        let request = options.into_request();
        Ok(range_result(self.client.call(self.client.read("get"), request).await?.body))
    }

    /// Writes one key.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the write may have been applied; [`Error::Unavailable`] if it
    /// certainly wasn't; or a refusal.
    ///
    /// A numbered write's outcome is unknown only if an attempt got no answer and no retry
    /// could find out its result. That happens if the deadline passes, the session ends, the caller
    /// loses its permission, or the cluster's state reaches its size limit.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<PutResult> {
        self.put_with(key, value, PutOptions::new()).await
    }

    /// Writes one key, with options.
    ///
    /// # Errors
    /// As [`Kv::put`]; [`Error::SessionLost`] if the options bind the key to a session that has
    /// ended.
    pub async fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: PutOptions,
    ) -> Result<PutResult> {
        if let Some(fence) = self.client.fence() {
            let result = Box::pin(self.apply_fenced(fence, Op::put_with(key, value, options))).await?;
            return if let OpResult::Put(result) = result { Ok(result) } else { Err(mismatch()) };
        }
        let bound = options.session;
        let request = options.into_request(copy(key), copy(value));
        let answer = self.write("put", bound, |request_id| v1::PutRequest { request_id, ..request.clone() }).await?;
        #[cfg(madsim)]
        plant!(LastRefusalCounts if !request.sequential => let answer = answer.map_err(mistakes::as_first_refusal));
        Ok(put_result(answer.map_err(write_error)?))
    }

    /// Deletes one key. It isn't an error if the key doesn't exist.
    ///
    /// # Errors
    /// As [`Kv::put`].
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<DeleteResult> {
        self.delete_with(DeleteOptions::key(key)).await
    }

    /// Deletes keys.
    ///
    /// # Errors
    /// As [`Kv::put`].
    pub async fn delete_with(&self, options: DeleteOptions) -> Result<DeleteResult> {
        if let Some(fence) = self.client.fence() {
            let result = Box::pin(self.apply_fenced(fence, Op::delete_with(options))).await?;
            return if let OpResult::Delete(result) = result { Ok(result) } else { Err(mismatch()) };
        }
        let request = options.into_request();
        let answer =
            self.write("delete", None, |request_id| v1::DeleteRequest { request_id, ..request.clone() }).await?;
        Ok(delete_result(answer.map_err(write_error)?))
    }

    /// Runs a transaction. A transaction without writes is retried like a read.
    ///
    /// # Errors
    /// As [`Kv::put`]. A failed comparison isn't an error: see [`TxnResult::succeeded`].
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult> {
        match self.client.fence().filter(|_| !txn.only_reads()) {
            // The fence needs its own transaction, because a failed comparison runs `otherwise`.
            Some(fence) => inner_result(Box::pin(self.apply_fenced(fence, Op::txn(txn))).await),
            None => self.send_txn(txn).await,
        }
    }

    async fn apply_fenced(&self, fence: &Fence, op: Op) -> Result<OpResult> {
        let claims = fence.claims(self.client.dispatcher(), self.client.read("cluster members")).await?;
        let txn = claims.iter().fold(Txn::new(), |txn, claim| txn.when_holds(&claim.name, claim.token));
        match self.send_txn(txn.then(op)).await {
            Ok(TxnResult { succeeded: false, .. }) | Err(Error::AnswerLost { succeeded: false, .. }) => {
                Err(FenceClaim::refusal(claims))
            }
            answer => answer?.results.pop().ok_or_else(mismatch),
        }
    }

    async fn send_txn(&self, txn: Txn) -> Result<TxnResult> {
        let bound = txn.bound();
        let reads = txn.only_reads();
        let request = txn.into_request();
        if reads {
            return txn_result(self.client.call(self.client.read("transaction"), request).await?.body);
        }
        let answer =
            self.write("transaction", bound, |request_id| v1::TxnRequest { request_id, ..request.clone() }).await?;
        txn_result(answer.map_err(write_error)?)
    }

    /// Discards all versions that were superseded at `revision`. The cluster then refuses reads and
    /// watches of earlier revisions. Returns the cluster's revision.
    ///
    /// # Errors
    /// [`Error::Compacted`] if `revision` is already compacted; refusals.
    pub async fn compact(&self, revision: Revision) -> Result<Revision> {
        let plan = self.client.write("compact", Safety::Idempotent);
        match self.client.call(plan, v1::CompactRequest { revision }).await {
            Ok(answer) => Ok(answer.body.revision()),
            // An earlier attempt of this call has already compacted the history.
            Err(Failure { error: Error::Compacted { compacted }, repeated: true }) if compacted >= revision => {
                Ok(compacted)
            }
            Err(failure) => Err(failure.error),
        }
    }

    /// Advances the cluster's revision to at least `revision` without changing any key, and treats
    /// all history up to that revision as compacted. Later changes get greater revisions. Returns
    /// the cluster's revision.
    ///
    /// # Errors
    /// Refusals.
    pub async fn advance(&self, revision: Revision) -> Result<Revision> {
        let plan = self.client.write("advance", Safety::Idempotent);
        let answer = self.client.call(plan, v1::AdvanceRequest { revision }).await;
        Ok(answer.map_err(|failure| failure.error)?.body.revision())
    }

    /// Returns the versions of one key since the last compaction, newest first. `limit` caps their
    /// number (1 to 1000; 0 means 1000).
    ///
    /// # Errors
    /// As [`Kv::get`].
    pub async fn history(&self, key: impl AsRef<[u8]>, limit: u32) -> Result<History> {
        Ok(history(self.history_as_sent(key.as_ref(), limit).await?))
    }

    /// Returns one page of `ringfence kv history`, as the protocol's message.
    ///
    /// # Errors
    /// As [`Kv::get`].
    #[doc(hidden)]
    pub async fn changes_as_sent(&self, request: v1::KeyChangesRequest) -> Result<v1::KeyChangesResponse> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::KeyChangesRequest { consistency, min_revision, ..request };
        Ok(self.client.call(self.client.read("history"), request).await?.body)
    }

    /// Returns the versions since the last compaction, as the protocol's message.
    ///
    /// # Errors
    /// As [`Kv::get`].
    #[doc(hidden)]
    pub async fn history_as_sent(&self, key: &[u8], limit: u32) -> Result<v1::HistoryResponse> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::HistoryRequest { key: copy(key), limit, consistency, min_revision };
        Ok(self.client.call(self.client.read("history"), request).await?.body)
    }

    /// Returns one page of the plan of `ringfence kv restore`, as the protocol's message.
    ///
    /// # Errors
    /// As [`Kv::get`].
    #[doc(hidden)]
    pub async fn diff_as_sent(&self, request: v1::KeyDiffRequest) -> Result<v1::KeyDiffResponse> {
        Ok(self.client.call(self.client.read("compare keys"), request).await?.body)
    }

    /// Makes the call of `ringfence kv purge`, with the protocol's messages.
    ///
    /// # Errors
    /// Refusals.
    #[doc(hidden)]
    pub async fn purge_as_sent(&self, request: v1::KeyPurgeRequest) -> Result<v1::KeyPurgeResponse> {
        Ok(self.client.call(self.client.write("purge", Safety::Idempotent), request).await?.body)
    }

    /// Makes a write, with a number if it can get one. `request` builds it with that number, and
    /// `bound` is the session to which it binds a key. The outer error means that nothing was sent.
    async fn write<Q: UnaryRequest + ReplySize>(
        &self,
        what: &'static str,
        bound: Option<SessionId>,
        request: impl Fn(Option<v1::RequestId>) -> Q,
    ) -> Result<Result<Q::Answer, Failure>> {
        let send = async |plan, id| Ok(self.client.dispatcher().call(plan, |_| request(id)).await?.body);
        if let Some(session) = &self.session {
            let number = session.number_write().await?;
            let plan = self.client.write(what, Safety::Idempotent).about(bound.unwrap_or(session.id()), 0);
            return Ok(send(plan, Some(number.id)).await);
        }
        let new_plan = || self.client.write(what, Safety::Once).about(bound.unwrap_or_default(), 0);
        let plan = new_plan();
        if self.is_single
            && let Some((id, plan)) = self.client.identify_write(plan, &request(None)).await?
        {
            match send(plan, Some(id)).await {
                // The member that gave the revision was far behind, and nothing was written.
                Err(Failure { error: Error::Refused { reason, .. }, repeated: false })
                    if reason == "SEQUENCE_TOO_OLD" => {}
                answer => return Ok(answer),
            }
        }
        let number = self.client.number_plain_write(&plan).await?;
        // On slow disks, opening a session can take most of the default deadline.
        let plan = if plan.is_firm { plan } else { new_plan() };
        if let Some(number) = number {
            let answer = send(number.plan(plan), Some(number.id)).await;
            let Err(Failure { error, repeated: false }) = &answer else { return Ok(answer) };
            match error {
                // The kept reply takes room too.
                Error::Refused { reason, .. } if reason == "STATE_FULL" => {}
                // The second try tells which of the two sessions the cluster has refused.
                _ if is_about_session(error) && bound.is_some() => {}
                _ if is_about_session(error) => number.retire_session(),
                _ => return Ok(answer),
            }
        }
        Ok(send(plan, None).await)
    }
}

/// Returns the result of a transaction that has run inside a fence's.
pub(crate) fn inner_result(result: Result<OpResult>) -> Result<TxnResult> {
    match result {
        Ok(OpResult::Txn(result)) => Ok(result),
        Ok(_) => Err(mismatch()),
        // Its `succeeded` is that of the fence, and says nothing about the caller's branches.
        Err(error @ Error::AnswerLost { .. }) => Err(Error::Unknown { message: error.to_string() }),
        Err(error) => Err(error),
    }
}

pub(crate) fn mismatch() -> Error {
    Error::Protocol { message: "a transaction's result doesn't match its operation".to_owned() }
}

fn is_about_session(error: &Error) -> bool {
    matches!(error, Error::SessionLost { .. })
        || matches!(error, Error::Refused { reason, .. } if reason == "SESSION_FOREIGN")
}

/// Transient refusals. The cluster normally stores a write's reply under the write's sequence
/// number, and repeats that reply to a retry. It doesn't store these refusals, so another attempt
/// may get a different result.
const TRANSIENT_REFUSALS: &[&str] = &[
    "FORBIDDEN",
    "LEVEL_TOO_LOW",
    "PERMISSION_DENIED",
    "SEQUENCE_TOO_OLD",
    "SESSION_FOREIGN",
    "STATE_FULL",
    "UNAUTHENTICATED",
    "UNIDENTIFIED",
];

/// Converts a write's failure to its error. If a retry gets a transient refusal, an earlier attempt
/// that got no answer may still have been applied.
fn write_error(failure: Failure) -> Error {
    let is_transient = match &failure.error {
        #[cfg(madsim)]
        Error::SessionLost { .. } if plant!(LostSessionCounts) => false,
        Error::SessionLost { .. } => true,
        Error::Refused { reason, .. } => TRANSIENT_REFUSALS.contains(&reason.as_str()),
        _ => false,
    };
    match failure.repeated && is_transient {
        true => Error::Unknown {
            message: format!("an earlier attempt may have been done; the last attempt failed: {}", failure.error),
        },
        false => failure.error,
    }
}
