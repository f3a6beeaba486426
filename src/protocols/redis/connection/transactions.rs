//! `WATCH`, `MULTI` and `EXEC`, and the deletion of whole databases.

use bytes::Bytes;
use ringfence_core::{Delete, Op, Span, Txn};

use super::{Connection, Result, queue::Transaction};
use crate::{
    commands::arguments::option,
    job::{Step, Work},
    limits::{DATABASES, ITEM_BYTES, KEYS_MAX},
    overlay::{Halt, key_of},
    reply::{Error, OK, Reply, SYNTAX},
};

impl Connection<'_> {
    pub(super) async fn watch(&mut self, names: Vec<Bytes>) -> Result {
        if self.transaction.is_open() {
            return Ok(Reply::Error(Error::fixed("ERR WATCH inside MULTI is not allowed")));
        }
        // Mark the transaction as failed until the `WATCH` succeeds. A pipelining client may have
        // sent its `EXEC` already, and that `EXEC` must not run without the watch.
        self.transaction.is_spoilt = true;
        let done = self.execute(Work::One(Step::Watch(names))).await?;
        let Transaction { watched, watched_bytes, is_spoilt, .. } = &mut self.transaction;
        if watched.len() + done.watched.keys().filter(|key| !watched.contains_key(*key)).count() > KEYS_MAX {
            return Err(Error::from(Halt::TooManyKeys).into());
        }
        for (key, version) in done.watched {
            watched.entry(key).or_insert(version);
        }
        *watched_bytes = watched.keys().map(|key| ITEM_BYTES + key.len()).sum();
        *is_spoilt = done.reply != OK;
        Ok(done.reply)
    }

    pub(super) async fn unwatch(&mut self) -> Result {
        if self.transaction.is_open() {
            return self.step(Step::Answered(OK)).await;
        }
        self.transaction = Transaction::default();
        Ok(OK)
    }

    pub(super) async fn exec(&mut self) -> Result {
        let Transaction { watched, steps, is_spoilt, .. } = self.transaction.take("EXEC")?;
        if is_spoilt {
            return Err(Error::fixed("EXECABORT Transaction discarded because of previous errors.").into());
        }
        Ok(self.execute(Work::Transaction(steps.unwrap_or_default(), watched)).await?.reply)
    }

    pub(super) async fn flush_keys(&mut self, arguments: &[Bytes], all: bool) -> Result {
        if arguments.len() > 1 || arguments.iter().any(|mode| !matches!(&option(mode)[..], b"SYNC" | b"ASYNC")) {
            return Err(SYNTAX.into());
        }
        if !self.shared.settings.flush {
            let why = "ERR FLUSHDB and FLUSHALL would release every lock. Set redis_flush = true to allow them";
            return Err(Error::fixed(why).into());
        }
        let databases = (0..DATABASES).filter(|database| all || *database == self.database);
        let then = databases.map(|database| Op::Delete(Delete::new(Span::Prefix(key_of(database, b""))))).collect();
        self.written = self.shared.executor.write(&self.service, &Txn { then, ..Txn::default() }).await?.revision;
        Ok(OK)
    }
}
