//! Remembers when this member last saw the cluster serve.

use std::time::{Duration, SystemTime};

use ringfence_proto::peer::Served;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct ServiceTimes {
    /// An earlier process's last time, with the instance id of its cluster.
    pub stored: Option<(u64, SystemTime)>,
    /// The last time in the newest term, and in the term before it.
    terms: [Option<(u64, Instant)>; 2],
}

impl ServiceTimes {
    pub fn note(&mut self, term: u64) {
        if let Some(before) = self.terms[0].replace((term, Instant::now())).filter(|before| before.0 != term) {
            self.terms[1] = Some(before);
        }
    }

    /// Lists the last two terms, newest first.
    pub fn report(&self, instance: u64) -> Vec<Served> {
        let stored = self.stored.filter(|stored| stored.0 == instance);
        let stored = stored.map(|(_, time)| (0, time.elapsed().unwrap_or_default()));
        let ages = self.terms.iter().flatten().map(|(term, time)| (*term, time.elapsed())).chain(stored);
        ages.take(2).map(|(term, age)| Served { term, ms_ago: age.as_millis() as u64 }).collect()
    }

    pub fn ago(&self, instance: u64) -> Option<Duration> {
        self.report(instance).first().map(|served| Duration::from_millis(served.ms_ago))
    }
}
