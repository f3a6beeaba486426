//! Makes a write depend on the lock in `--holds`. The client adds the enclosing locks by itself.

use ringfence_client::{Op, OpResult, Txn, TxnResult};

use super::common::odd_answer;
use crate::context::Context;
use crate::output::escape;
use crate::output::failure::Failure;

/// A lock's name, and the token that must hold it.
pub type Holds = (String, u64);

/// Commits a transaction that has no comparisons of its own. Fails unless the token holds.
pub async fn commit(context: &Context, holds: Option<&Holds>, txn: Txn) -> Result<TxnResult, Failure> {
    let txn = holds.into_iter().fold(txn, |txn, (name, token)| txn.when_holds(name, *token));
    let result = context.client.kv_for_single_write().txn(txn).await?;
    let Some((name, token)) = holds.filter(|_| !result.succeeded) else { return Ok(result) };
    let message = format!("token {token} doesn't hold `{}`; nothing was written", escape(name.as_bytes()));
    Err(Failure::no("NOT_HELD", message).next("`ringfence lock show NAME` shows its current owner"))
}

/// Applies one operation. Fails unless the token holds.
pub async fn apply(context: &Context, holds: &Holds, op: Op) -> Result<OpResult, Failure> {
    commit(context, Some(holds), Txn::new().then(op)).await?.results.pop().ok_or_else(odd_answer)
}
