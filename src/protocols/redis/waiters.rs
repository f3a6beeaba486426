//! Lines up the clients that wait in `BLPOP` or `BRPOP`, so that a push doesn't wake them all.
//!
//! A member's waiters share a *line* if they have the same user and the same keys. Only the first
//! of a line watches the keys. It wakes one more waiter for each element beyond its own.
//!
//! Invariant: a waiter that becomes the first opens its watches, and then looks at the lists. So no
//! element stays unnoticed when its predecessor leaves. The line only decides when a waiter tries;
//! each attempt is an ordinary job, with its own checks.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream, SelectAll},
};
use parking_lot::Mutex;
use ringfence_core::Span;
use ringfence_replica::Replica;
use ringfence_service::{Service, ServiceError, streams::WatchStream, watch::Step};
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::{subscribers::watch_puts, value::Value};

/// A user and the keys. Users have separate lines, so that one user's rate holds up no other.
type LineId = (String, Vec<Bytes>);

/// The lines that have waiters.
#[derive(Default)]
pub struct Lines(Mutex<BTreeMap<LineId, Line>>);

#[derive(Default)]
struct Line {
    waiters: usize,
    /// The first waiter holds this lock, which the others get in the order of their arrival.
    front: Arc<tokio::sync::Mutex<()>>,
    surplus: Arc<Notify>,
}

enum Place {
    Behind(BoxFuture<'static, OwnedMutexGuard<()>>),
    First { _front: OwnedMutexGuard<()> },
}

/// A client's place in its line. Dropping it lets the next client move up.
pub struct Waiter<'a> {
    lines: &'a Lines,
    id: LineId,
    place: Place,
    surplus: Arc<Notify>,
    puts: SelectAll<BoxStream<'static, Step>>,
}

impl Lines {
    pub fn join(&self, user: &str, keys: Vec<Bytes>) -> Waiter<'_> {
        let id = (user.to_owned(), keys);
        let mut lines = self.0.lock();
        let line = lines.entry(id.clone()).or_default();
        line.waiters += 1;
        let place = Place::Behind(line.front.clone().lock_owned().boxed());
        Waiter { lines: self, id, place, surplus: line.surplus.clone(), puts: SelectAll::new() }
    }
}

impl Waiter<'_> {
    /// Waits until another attempt may succeed. Not cancel safe.
    pub async fn next_chance(&mut self, service: &Service, replica: &Replica) -> Result<(), ServiceError> {
        if let Place::Behind(turn) = &mut self.place {
            self.place = tokio::select! {
                biased;
                front = turn => Place::First { _front: front },
                () = self.surplus.notified() => return Ok(()),
            };
        }
        loop {
            if self.puts.is_empty() {
                self.watch(service).await?;
            } else if !matches!(self.puts.next().await, Some(Step::Events(_))) {
                // The next attempt reports the cause, such as a lost permission.
                self.puts.clear();
                return Ok(());
            }
            let elements = self.elements(replica);
            if elements > 0 {
                self.wake_others(elements - 1);
                return Ok(());
            }
        }
    }

    async fn watch(&mut self, service: &Service) -> Result<(), ServiceError> {
        for key in &self.id.1 {
            let watch = watch_puts(service, Span::Key(key.clone())).await?;
            let next = |mut watch: WatchStream| async move { Some((watch.next(None).await, watch)) };
            self.puts.push(stream::unfold(watch, next).boxed());
        }
        Ok(())
    }

    /// Counts the lists' elements in the local state.
    fn elements(&self, replica: &Replica) -> usize {
        let state = replica.state().1;
        let values = self.id.1.iter().filter_map(|key| state.key_ref(key));
        let count = |value| if let Value::List(list) = value { list.len() } else { 0 };
        values.map(|found| count(Value::decode(Bytes::copy_from_slice(found.value)))).sum()
    }

    /// Lets several waiters pop at once, so that they can share a transaction.
    fn wake_others(&self, most: usize) {
        let others = self.lines.0.lock().get(&self.id).map_or(0, |line| line.waiters - 1);
        for _ in 0..most.min(others) {
            self.surplus.notify_one();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        // End the watches before the next waiter opens its own, which count in the same quota.
        self.puts.clear();
        let mut lines = self.lines.0.lock();
        if let Some(line) = lines.get_mut(&self.id) {
            line.waiters -= 1;
            if line.waiters == 0 {
                lines.remove(&self.id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_for_one_user_and_ends_with_its_last_waiter() {
        let lines = Lines::default();
        let [first, second, foreign] = ["app", "app", "other"].map(|user| lines.join(user, vec!["jobs".into()]));
        assert_eq!(lines.0.lock().len(), 2);
        drop((first, foreign));
        assert_eq!(lines.0.lock().len(), 1);
        drop(second);
        assert!(lines.0.lock().is_empty());
    }
}
