//! Finds the prefix whose keys take the most memory, so that a full state can name its cause.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use ringfence_core::{Span, State};
use ringfence_replica::{Replica, blocking, spawn};
use tokio::time::{Instant, timeout};

/// A caller waits this long for a search, and then takes the previous result.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The pause after a search is this many times as long as the search took, so searches use at most
/// 1 % of a CPU.
const SEARCH_SHARE: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Each level of folders costs one more pass over the keys.
const DEPTH_MAX: usize = 3;
/// About the memory of a key beside its name and value.
const KEY_BYTES: u64 = 150;
/// About the memory of a session. A record of `once` that expires has one of its own.
const SESSION_BYTES: u64 = 1300;

/// The keys that begin alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    pub prefix: Vec<u8>,
    pub keys: u64,
    bytes: u64,
}

/// The cached result of the search. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LargestPrefix(Arc<Mutex<Cache>>);

#[derive(Default)]
struct Cache {
    found: Option<Group>,
    search: Option<Shared<BoxFuture<'static, ()>>>,
    fresh_until: Option<Instant>,
}

impl LargestPrefix {
    /// Returns a recent result, or `None` if the first search takes long.
    pub(crate) async fn get(&self, replica: &Replica) -> Option<Group> {
        if let Some(search) = self.search(replica) {
            let _ = timeout(WAIT_MAX, search).await;
        }
        self.0.lock().found.clone()
    }

    /// Returns the search that is under way, and starts one if the result is old.
    fn search(&self, replica: &Replica) -> Option<Shared<BoxFuture<'static, ()>>> {
        let mut cache = self.0.lock();
        if cache.search.is_none() && cache.fresh_until.is_none_or(|until| until <= Instant::now()) {
            let (_, state) = replica.state();
            let shared = self.0.clone();
            let task = spawn(async move {
                let began = Instant::now();
                let found = blocking(move || largest(&state)).await.ok().filter(|group| group.keys > 0);
                let fresh_until = Some(Instant::now() + PAUSE_MIN.max(began.elapsed() * SEARCH_SHARE));
                *shared.lock() = Cache { found, search: None, fresh_until };
            });
            cache.search = Some(task.map(drop).boxed().shared());
        }
        cache.search.clone()
    }
}

/// Takes the largest top folder, and descends for as long as one subfolder has most of its memory.
fn largest(state: &State) -> Group {
    let mut found = largest_below(state, b"");
    for _ in 1..DEPTH_MAX {
        let below = largest_below(state, &found.prefix);
        if !below.prefix.ends_with(b"/") || below.bytes <= found.bytes / 2 {
            break;
        }
        found = below;
    }
    found
}

fn largest_below(state: &State, parent: &[u8]) -> Group {
    let mut largest = Group::default();
    let mut present = Group::default();
    let mut last_session = None;
    for key in state.keys_in(&Span::Prefix(parent.to_vec().into())) {
        let prefix = &key.key[..parent.len() + group_length(&key.key[parent.len()..])];
        if prefix != present.prefix {
            present = Group { prefix: prefix.to_vec(), ..Group::default() };
        }
        let has_own_session = key.session.is_some() && key.session != last_session;
        last_session = key.session;
        present.keys += 1;
        present.bytes += KEY_BYTES + (key.key.len() + key.value.len()) as u64;
        present.bytes += if has_own_session { SESSION_BYTES } else { 0 };
        if present.bytes > largest.bytes {
            largest.clone_from(&present);
        }
    }
    largest
}

/// The length of a name's first folder. Without one, as in `session:4711`, that of the text before
/// its number.
fn group_length(name: &[u8]) -> usize {
    let folder = name.iter().position(|byte| *byte == b'/').map(|slash| slash + 1);
    let text = || name.iter().position(u8::is_ascii_digit).filter(|length| *length > 0);
    folder.or_else(text).unwrap_or(name.len())
}
