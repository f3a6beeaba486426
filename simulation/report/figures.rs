//! Statistics of one world, and their sum over many worlds.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    other_calls::{self, End},
    partitioned::Partitioned,
    seconds, words,
};
use crate::{
    checkers::{self, Verdict},
    history::{Action, Ended, Entry, History, Told},
    schedule::Profile,
};

/// If at least this many seeds run, they must together hit every mark. A mark is a counter for a
/// rare situation. Fewer seeds may miss some marks by chance.
pub const SEEDS_FOR_ALL_MARKS: u64 = 200;

/// The outcomes of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endings {
    pub ok: u64,
    /// Operations that certainly had no effect.
    pub refused: u64,
    /// Operations without a conclusive answer.
    pub unknown: u64,
}

impl Endings {
    #[must_use]
    pub fn all(self) -> u64 {
        self.ok + self.refused + self.unknown
    }
}

/// The statistics of one world, or of several together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    pub simulated_seconds: f64,
    pub operations: BTreeMap<String, Endings>,
    /// Refusals by the error's kind.
    pub refusals: BTreeMap<String, u64>,
    /// Faults that had an effect, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The number of faults without an effect, such as a kill of a server that was down.
    pub faults_without_effect: u64,
    /// The number of leaderships: pairs of a term and its leader.
    pub elections: u64,
    /// Snapshots that a server received from another server and installed.
    pub snapshots_installed: u64,
    /// The number of acknowledged membership changes.
    pub membership_changes: u64,
    pub sessions_opened: u64,
    pub sessions_expired: u64,
    /// The number of granted locks and won elections.
    pub locks_granted: u64,
    /// Grants of locks that had another owner before.
    pub locks_handed_over: u64,
    pub watches: u64,
    /// Changes that watchers received.
    pub watch_events: u64,
    /// The part of that work that happened under partitions.
    #[serde(default)]
    pub partitioned: Partitioned,
    /// The number of applied log entries. An entry counts once, however many replicas applied it.
    pub log_entries: u64,
    /// The number of server starts, counting only the starts after which the server applied an
    /// entry.
    pub lives: u64,
    /// The number of times that each mark (a rare situation) was hit.
    pub marks: BTreeMap<String, u64>,
    /// The parts of the public API that clients used, each identified by its number in
    /// [`Api`](super::api::Api).
    #[serde(skip)]
    pub used: BTreeSet<u16>,
}

impl Figures {
    #[must_use]
    pub fn of(history: &History, marks: &BTreeMap<&'static str, u64>) -> Self {
        let mut figures = Self {
            simulated_seconds: seconds(history.end),
            elections: BTreeSet::from_iter(history.leaders.iter().map(|led| led.term)).len() as u64,
            snapshots_installed: history.applied.iter().filter(|applied| applied.installed).count() as u64,
            watches: history.watches.len() as u64,
            log_entries: history.entries.len() as u64,
            marks: marks.iter().map(|(mark, hits)| ((*mark).to_owned(), *hits)).collect(),
            lives: BTreeSet::from_iter(history.applied.iter().map(|by| (by.server, by.life))).len() as u64,
            partitioned: Partitioned::of(history),
            used: history.used.clone(),
            ..Self::default()
        };
        figures.add_calls(history);
        for fault in &history.faults {
            if fault.effective {
                *figures.faults.entry(fault.kind.to_owned()).or_default() += 1;
            } else {
                figures.faults_without_effect += 1;
            }
        }
        let told = history.watches.iter().flat_map(|watch| &watch.told);
        figures.watch_events =
            told.map(|(_, told)| if let Told::Events(all) = told { all.len() as u64 } else { 0 }).sum();
        figures.add_entries(history.entries.values());
        figures
    }

    fn add_calls(&mut self, history: &History) {
        other_calls::each(history, |kind, end| {
            let endings = self.operations.entry(kind.to_owned()).or_default();
            match end {
                End::Answered => endings.ok += 1,
                End::Refused => endings.refused += 1,
                End::Unknown => endings.unknown += 1,
            }
        });
        for call in &history.calls {
            let endings = self.operations.entry(words::kind(&call.action)).or_default();
            match &call.ended {
                Ended::Ok(_) => endings.ok += 1,
                Ended::Refused(kind) => {
                    endings.refused += 1;
                    *self.refusals.entry(kind.clone()).or_default() += 1;
                }
                Ended::Unknown => endings.unknown += 1,
            }
            let members = matches!(&call.action, Action::Admin { what } if !what.starts_with("transfer"));
            self.membership_changes += u64::from(members && matches!(call.ended, Ended::Ok(_)));
        }
    }

