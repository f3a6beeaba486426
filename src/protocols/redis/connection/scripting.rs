//! `EVAL`, `EVALSHA` and `SCRIPT`.

use bytes::Bytes;
use ringfence_core::{Delete, Op, Put, PutEnd, Span, Txn, query::Stats};
use ringfence_service::{ServiceError, authorization::Need, proposer::WriteError};

use super::{Connection, Result};
use crate::{
    changes::Version,
    commands::arguments::{integer, option},
    job::Step,
    limits::SCRIPT_KEPT_MS,
    reply::{Error, OK, Reply, excerpt},
    sandbox::Script,
    scripts::{SCRIPTS, key_of_script},
};

const NO_SCRIPT: Error = Error::fixed("NOSCRIPT No matching script. Please use EVAL.");

impl Connection<'_> {
    pub(super) async fn eval(&mut self, words: Vec<Bytes>, by_hash: bool, writes: bool) -> Result {
        let step = match self.cached_script(&words, by_hash, writes) {
            Some(step) => step,
            None => call(self.sources(&words[..1]).await?.pop().flatten(), &words[1..], writes),
        };
        self.step(step).await
    }

    /// Returns the step for an `EVAL` or `EVALSHA`, unless the script is missing from the cache.
    pub(super) fn cached_script(&self, words: &[Bytes], by_hash: bool, writes: bool) -> Option<Step> {
        let source = if by_hash {
            self.shared.scripts.get(&excerpt(&words[0]).to_ascii_lowercase())?
        } else {
            self.shared.scripts.add(&words[0]);
            words[0].clone()
        };
        Some(call(Some(source), &words[1..], writes))
    }

    pub(super) async fn script(&mut self, arguments: &[Bytes]) -> Result {
        match (&option(&arguments[0])[..], &arguments[1..]) {
            (b"LOAD", [source]) => self.load(source).await,
            (b"EXISTS", hashes @ [_, ..]) => {
                Ok(Reply::Array(self.sources(hashes).await?.iter().map(|it| Reply::flag(it.is_some())).collect()))
            }
            (b"FLUSH", [] | [_]) => {
                let then = vec![Op::Delete(Delete::new(Span::Prefix(SCRIPTS.into())))];
                self.shared.executor.write(&self.service, &Txn { then, ..Txn::default() }).await?;
                self.shared.scripts.clear();
                Ok(OK)
            }
            (b"KILL", []) => Err(Error::fixed("NOTBUSY No scripts in execution right now.").into()),
            (known @ (b"LOAD" | b"EXISTS" | b"FLUSH" | b"KILL"), _) => {
                Err(Error::arity(&format!("script|{}", excerpt(known).to_lowercase())).into())
            }
            _ => Err(Error::subcommand("SCRIPT", &arguments[0]).into()),
        }
    }

    async fn sources(&mut self, hashes: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let hashes = || hashes.iter().map(|hash| excerpt(hash).to_ascii_lowercase());
        let scripts = &self.shared.scripts;
        let cached: Vec<_> = hashes().map(|hash| scripts.get(&hash)).collect();
        if cached.iter().all(Option::is_some) {
            return Ok(cached);
        }
        self.service.catch_up().await?;
        let (_, state) = self.shared.executor.replica.state();
        Ok(hashes().map(|hash| scripts.get(&hash).or_else(|| scripts.fetch(&hash, &state))).collect())
    }

    async fn load(&mut self, source: &Bytes) -> Result {
        let compiled = self.step(Step::Compile(source.clone())).await?;
        if compiled != OK {
            return Ok(compiled);
        }
        let hash = self.shared.scripts.add(source);
        let key = key_of_script(&hash);
        // At a rate limit, a quota or the state's bound, only this member caches the script. The
        // client may need the script at once, to renew or release its locks.
        if !self.is_stored(&key, source)
            && self.service.is_allowed(&Need::Write(Span::Key(key.clone())))
            && self.service.count_request().is_ok()
        {
            let put = Put { end: PutEnd::AfterMs(SCRIPT_KEPT_MS), ..Put::new(key, source.clone()) };
            match self
                .shared
                .executor
                .write(&self.service.uncounted(), &Txn { then: vec![Op::Put(put)], ..Txn::default() })
                .await
            {
                Ok(_) | Err(ServiceError::Full { .. } | ServiceError::Write(WriteError::StateFull { .. })) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Reply::bulk(hash))
    }

    /// Whether the cluster already stores this script for long enough. Some clients load their
    /// scripts on every connection, which shouldn't cost a write each time.
    fn is_stored(&self, key: &Bytes, source: &[u8]) -> bool {
        let (_, state) = self.shared.executor.replica.state();
        let now_ms = state.read(&Stats).map_or(0, |stats| stats.clock_ms);
        state.key_ref(key).is_some_and(|stored| stored.value == source)
            && Version::of(&state, key).end_ms > now_ms + SCRIPT_KEPT_MS / 2
    }
}

fn call(source: Option<Bytes>, words: &[Bytes], writes: bool) -> Step {
    let script = split(words).and_then(|(keys, arguments)| {
        Ok(Script { source: source.ok_or(NO_SCRIPT)?, keys: keys.to_vec(), arguments: arguments.to_vec(), writes })
    });
    script.map_or_else(|error| Step::Answered(Reply::Error(error)), Step::Script)
}

/// Splits the words after a script into its keys and its arguments.
fn split(words: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), Error> {
    let count =
        usize::try_from(integer(&words[0])?).map_err(|_| Error::fixed("ERR Number of keys can't be negative"))?;
    words[1..].split_at_checked(count).ok_or(Error::fixed("ERR Number of keys can't be greater than number of args"))
}
