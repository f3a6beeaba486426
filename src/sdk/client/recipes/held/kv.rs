//! Reads and writes keys under a lock.

use std::{pin::pin, time::Duration};

use super::handle::HeldLock;
use crate::{
    api::{
        DeleteOptions, DeleteResult, GetOptions, KeyValue, Kv, Op, OpResult, PutOptions, PutResult, RangeResult, Txn,
        TxnResult, inner_result, mismatch,
    },
    call::Result,
    session::Loss,
};

/// Practically no deadline, so that only the lease ends the retries in an outage.
const DEADLINE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The key-value API of a held lock. From [`HeldLock::kv`].
///
/// Each write takes effect once, and only while the lock is held. During an outage, calls wait for
/// as long as the lease lasts.
///
/// # Errors
/// Every call fails with [`NotHeld`](crate::Error::NotHeld) once the lock is lost. A write that was
/// in flight at the loss may still have been applied, while the lock was held. Refusals are those
/// of [`Kv`].
#[derive(Clone, Copy, Debug)]
pub struct FencedKv<'a>(&'a HeldLock);

impl HeldLock {
    /// Returns the key-value API whose calls fail unless this lock is held.
    pub fn kv(&self) -> FencedKv<'_> {
        FencedKv(self)
    }

    pub(super) fn fenced(&self, txn: Txn) -> Txn {
        self.claims().iter().fold(txn, |txn, claim| txn.when_holds(&claim.name, claim.token))
    }
}

// The methods take `self`, so that `lock.kv().get(…)` borrows no temporary in a `select!`.
impl FencedKv<'_> {
    /// Reads one key.
    pub async fn get(self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        Ok(self.get_with(GetOptions::key(key)).await?.kvs.pop())
    }

    /// Reads keys in order.
    pub async fn get_with(self, options: GetOptions) -> Result<RangeResult> {
        let range = self.0.request(self.unfenced().get_with(options)).await?;
        // A lease that is valid after the answer was valid during the read.
        self.0.require_held().map(|()| range)
    }

    /// Writes one key.
    pub async fn put(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<PutResult> {
        self.put_with(key, value, PutOptions::new()).await
    }

    /// Writes one key, with options.
    pub async fn put_with(
        self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: PutOptions,
    ) -> Result<PutResult> {
        match self.apply(Op::put_with(key, value, options)).await? {
            OpResult::Put(result) => Ok(result),
            _ => Err(mismatch()),
        }
    }

    /// Deletes one key. It isn't an error if the key doesn't exist.
    pub async fn delete(self, key: impl AsRef<[u8]>) -> Result<DeleteResult> {
        self.delete_with(DeleteOptions::key(key)).await
    }

    /// Deletes keys.
    pub async fn delete_with(self, options: DeleteOptions) -> Result<DeleteResult> {
        match self.apply(Op::delete_with(options)).await? {
            OpResult::Delete(result) => Ok(result),
            _ => Err(mismatch()),
        }
    }

    /// Runs a transaction. The fence covers both branches, so [`TxnResult::succeeded`] reports only
    /// the transaction's own comparisons.
    pub async fn txn(self, txn: Txn) -> Result<TxnResult> {
        inner_result(self.apply(Op::txn(txn)).await)
    }

    /// Runs any one operation.
    pub async fn apply(self, op: Op) -> Result<OpResult> {
        self.0.saving(pin!(self.apply_fenced(op))).await
    }

    async fn apply_fenced(self, op: Op) -> Result<OpResult> {
        let mut answer = self.0.request(self.unfenced().txn(self.0.fenced(Txn::new()).then(op))).await?;
        if !answer.succeeded {
            return Err(self.0.error(self.0.end(Loss::Revoked)));
        }
        answer.results.pop().ok_or_else(mismatch)
    }

    fn unfenced(self) -> Kv {
        self.0.session().kv().with_deadline(DEADLINE)
    }
}