    fn add_entries<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        let mut last_owner: BTreeMap<&str, u64> = BTreeMap::new();
        for entry in entries {
            self.sessions_opened += entry.opened.len() as u64;
            self.sessions_expired += entry.expired.len() as u64;
            for (lock, _, token) in &entry.granted {
                self.locks_granted += 1;
                let before = last_owner.insert(lock, *token);
                self.locks_handed_over += u64::from(before.is_some_and(|before| before != *token));
            }
        }
    }

    #[must_use]
    pub fn all_operations(&self) -> u64 {
        self.operations.values().map(|endings| endings.all()).sum()
    }

    /// Returns the number of faults that had an effect.
    #[must_use]
    pub fn all_faults(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Adds another world's statistics.
    pub fn add(&mut self, other: &Self) {
        self.simulated_seconds += other.simulated_seconds;
        for (kind, more) in &other.operations {
            let endings = self.operations.entry(kind.clone()).or_default();
            endings.ok += more.ok;
            endings.refused += more.refused;
            endings.unknown += more.unknown;
        }
        sum(&mut self.refusals, &other.refusals);
        sum(&mut self.faults, &other.faults);
        sum(&mut self.marks, &other.marks);
        self.used.extend(&other.used);
        self.faults_without_effect += other.faults_without_effect;
        self.elections += other.elections;
        self.snapshots_installed += other.snapshots_installed;
        self.membership_changes += other.membership_changes;
        self.sessions_opened += other.sessions_opened;
        self.sessions_expired += other.sessions_expired;
        self.locks_granted += other.locks_granted;
        self.locks_handed_over += other.locks_handed_over;
        self.watches += other.watches;
        self.watch_events += other.watch_events;
        self.log_entries += other.log_entries;
        self.partitioned.add(other.partitioned);
        self.lives += other.lives;
    }
}

fn sum(all: &mut BTreeMap<String, u64>, more: &BTreeMap<String, u64>) {
    for (name, number) in more {
        *all.entry(name.clone()).or_default() += number;
    }
}

/// A violation in the form that reports use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Broken {
    pub checker: String,
    /// The earliest time at which the violation is evident, in simulated seconds.
    pub at_seconds: f64,
    pub what: String,
}

/// The result of one seed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub seed: u64,
    /// The hash of the run's trace, in hexadecimal.
    pub trace: String,
    /// True if no checker found a violation.
    pub passed: bool,
    /// The violations, earliest first.
    pub broken: Vec<Broken>,
    /// The checkers that couldn't reach a verdict on some part of the history, each with the
    /// reason.
    pub unknown: Vec<(String, String)>,
    /// The number of cases that each checker judged.
    #[serde(default)]
    pub judged: BTreeMap<String, u64>,
    /// The run's duration in real time.
    pub real_seconds: f64,
    pub figures: Figures,
}

impl Run {
    /// Summarizes a world that ran to its end.
    #[must_use]
    pub fn of(seed: u64, trace: u64, verdict: &Verdict, real: Duration, figures: Figures) -> Self {
        let broken = verdict.broken.iter().map(|broken| Broken {
            checker: broken.checker.to_owned(),
            at_seconds: seconds(broken.at),
            what: broken.what.clone(),
        });
        Self {
            seed,
            trace: format!("{trace:016x}"),
            passed: verdict.broken.is_empty(),
            broken: broken.collect(),
            unknown: verdict.unknown.iter().map(|(checker, why)| ((*checker).to_owned(), why.clone())).collect(),
            judged: verdict.judged.iter().map(|(name, cases)| ((*name).to_owned(), *cases)).collect(),
            real_seconds: real.as_secs_f64(),
            figures,
        }
    }
}

/// A seed's summary in the totals.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Brief {
    pub seed: u64,
    pub real_seconds: f64,
    pub simulated_seconds: f64,
    pub operations: u64,
    /// The number of faults that had an effect.
    pub faults: u64,
    /// The seed's first violation, if any.
    pub broken: Option<Broken>,
}

