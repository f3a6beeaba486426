//! The report of a few seeds, which fits one screen.

use super::{
    figures::{Figures, Run},
    text::section,
};

/// A run of more seeds than this gets the full report.
pub const SEEDS_MAX: u64 = 12;

/// Formats one line for each named run, and their work under partitions.
#[must_use]
pub fn text(runs: &[(String, Run)]) -> String {
    let head = ["", "faults", "operations", "leaders", "hand-overs", "watch events", "result"];
    let mut rows = vec![head.map(String::from).to_vec()];
    let mut sum = Figures::default();
    for (name, run) in runs {
        let of = &run.figures;
        sum.add(of);
        let counts = [of.all_faults(), of.all_operations(), of.elections, of.locks_handed_over, of.watch_events];
        let result = match (run.passed, run.unknown.is_empty()) {
            (false, _) => "FAILED",
            (true, false) => "undecided",
            (true, true) => "passed",
        };
        rows.push([&[name.clone()][..], &counts.map(|count| count.to_string()), &[result.to_owned()]].concat());
    }
    let work = sum.partitioned;
    format!(
        "{}\nUnder partitions: {} hand-overs of locks, {} of elections, and {} watch events.\n\
         Add --full for all figures.\n",
        section("Simulation", &rows).trim_start(),
        work.locks_handed_over,
        work.elections_handed_over,
        work.watch_events,
    )
}
