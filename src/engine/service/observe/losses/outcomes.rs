//! Keeps the holds whose work succeeded, or those whose work failed, in bounded memory.
//!
//! When the memory is full, the job with the most holds loses its oldest. So a job that runs every
//! second doesn't push out last night's report.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use ringfence_proto::v1::RecordedHold;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::record::{self, Key};

/// The memory of a hold's entries in the indexes, if its job has no other hold.
const INDEX_BYTES: usize = 160;

/// Identifies the job of which a lock's name is one run.
pub type Job = u64;

/// Hashes a name without its words that contain a digit, such as dates and ids.
pub fn job_of(name: &[u8]) -> Job {
    let words = name.split(|byte| byte.is_ascii_punctuation() || byte.is_ascii_whitespace());
    let lasting = words.filter(|word| !word.iter().any(u8::is_ascii_digit));
    lasting.fold(0, |hash, word| xxh3_64_with_seed(word, hash))
}

#[derive(Default)]
pub struct Outcomes {
    pub holds: BTreeMap<Key, Box<RecordedHold>>,
    /// Each job's holds, oldest first.
    by_job: BTreeSet<(Job, Key)>,
    counts: BTreeMap<Job, usize>,
    /// Each job's count and oldest hold. The last entry names the next hold to drop.
    by_count: BTreeSet<(usize, Reverse<Key>)>,
    bytes: usize,
}

impl Outcomes {
    /// Returns whether the hold is new.
    pub fn add(&mut self, hold: &RecordedHold) -> bool {
        let key = record::key(hold);
        if self.holds.contains_key(&key) {
            return false;
        }
        self.bytes += record::weight(hold) + INDEX_BYTES;
        self.holds.insert(key.clone(), Box::new(hold.clone()));
        self.index(key, true);
        true
    }

    /// Drops holds until the rest fit, and returns the latest time at which one of them ended.
    pub fn trim(&mut self, bytes_max: usize) -> Option<u64> {
        let mut latest = None;
        while self.bytes > bytes_max
            && let Some((_, Reverse(key))) = self.by_count.last().cloned()
            && let Some(dropped) = self.holds.remove(&key)
        {
            self.bytes -= record::weight(&dropped) + INDEX_BYTES;
            self.index(key, false);
            latest = latest.max(Some(dropped.ended_wall_ms));
        }
        debug_assert!(self.bytes <= bytes_max && self.by_job.len() == self.holds.len());
        latest
    }

    /// Adds a hold to the indexes, or removes it.
    fn index(&mut self, key: Key, is_kept: bool) {
        let job = job_of(&key.2);
        let mut count = self.counts.remove(&job).unwrap_or(0);
        if let Some(oldest) = self.oldest(job) {
            self.by_count.remove(&(count, Reverse(oldest)));
        }
        match is_kept {
            true => count += usize::from(self.by_job.insert((job, key))),
            false => count -= usize::from(self.by_job.remove(&(job, key))),
        }
        if let Some(oldest) = self.oldest(job) {
            self.by_count.insert((count, Reverse(oldest)));
            self.counts.insert(job, count);
        }
    }

    fn oldest(&self, job: Job) -> Option<Key> {
        let (owner, key) = self.by_job.range((job, Key::default())..).next()?;
        (*owner == job).then(|| key.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_ids_are_runs_of_one_job() {
        let job = |name: &str| job_of(name.as_bytes());
        assert_eq!(job("nightly/2026-03-01"), job("nightly/2027-12-31"));
        assert_eq!(job("order/3fa85f64-5717-4562"), job("order/c56a4180-65aa-42ec"));
        assert_ne!(job("shard1/nightly/2026"), job("shard1/tick/2026"));
    }

    #[test]
    fn the_busiest_job_loses_its_oldest_holds_first() {
        let mut outcomes = Outcomes::default();
        let names = ["nightly/1", "nightly/2"].map(String::from).into_iter();
        for (revision, name) in (1..).zip(names.chain((0..1000).map(|number| format!("tick/{number}")))) {
            let ended = "released".to_owned();
            let hold =
                RecordedHold { name: name.into(), revision, ended_wall_ms: revision, ended, ..Default::default() };
            assert!(outcomes.add(&hold) && !outcomes.add(&hold));
        }
        let dropped = outcomes.trim(outcomes.bytes / 100).unwrap();
        let kept: Vec<_> = outcomes.holds.values().map(|hold| hold.revision).collect();
        assert!(dropped > 980, "{dropped}");
        assert_eq!(kept, [1, 2].into_iter().chain(dropped + 1..=1002).collect::<Vec<_>>());
        assert_eq!(outcomes.trim(0), Some(1002));
        assert!(outcomes.counts.is_empty() && outcomes.by_count.is_empty());
    }
}
