//! Shows how far consumers lag, and moves or removes their positions.

use std::collections::BTreeMap;

use ringfence_client::{Compare, Error as ClientError, GetOptions, KeyValue, Op, Txn};

use super::{
    records::{Checkpoint, Position, decode},
    store::Streams,
};
use crate::error::{Error, Result};

/// How far a consumer is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lag {
    /// The consumer's only stream, or `None` if it handles all.
    pub stream: Option<String>,
    /// The number of events that the consumer has yet to handle.
    pub events: u64,
    /// The leader's wall clock at the append of the oldest such event, in milliseconds since 1970.
    pub oldest_wall_ms: Option<u64>,
    /// The position of the last stored event that the consumer has passed.
    pub after: Option<Position>,
    /// How many attempts the consumer has recorded for its next event. More than one means that the
    /// event fails, and blocks the later ones. Attempts during an outage don't count.
    pub attempts: u32,
}

impl Streams {
    /// Returns the lag of each consumer. Reads the keys of all events.
    pub async fn lag(&self) -> Result<BTreeMap<String, Lag>> {
        let (keys, mut all) = (self.keys(), Vec::new());
        for (name, Checkpoint { position, attempts }) in self.checkpoints().await? {
            let scope = self.client.kv().get(keys.scope(&name)).await?.filter(|kv| !kv.value.is_empty());
            let stream = scope.map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
            all.push((name, position, Lag { stream, attempts, ..Lag::default() }));
        }
        // The scan goes by key, and so do the indexes within a revision.
        let mut indexes = BTreeMap::new();
        let count = |kv: &KeyValue| {
            let index = *indexes.entry(kv.create_revision).and_modify(|index| *index += 1).or_insert(0);
            let (at, stream) =
                (Position { revision: kv.create_revision, index }, keys.parse(&kv.key).ok().map(|it| it.0));
            for (_, position, lag) in &mut all {
                if at < *position {
                    lag.after = lag.after.max(Some(at));
                } else if lag.stream.is_none() || lag.stream.as_deref() == stream {
                    lag.events += 1;
                    lag.oldest_wall_ms = Some(lag.oldest_wall_ms.unwrap_or(u64::MAX).min(kv.modified_wall_ms));
                }
            }
            Ok(())
        };
        self.scan(&keys.events(), GetOptions::keys_only, count).await?;
        Ok(all.into_iter().map(|(name, _, lag)| (name, lag)).collect())
    }

    /// Returns the position after all stored events.
    pub async fn end(&self) -> Result<Position> {
        crate::names::check_name(&self.keys().name)?;
        let read = self.client.kv().get_with(GetOptions::key(self.keys().events())).await?;
        Ok(Position { revision: read.revision + 1, index: 0 })
    }

    /// Makes a consumer continue at this position, and creates the consumer if it is unknown.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the consumer is running; [`Error::Invalid`] for a position beyond the
    /// [end](Streams::end), which would skip future events.
    pub async fn reset_consumer(&self, consumer: &str, mut to: Position) -> Result<()> {
        self.check("consumer", consumer)?;
        if to > self.end().await? {
            return Err(Error::invalid(format!("the cluster hasn't reached revision {} yet", to.revision)));
        }
        if to.index > 0 {
            // Retention keeps all events of a position's revision, so leave one that is finished.
            let together = GetOptions::prefix(self.keys().events()).created_in(to.revision..=to.revision).keys_only();
            if self.client.kv().get_with(together).await?.kvs.len() <= to.index {
                to = Position { revision: to.revision + 1, index: 0 };
            }
        }
        let key = self.keys().checkpoint(consumer);
        self.while_stopped(consumer, |stored| {
            let txn = Txn::new().then(Op::put(&key, Checkpoint::at(to).encode()));
            let is_forward = stored.is_some_and(|kv| decode::<Checkpoint>(&kv).is_ok_and(|from| from.position <= to));
            Ok(if is_forward { txn } else { txn.then(Op::put(self.keys().rewound(), "")) })
        })
        .await
    }

    /// Deletes a consumer's position, so that the consumer no longer keeps retention from deleting
    /// events. If the consumer is started again, it handles every stored event again. Its parked
    /// events stay listed.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the consumer is running, [`Error::NotFound`] if it has no position.
    pub async fn remove_consumer(&self, consumer: &str) -> Result<()> {
        self.check("consumer", consumer)?;
        self.while_stopped(consumer, |stored| {
            let stored =
                stored.ok_or_else(|| Error::NotFound { message: format!("there is no consumer {consumer:?}") })?;
            Ok(Txn::new().then(Op::delete(stored.key)).then(Op::delete(self.keys().scope(consumer))))
        })
        .await
    }

    /// Takes the consumer's lock, and commits what `change` makes of its stored position.
    async fn while_stopped(&self, consumer: &str, change: impl FnOnce(Option<KeyValue>) -> Result<Txn>) -> Result<()> {
        let lock = self.keys().lock(consumer);
        let guard = self.client.lock(&lock).try_acquire().await.map_err(|error| match error {
            ClientError::LockHeld { message } => {
                Error::Conflict { message: format!("the consumer {consumer:?} runs; stop it first: {message}") }
            }
            error => error.into(),
        })?;
        let changed = async {
            let txn = change(self.client.kv().get(self.keys().checkpoint(consumer)).await?)?;
            match guard.session().kv().txn(txn.when(Compare::holds(&lock, guard.token()))).await?.succeeded {
                true => Ok(()),
                false => Err(Error::Conflict { message: format!("the lock of the consumer {consumer:?} was lost") }),
            }
        }
        .await;
        guard.release().await?;
        changed
    }
}
