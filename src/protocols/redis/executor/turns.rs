//! Makes a member's jobs write a key one *group* after another.
//!
//! A job joins the last group that waits for one of its keys, if that group is its user's. So the
//! clients of a busy lock share a transaction, instead of failing each other's.
//!
//! Invariant: a group waits only for older groups, so groups can't deadlock.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::{FutureExt as _, channel::oneshot, future::Shared};
use parking_lot::Mutex;

/// Maximum number of a group's entries, so that other users get their turn soon.
const ENTRIES_MAX: usize = 256;

pub struct Turns<T>(Mutex<Queues<T>>);

struct Queues<T> {
    groups: BTreeMap<u64, Group<T>>,
    /// The newest group of each key.
    last: BTreeMap<Bytes, u64>,
    created: u64,
}

struct Group<T> {
    user: String,
    /// Empty once the group has begun.
    entries: Vec<T>,
    keys: Vec<Bytes>,
    /// The groups that must end first.
    after: BTreeSet<u64>,
    ended: Shared<oneshot::Receiver<()>>,
}

/// A group's place in the queues of its keys. Dropping the turn releases the keys.
pub struct Turn<T> {
    turns: Arc<Turns<T>>,
    id: u64,
    _ends: oneshot::Sender<()>,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self(Mutex::new(Queues { groups: BTreeMap::new(), last: BTreeMap::new(), created: 0 }))
    }
}

impl<T> Turns<T> {
    /// Queues an entry. If that creates a group, the caller gets its turn and must run the group.
    pub fn join(self: &Arc<Self>, user: &str, keys: &[Bytes], entry: T) -> Option<Turn<T>> {
        let Queues { groups, last, created } = &mut *self.0.lock();
        let before: BTreeSet<u64> = keys.iter().filter_map(|key| last.get(key).copied()).collect();
        let is_open = |group: &Group<T>| group.user == user && (1..ENTRIES_MAX).contains(&group.entries.len());
        let id = before.last().copied().filter(|id| groups.get(id).is_some_and(is_open)).unwrap_or(*created);
        let mut turn = None;
        let group = groups.entry(id).or_insert_with(|| {
            let ((ends, ended), (entries, keys, after)) = (oneshot::channel(), Default::default());
            *created += 1;
            turn = Some(Turn { turns: self.clone(), id, _ends: ends });
            Group { user: user.to_owned(), entries, keys, after, ended: ended.shared() }
        });
        group.entries.push(entry);
        group.after.extend(before.range(..id));
        group.keys.extend(keys.iter().filter(|key| last.insert(Bytes::clone(key), id) != Some(id)).cloned());
        turn
    }
}

impl<T> Turn<T> {
    /// Waits for the earlier groups, and returns the keys. Entries may still join afterwards.
    pub async fn wait(&self) -> Vec<Bytes> {
        self.when_first(|group| group.keys.clone()).await
    }

    /// Waits for the earlier groups, and closes this one. Returns its keys and entries.
    pub async fn begin(&self) -> (Vec<Bytes>, Vec<T>) {
        self.when_first(|group| (group.keys.clone(), std::mem::take(&mut group.entries))).await
    }

    async fn when_first<R: Default>(&self, then: impl FnOnce(&mut Group<T>) -> R) -> R {
        loop {
            let ended = {
                let mut queues = self.turns.0.lock();
                let Some(group) = queues.groups.get_mut(&self.id) else { return R::default() };
                let Some(earlier) = group.after.pop_last() else { return then(group) };
                queues.groups.get(&earlier).map(|earlier| earlier.ended.clone())
            };
            if let Some(ended) = ended {
                let _ = ended.await;
            }
        }
    }
}

impl<T> Drop for Turn<T> {
    fn drop(&mut self) {
        let Queues { groups, last, .. } = &mut *self.turns.0.lock();
        for key in groups.remove(&self.id).into_iter().flat_map(|group| group.keys) {
            if last.get(&key) == Some(&self.id) {
                last.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_of_one_user_share_a_turn_that_waits_for_all_their_keys() {
        let turns = Arc::new(Turns::default());
        let join = |user, keys: &'static str, entry| {
            turns.join(user, &keys.split(' ').map(Bytes::from).collect::<Vec<_>>(), entry)
        };
        let entries = |turn: &Turn<u8>| turn.begin().now_or_never().unwrap().1;
        let (on_a, on_b) = (join("app", "a", 1).unwrap(), join("app", "b", 2).unwrap());
        assert_eq!([entries(&on_a), entries(&on_b)], [[1], [2]]);
        let shared = join("app", "a", 3).unwrap();
        assert!(join("app", "a b", 4).is_none());
        let foreign = join("other", "b", 5).unwrap();
        let mut begun = shared.begin().boxed();
        drop(on_a);
        assert!((&mut begun).now_or_never().is_none());
        drop(on_b);
        assert_eq!(begun.now_or_never().unwrap().1, [3, 4]);
        drop(shared);
        assert_eq!(entries(&foreign), [5]);
        drop(foreign);
        assert!(turns.0.lock().last.is_empty());
    }
}
