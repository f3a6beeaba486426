//! Reads and writes keys. A call goes directly through a client, through a session, or through a
//! lock, which fences the writes. The locks of the [`Enclosing`] blocks fence the other writes.

use std::{sync::Arc, time::Duration};

use ringfence_client::{GetOptions, KeyValue, Kv, Op, OpResult, RangeResult, Session, Txn, TxnResult};

use crate::{
    arguments::Arguments,
    connection::Connection,
    enclosing::Enclosing,
    failure::{Failure, Result},
    hold::Hold,
    sweep,
    transaction::{self, Draft, Step},
    value::Value,
};

/// The deadline of calls under a lock or session. It is practically infinite, so they retry during
/// an outage until the lease ends.
const HELD_DEADLINE: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// How often the deletion of a prefix is retried at most, if new claims keep appearing under the
/// prefix.
const SWEEPS_MAX: u32 = 50;
/// Maximum deletions per transaction. The cluster accepts 128 operations, and the fence counts as
/// one.
const DELETIONS_MAX: usize = 100;

struct Keys {
    connection: Arc<Connection>,
    enclosing: Enclosing,
    kv: Kv,
    hold: Option<Arc<Hold>>,
    session: Option<Session>,
}

impl Keys {
    fn new(arguments: &mut Arguments) -> Result<Self> {
        let (connection, hold) = Hold::or_connection(&arguments.target()?)?;
        let session = hold.as_ref().map(|hold| hold.session()).transpose()?;
        let kv = match &session {
            Some(session) => session.kv().with_deadline(HELD_DEADLINE),
            None => connection.client()?.kv(),
        };
        Ok(Self { connection, enclosing: Enclosing::take(arguments), kv, hold, session })
    }

    /// Reads all pages of a prefix at one revision.
    async fn list(&self, prefix: &[u8], adjust: fn(GetOptions) -> GetOptions) -> Result<Vec<KeyValue>> {
        let first = self.read(adjust(GetOptions::prefix(prefix))).await?;
        let RangeResult { revision, kvs: mut entries, mut more, .. } = first;
        while let Some(last) = entries.last().filter(|_| more) {
            let rest = match sweep::prefix_end(prefix) {
                Some(end) => GetOptions::range(sweep::after(&last.key), end),
                None => GetOptions::from_key(sweep::after(&last.key)),
            };
            let page = self.read(adjust(rest.at_revision(revision))).await?;
            more = page.more;
            entries.extend(page.kvs);
        }
        Ok(entries)
    }

    /// Returns the operations for each step. If `sweeps` is true, the deletion of a prefix is split
    /// into range deletions that skip the claims.
    async fn expand(&self, steps: &[Step], sweeps: bool) -> Result<Vec<Vec<Op>>> {
        let mut all = Vec::new();
        for step in steps {
            all.push(match step.prefix.as_ref().filter(|_| sweeps) {
                Some(prefix) => sweep::around_claims(prefix, &self.list(prefix, GetOptions::keys_only).await?),
                None => vec![step.op.clone()],
            });
        }
        Ok(all)
    }

    async fn transact(&self, txn: Txn) -> Result<TxnResult> {
        match self.write(Op::txn(txn)).await? {
            OpResult::Txn(result) => Ok(result),
            _ => Err(Failure::internal("a transaction returned an unexpected result")),
        }
    }

    /// Deletes all keys of a prefix except claims. With many claims this takes several
    /// transactions.
    async fn sweep(&self, step: &Step) -> Result<Value> {
        let (mut results, mut sweeps) = (Vec::new(), 0);
        loop {
            let deletions = self.expand(std::slice::from_ref(step), true).await?.concat();
            let is_last = deletions.len() <= DELETIONS_MAX;
            match self.transact(deletions.into_iter().take(DELETIONS_MAX).fold(Txn::new(), Txn::then)).await {
                Err(failure) if hits_claim(&failure) && sweeps < SWEEPS_MAX => sweeps += 1,
                result => {
                    results.extend(result?.results);
                    if is_last {
                        return Ok(transaction::describe_step(step, results.into_iter()));
                    }
                }
            }
        }
    }

