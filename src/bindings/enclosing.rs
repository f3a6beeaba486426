//! Fences a write with the locks of the blocks around it. The package lists those locks in a
//! context, which tasks and timers inherit, so a lock in that list may have ended long ago.
//!
//! | The lock | The write |
//! |---|---|
//! | is held | is applied only if the cluster confirms that |
//! | was released in order | ignores the lock |
//! | was lost | fails |
//! | belongs to another cluster, or to a parent process | ignores the lock |

use std::sync::Arc;

use ringfence_client::{Claim, Op, OpResult, Txn};

use crate::{
    arguments::Arguments,
    connection::Connection,
    failure::{Failure, Result},
    hold::Hold,
    keeper::REVOKED,
    value::{Handle, Value},
};

/// The locks of the blocks around a write.
pub struct Enclosing(Vec<Arc<Hold>>);

impl Enclosing {
    /// Takes the argument `under`.
    pub fn take(arguments: &mut Arguments) -> Self {
        let Value::List(items) = arguments.take("under") else { return Self(Vec::new()) };
        let own = |item| if let Value::Handle(handle) = item { handle.require().ok() } else { None };
        Self(items.into_iter().filter_map(own).collect())
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Applies `op` by calling `send`, inside a transaction that checks the locks if there are any.
    pub async fn apply<F>(&self, connection: &Connection, op: Op, send: impl Fn(Op) -> F) -> Result<OpResult>
    where
        F: Future<Output = Result<OpResult>>,
    {
        let mut held = self.held(connection).await?;
        while !held.is_empty() {
            let claims = held.iter().flat_map(|hold| &hold.claims);
            let fence = claims.fold(Txn::new(), |txn, claim| txn.when_holds(&claim.name, claim.token));
            let OpResult::Txn(mut answer) = send(Op::txn(fence.then(op.clone()))).await? else {
                return Err(Failure::internal("a transaction returned an unexpected result"));
            };
            if answer.succeeded {
                return answer.results.pop().ok_or_else(|| Failure::internal("a fenced write has no result"));
            }
            // A release may have overtaken the write.
            let still_held = self.held(connection).await?;
            if still_held.len() == held.len() {
                return Err(refusal(revocation(&held)));
            }
            held = still_held;
        }
        send(op).await
    }

    /// Returns the locks that the cluster must check. Fails if one was lost.
    async fn held(&self, connection: &Connection) -> Result<Vec<&Hold>> {
        let mut held = Vec::new();
        for hold in &self.0 {
            let state = if hold.check().is_ok() { Ok(true) } else { hold.released_in_order().await.map(|()| false) };
            if !matches!(state, Ok(false)) && is_in_cluster(hold, connection).await? {
                state.map_err(refusal)?;
                held.push(&**hold);
            }
        }
        Ok(held)
    }
}

/// False only if the lock is known to belong to another cluster. The same endpoints always count as
/// the same cluster, because a restore changes the instance id.
async fn is_in_cluster(hold: &Hold, connection: &Connection) -> Result<bool> {
    if hold.connection.endpoints == connection.endpoints {
        return Ok(true);
    }
    let client = connection.client()?;
    if client.cluster_instance().is_none() {
        Box::pin(client.cluster().status(true)).await?;
    }
    let (Some(at_grant), Some(writers)) = (hold.instance, client.cluster_instance()) else { return Ok(true) };
    let present = hold.connection.client().ok().and_then(|holder| holder.cluster_instance());
    Ok(writers == at_grant || Some(writers) == present)
}

/// Describes a loss that the cluster has reported before the locks' own tasks have noticed it.
fn revocation(held: &[&Hold]) -> Failure {
    let subjects: Vec<_> = held.iter().map(|hold| hold.subject()).collect();
    Failure::new("LockLostError", "not_held", format!("{} was lost: {REVOKED}", subjects.join(" or ")))
}

fn refusal(loss: Failure) -> Failure {
    let message = format!("{}. Nothing was written; to write without the lock, use `unfenced`", loss.message);
    Failure { message, ..loss }
}

/// Whether `outer` also fences a block of `inner` that begins in its context. It doesn't after an
/// orderly release. Nor does it if its block is over and `inner` has the same locks, or a timer
/// that takes a lock again and again would never recover from one loss.
pub fn also_fences(outer: &Handle, inner: &Handle) -> bool {
    let (Ok(outer), Ok(inner)) = (outer.require::<Hold>(), inner.require::<Hold>()) else { return false };
    let is_taken_again = |old: &Claim| inner.claims.iter().any(|new| new.name == old.name && new.mode == old.mode);
    let is_replaced = outer.is_given_up()
        && outer.connection.endpoints == inner.connection.endpoints
        && outer.claims.iter().all(is_taken_again);
    !is_replaced && !outer.is_released_in_order()
}
