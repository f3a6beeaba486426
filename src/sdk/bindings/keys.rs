//! Reads and writes keys: plainly, through a session, or fenced by a lock.

use std::sync::Arc;

use ringfence_client::{GetOptions, KeyValue, Kv, Op, OpResult, RangeResult, Session, Txn};

use crate::{
    arguments::Arguments,
    failure::{Failure, Result},
    hold::{Hold, REVOKED},
    transaction,
    value::Value,
};

struct Keys {
    kv: Kv,
    hold: Option<Arc<Hold>>,
}

impl Keys {
    fn new(arguments: &mut Arguments) -> Result<Self> {
        Ok(match Hold::or_connection(&arguments.target()?)? {
            (_, Some(hold)) => Self { kv: hold.session.kv(), hold: Some(hold) },
            (connection, None) => Self { kv: connection.client()?.kv(), hold: None },
        })
    }

    fn session(&self) -> Option<&Session> {
        self.hold.as_ref().map(|hold| &hold.session)
    }

    /// A valid lease after the answer shows that the read happened while the lease lasted.
    async fn read(&self, options: GetOptions) -> Result<RangeResult> {
        let Some(hold) = &self.hold else { return Ok(self.kv.get_with(options).await?) };
        let range = Box::pin(hold.guard(self.kv.get_with(options))).await?;
        hold.check().map(|()| range)
    }

    /// Under a lock, the cluster compares the token in the same revision as it writes.
    async fn write(&self, op: Op) -> Result<OpResult> {
        let Some(hold) = &self.hold else { return Ok(self.unfenced(op).await?) };
        let Some(claim) = &hold.claim else { return hold.guard(self.unfenced(op)).await };
        let mut answer = hold.guard(self.kv.txn(Txn::new().when_holds(&claim.name, claim.token).then(op))).await?;
        if !answer.succeeded {
            return Err(hold.lose(REVOKED));
        }
        answer.results.pop().ok_or_else(|| Failure::internal("a transaction returned no result"))
    }

    async fn unfenced(&self, op: Op) -> ringfence_client::Result<OpResult> {
        match op {
            Op::Put { key, value, options } => self.kv.put_with(key, value, options).await.map(OpResult::Put),
            Op::Delete(options) => self.kv.delete_with(options).await.map(OpResult::Delete),
            Op::Txn(txn) => self.kv.txn(txn).await.map(OpResult::Txn),
            other => self.kv.txn(Txn::new().then(other)).await.map(OpResult::Txn),
        }
    }
}

pub async fn get(mut arguments: Arguments) -> Result<Option<KeyValue>> {
    let keys = Keys::new(&mut arguments)?;
    Ok(keys.read(GetOptions::key(arguments.nonempty("key")?)).await?.kvs.pop())
}

/// Reads all pages of a prefix at one revision.
pub async fn list(mut arguments: Arguments) -> Result<Value> {
    let keys = Keys::new(&mut arguments)?;
    let prefix = arguments.bytes("prefix")?;
    let RangeResult { revision, kvs: mut entries, mut more, .. } = keys.read(GetOptions::prefix(&prefix)).await?;
    while let Some(last) = entries.last().filter(|_| more) {
        let start = [&last.key[..], &[0]].concat();
        let rest = match prefix.iter().rposition(|byte| *byte != u8::MAX) {
            Some(at) => GetOptions::range(start, [&prefix[..at], &[prefix[at] + 1]].concat()),
            None => GetOptions::from_key(start),
        };
        let page = keys.read(rest.at_revision(revision)).await?;
        more = page.more;
        entries.extend(page.kvs);
    }
    Ok(entries.into())
}

/// Does one put or deletion.
pub async fn write(mut arguments: Arguments) -> Result<Value> {
    let keys = Keys::new(&mut arguments)?;
    let op = transaction::operation(arguments, keys.session())?;
    keys.write(op).await.map(transaction::describe)
}

pub async fn txn(mut arguments: Arguments) -> Result<Value> {
    let keys = Keys::new(&mut arguments)?;
    let txn = transaction::read(arguments, keys.session())?;
    keys.write(Op::txn(txn)).await.map(transaction::describe)
}
