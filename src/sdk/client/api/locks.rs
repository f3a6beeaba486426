//! Inspects and releases any client's locks.

use ringfence_proto::v1;

use super::{
    convert::{claim, claim_in},
    keys::copy,
    types::{Claim, LockDescription, LockSummary, Page, Validation},
};
use crate::{
    call::{Error, Failure, Result, Safety, SessionId, Token},
    session::Client,
    wire::HasHeader as _,
};

impl Client {
    /// Returns the API to inspect and release any client's locks.
    pub fn locks(&self) -> Locks {
        Locks { client: self.clone() }
    }
}

/// Locks and elections as operators see them. From [`Client::locks`].
#[derive(Clone, Debug)]
pub struct Locks {
    client: Client,
}

impl Locks {
    /// Returns the lock's owners and waiters in order, and the total number of each. `limit` caps
    /// the length of each list (1 to 1000; 0 means 1000).
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn describe(&self, name: impl AsRef<[u8]>, limit: u32) -> Result<LockDescription> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::LockDescribeRequest { name: copy(name), limit, consistency, min_revision };
        let body = self.client.call(self.client.read("describe lock"), request).await?.body;
        Ok(LockDescription {
            revision: body.revision(),
            owners: body.owners.into_iter().map(claim).collect(),
            owning: body.owner_count,
            waiters: body.waiters.into_iter().map(claim).collect(),
            waiting: body.waiting,
            permits: (body.permits > 0).then_some(body.permits),
        })
    }

    /// The lock's owners, oldest first. The list is empty if the lock is free.
    /// [`Claim::session_owner`] names an owner's program, process and host.
    ///
    /// # Errors
    /// The errors of any read. The refusal `LIMIT_EXCEEDED` if the owners don't fit in one answer,
    /// which holds at most 1000. [`Locks::describe`] returns the first ones, and their number.
    pub async fn owners(&self, name: impl AsRef<[u8]>) -> Result<Vec<Claim>> {
        let LockDescription { owners, owning, .. } = self.describe(name, 0).await?;
        let listed = owners.len() as u64;
        if listed >= owning {
            return Ok(owners);
        }
        let message = format!("the lock has {owning} holders, and an answer has room for only {listed}");
        let metadata = [("limit".to_owned(), listed.to_string()), ("actual".to_owned(), owning.to_string())].into();
        Err(Error::Refused { reason: "LIMIT_EXCEEDED".to_owned(), message, metadata })
    }

    /// Lists, in order, the names that begin with `prefix` and have claims. The list starts after
    /// the name `after`, or at the beginning if `after` is empty. `limit` caps the list's length (1
    /// to 1000; 0 means 1000).
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn list(
        &self,
        prefix: impl AsRef<[u8]>,
        after: impl AsRef<[u8]>,
        limit: u32,
    ) -> Result<Page<LockSummary>> {
        let (consistency, min_revision) = self.client.consistency();
        let request =
            v1::LockListRequest { prefix: copy(prefix), after: copy(after), limit, consistency, min_revision };
        let body = self.client.call(self.client.read("list locks"), request).await?.body;
        let summary = |summary: v1::LockSummary| LockSummary {
            name: summary.name,
            owner: summary.owner.map(claim).unwrap_or_default(),
            owners: summary.owners,
            waiting: summary.waiting,
        };
        Ok(Page { items: body.locks.into_iter().map(summary).collect(), more: body.more })
    }

    /// Returns one page of `ringfence lock history`, as the protocol's message.
    ///
    /// # Errors
    /// The errors of any read.
    #[doc(hidden)]
    pub async fn history_as_sent(&self, request: v1::LockHistoryRequest) -> Result<v1::LockHistoryResponse> {
        Ok(self.client.call(self.client.read("lock history"), request).await?.body)
    }

    /// Returns the nodes or Redis keys for `ringfence lock show`, as the protocol's message.
    ///
    /// # Errors
    /// The errors of any read.
    #[doc(hidden)]
    pub async fn keys_as_sent(&self, name: &str, limit: u32) -> Result<v1::LockKeysResponse> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::LockKeysRequest { name: copy(name), limit, consistency, min_revision };
        Ok(self.client.call(self.client.read("lock keys"), request).await?.body)
    }

    /// Checks whether this token currently owns the lock. Use this check to protect an external
    /// resource. For writes to Ringfence, use [`Txn::when_holds`](crate::Txn::when_holds).
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn validate(&self, name: impl AsRef<[u8]>, token: Token) -> Result<Validation> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::LockValidateRequest { name: copy(name), token, consistency, min_revision };
        let plan = self.client.read("validate").about(0, token);
        let body = self.client.call(plan, request).await?.body;
        Ok(Validation { owner: body.owner, current_token: body.current_token })
    }

    /// Releases the session's claim with this token, and returns the claim.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if there is no such claim.
    pub async fn release(&self, name: impl AsRef<[u8]>, session: SessionId, token: Token) -> Result<Claim> {
        let request = v1::LockReleaseRequest { name: copy(name), session_id: session, token, ..Default::default() };
        // Token 0 selects whichever claim the session has, so a late copy could release the next.
        let safety = if token == 0 { Safety::Once } else { Safety::Idempotent };
        let plan = self.client.write("release", safety).about(session, token);
        let answer = self.client.call(plan, request).await;
        claim_in(answer.map_err(release_error)?.body.claim, "release")
    }

    /// Releases any session's claim by force, and returns the claim. The token ensures that no
    /// other claim is released.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if there is no such claim.
    pub async fn force_release(&self, name: impl AsRef<[u8]>, token: Token) -> Result<Claim> {
        self.force_release_with_reason(name, token, "").await
    }

    /// Like [`Locks::force_release`], with a reason of up to 1024 bytes for the audit trail.
    ///
    /// # Errors
    /// As [`Locks::force_release`].
    pub async fn force_release_with_reason(&self, name: impl AsRef<[u8]>, token: Token, reason: &str) -> Result<Claim> {
        let request = v1::LockForceReleaseRequest { name: copy(name), token, reason: reason.to_owned() };
        let plan = self.client.write("force release", Safety::Idempotent).about(0, token);
        let answer = self.client.call(plan, request).await;
        claim_in(answer.map_err(release_error)?.body.claim, "force release")
    }

    /// Sets a semaphore's number of permits, overriding the number in its claims. The setting stays
    /// even while the semaphore has no claims. Use this call to change the number while clients
    /// run. If you lower the number, current owners keep their permits until they release them.
    /// `None` removes the override.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the outcome is unknown. The refusal `INVALID_ARGUMENT` for `None`
    /// while the override applies to existing claims.
    pub async fn set_permits(&self, name: impl AsRef<[u8]>, permits: Option<u32>) -> Result<()> {
        if permits == Some(0) {
            let message = "a semaphore has at least one permit; pass `None` to use the number in its claims".to_owned();
            return Err(Error::InvalidArgument { message });
        }
        let request = v1::LockSetPermitsRequest { name: copy(name), permits: permits.unwrap_or(0) };
        self.client.call(self.client.write("set permits", Safety::Once), request).await?;
        Ok(())
    }
}

/// Converts a release's failure. If a retry finds no claim, an earlier attempt may have released
/// the claim, so the outcome is unknown.
fn release_error(failure: Failure) -> Error {
    match (failure.repeated, failure.error) {
        (true, Error::NotHeld { message, .. }) => Error::Unknown {
            message: format!("an earlier attempt may have released it; the last attempt failed: {message}"),
        },
        (_, error) => error,
    }
}