/// The sum over many seeds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Totals {
    pub seeds: u64,
    /// The number of seeds with a violation.
    pub failed: u64,
    /// Real seconds from the start of the first seed to the end of the last seed. Seeds may have
    /// run in parallel.
    pub real_seconds: f64,
    /// For each checker, the number of seeds in which it couldn't reach a verdict on some part of
    /// the history.
    pub unknown: BTreeMap<String, u64>,
    /// For each mark, the number of seeds that hit it.
    pub seeds_with_mark: BTreeMap<String, u64>,
    pub figures: Figures,
    /// A summary of each seed, in the order in which they were added.
    pub runs: Vec<Brief>,
    /// The number of cases that each checker judged.
    #[serde(default)]
    pub judged: BTreeMap<String, u64>,
    /// The checks that judged no case, although the run was long enough for them.
    #[serde(default)]
    pub idle: Vec<String>,
    /// The scenario with which a short run began. The other fields count only the seeds.
    #[serde(default)]
    pub scenario: Option<Run>,
}

impl Totals {
    pub fn add(&mut self, run: &Run) {
        self.seeds += 1;
        self.failed += u64::from(!run.passed);
        let checkers: BTreeSet<&String> = run.unknown.iter().map(|(checker, _)| checker).collect();
        for checker in checkers {
            *self.unknown.entry(checker.clone()).or_default() += 1;
        }
        for (mark, hits) in &run.figures.marks {
            *self.seeds_with_mark.entry(mark.clone()).or_default() += u64::from(*hits > 0);
        }
        sum(&mut self.judged, &run.judged);
        self.figures.add(&run.figures);
        self.runs.push(Brief {
            seed: run.seed,
            real_seconds: run.real_seconds,
            simulated_seconds: run.figures.simulated_seconds,
            operations: run.figures.all_operations(),
            faults: run.figures.all_faults(),
            broken: run.broken.first().cloned(),
        });
    }

    pub fn took(&mut self, real: Duration) {
        self.real_seconds = real.as_secs_f64();
    }

    /// Seeds that failed, smallest first.
    #[must_use]
    pub fn failures(&self) -> Vec<&Brief> {
        let mut failures: Vec<_> = self.runs.iter().filter(|run| run.broken.is_some()).collect();
        failures.sort_by_key(|run| run.seed);
        failures
    }

    /// Notes the checks that should have judged a case. `profiles` has one item for each seed.
    pub fn find_idle(&mut self, judged: &BTreeMap<&'static str, u64>, profiles: &[Profile]) {
        self.idle = checkers::idle(judged, profiles).into_iter().map(String::from).collect();
    }

    /// Returns the reasons for which the whole run fails, or none if it passes.
    #[must_use]
    pub fn objections(&self, all_marks: &[&str]) -> Vec<String> {
        let mut all = Vec::new();
        if self.scenario.as_ref().is_some_and(|scenario| !scenario.passed) {
            all.push("the scenario failed".to_owned());
        }
        if self.failed > 0 {
            all.push(format!("{} of {} seeds failed", self.failed, self.seeds));
        }
        if self.marks_missed(all_marks).is_some() {
            all.push(format!("no seed reached `{}`", self.never_hit(all_marks).join("`, `")));
        }
        if !self.idle.is_empty() {
            all.push(format!("no case was judged by `{}`", self.idle.join("`, `")));
        }
        all
    }

    /// Returns the marks that no seed hit.
    #[must_use]
    pub fn never_hit<'a>(&self, all_marks: &[&'a str]) -> Vec<&'a str> {
        let hit = |mark: &str| self.figures.marks.get(mark).is_some_and(|hits| *hits > 0);
        all_marks.iter().copied().filter(|mark| !hit(mark)).collect()
    }

    /// Returns an error message if enough seeds ran to hit every mark, and yet some marks were
    /// never hit.
    #[must_use]
    pub fn marks_missed(&self, all_marks: &[&str]) -> Option<String> {
        let missed = self.never_hit(all_marks);
        if missed.is_empty() || self.seeds < SEEDS_FOR_ALL_MARKS {
            return None;
        }
        let list: String = missed.iter().map(|mark| format!("\n  {mark}")).collect();
        Some(format!("{} seeds never reached:{list}", self.seeds))
    }
}