    /// Reads keys. Under a lock or session, the lease is checked after the response arrives. If the
    /// lease is still valid then, it was also valid during the read.
    async fn read(&self, options: GetOptions) -> Result<RangeResult> {
        let Some(hold) = &self.hold else { return Ok(self.kv.get_with(options).await?) };
        let range = Box::pin(hold.guard(self.kv.get_with(options))).await?;
        hold.check().map(|()| range)
    }

    /// Runs one write. Under a lock, the write is wrapped in a transaction that checks the fencing
    /// token.
    async fn write(&self, op: Op) -> Result<OpResult> {
        if let Some(hold) = &self.hold
            && let (_, Some(lock)) = hold.handles()?
        {
            return hold.guard(lock.kv().apply(op)).await;
        }
        self.enclosing.apply(&self.connection, op, |op| self.send(op)).await
    }

    async fn send(&self, op: Op) -> Result<OpResult> {
        match &self.hold {
            Some(session) => session.guard(self.unfenced(op)).await,
            None => Ok(self.unfenced(op).await?),
        }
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

pub async fn list(mut arguments: Arguments) -> Result<Value> {
    let keys = Keys::new(&mut arguments)?;
    let (prefix, claims) = (arguments.bytes("prefix")?, arguments.optional("claims", Arguments::flag)?);
    arguments.finish()?;
    let mut entries = keys.list(&prefix, std::convert::identity).await?;
    entries.retain(|entry| !entry.claim || claims != Some(false));
    Ok(entries.into())
}

/// Does one put or deletion.
pub async fn write(mut arguments: Arguments) -> Result<Value> {
    let keys = Keys::new(&mut arguments)?;
    let step = transaction::operation(arguments, keys.session.as_ref())?;
    match keys.write(step.op.clone()).await {
        Err(failure) if hits_claim(&failure) && step.prefix.is_some() => Box::pin(keys.sweep(&step)).await,
        result => Ok(transaction::describe_step(&step, std::iter::once(result?))),
    }
}

pub async fn txn(mut arguments: Arguments) -> Result<Value> {
    let mut keys = Keys::new(&mut arguments)?;
    let Draft { when, then, otherwise } = transaction::read(arguments, keys.session.as_ref())?;
    if then.iter().chain(&otherwise).all(|step| matches!(step.op, Op::Range(_))) {
        keys.enclosing.clear();
    }
    let has_prefix = then.iter().chain(&otherwise).any(|step| step.prefix.is_some());
    let mut sweeps = 0;
    loop {
        let (yes, no) = (keys.expand(&then, sweeps > 0).await?, keys.expand(&otherwise, sweeps > 0).await?);
        let txn = yes.concat().into_iter().fold(when.clone(), Txn::then);
        let answer = match keys.transact(no.concat().into_iter().fold(txn, Txn::otherwise)).await {
            Err(failure) if hits_claim(&failure) && has_prefix && sweeps < SWEEPS_MAX => {
                sweeps += 1;
                continue;
            }
            answer => answer?,
        };
        let (steps, ops) = if answer.succeeded { (&then, yes) } else { (&otherwise, no) };
        let mut results = answer.results.into_iter();
        let describe =
            |(step, ops): (&Step, Vec<Op>)| transaction::describe_step(step, results.by_ref().take(ops.len()));
        return Ok(Value::map([
            ("succeeded", Value::Bool(answer.succeeded)),
            ("revision", answer.revision.into()),
            ("results", Value::List(steps.iter().zip(ops).map(describe).collect())),
        ]));
    }
}

fn hits_claim(failure: &Failure) -> bool {
    failure.code == "KEY_IS_CLAIM"
}
