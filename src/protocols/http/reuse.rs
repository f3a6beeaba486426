//! Reuses the results of searches, so that a page which repeats one takes 2 % of a CPU at most.

use std::time::Duration;

use parking_lot::Mutex;
use ringfence_service::caller_view::Permissions;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// A result is reused for this multiple of the CPU time that its search took.
const REUSE_FACTOR: u32 = 50;
/// Maximum number of results of one kind. Beyond it, the one that would expire first is dropped.
const RESULTS_MAX: usize = 64;
/// A list of up to this many locks or sessions is searched anew for each request, so that it shows
/// every change. That takes about 2 % of the two seconds after which the page asks again.
const FRESH_ITEMS_MAX: u64 = 20_000;

/// The recent results of one kind of search. Callers with the same rights share them.
pub struct Reused<Q, R>(Mutex<Vec<Kept<Q, R>>>);

struct Kept<Q, R> {
    rights: Permissions,
    question: Q,
    result: R,
    until: Instant,
}

impl<Q, R> Default for Reused<Q, R> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Q: Clone + PartialEq, R: Clone> Reused<Q, R> {
    /// Returns a recent result, if there is one.
    pub fn get(&self, rights: &Permissions, question: &Q) -> Option<R> {
        let mut kept = self.0.lock();
        kept.retain(|kept| Instant::now() < kept.until);
        kept.iter().find(|kept| kept.rights == *rights && kept.question == *question).map(|kept| kept.result.clone())
    }

    /// Runs a search on this thread, and keeps its result.
    pub fn search(&self, rights: &Permissions, question: &Q, search: impl FnOnce() -> R) -> R {
        let began = cpu_time();
        let result = search();
        self.keep(rights, question, result.clone(), cpu_time().saturating_sub(began));
        result
    }

    /// Searches a list of this many items, unless the list is long and has a recent result.
    pub fn list(&self, items: u64, rights: &Permissions, question: &Q, search: impl FnOnce() -> R) -> R {
        if items <= FRESH_ITEMS_MAX {
            return search();
        }
        self.get(rights, question).unwrap_or_else(|| self.search(rights, question, search))
    }

    fn keep(&self, rights: &Permissions, question: &Q, result: R, took: Duration) {
        let until = Instant::now() + took * REUSE_FACTOR;
        let mut kept = self.0.lock();
        kept.sort_by_key(|kept| std::cmp::Reverse(kept.until));
        kept.truncate(RESULTS_MAX - 1);
        kept.push(Kept { rights: rights.clone(), question: question.clone(), result, until });
    }
}

/// The CPU time of this thread. Unlike the clock's time, it doesn't grow while the machine is busy
/// or the process is paused, so neither makes a result stay for longer.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_result_lasts_fifty_times_as_long_as_its_search_took() {
        let (reused, rights) = (Reused::default(), Permissions::default());
        reused.keep(&rights, &"locks", 7, Duration::from_secs(4));
        advance(Duration::from_secs(199)).await;
        assert_eq!(reused.get(&rights, &"locks"), Some(7));
        advance(Duration::from_secs(1)).await;
        assert_eq!(reused.get(&rights, &"locks"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_same_search_of_a_long_list_with_the_same_rights_is_reused() {
        let (reused, rights) = (Reused::default(), Permissions::default());
        let mut others = rights.clone();
        others.admin = true;
        reused.keep(&rights, &"locks", "old", Duration::from_secs(1));
        let long = FRESH_ITEMS_MAX + 1;
        assert_eq!(reused.list(long, &rights, &"locks", || "new"), "old");
        assert_eq!(reused.list(FRESH_ITEMS_MAX, &rights, &"locks", || "new"), "new");
        assert_eq!(reused.list(long, &rights, &"elections", || "new"), "new");
        assert_eq!(reused.list(long, &others, &"locks", || "new"), "new");
    }
}
