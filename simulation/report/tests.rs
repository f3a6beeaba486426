use std::time::Duration;

use super::{figures::*, sample, text::duration};

#[test]
fn the_figures_of_a_world_match_its_history() {
    let figures = sample::figures();
    assert_eq!(figures.simulated_seconds, 8.0);
    assert_eq!(figures.operations["open session"], Endings { ok: 2, refused: 0, unknown: 0 });
    assert_eq!(figures.operations["put"], Endings { ok: 0, refused: 0, unknown: 1 });
    assert_eq!(figures.operations["delete"], Endings { ok: 0, refused: 1, unknown: 0 });
    assert_eq!(figures.all_operations(), 6);
    assert_eq!(figures.refusals["unavailable"], 1);
    assert_eq!(figures.elections, 2);
    assert_eq!(figures.snapshots_installed, 1);
    assert_eq!((figures.sessions_opened, figures.sessions_expired), (2, 1));
    assert_eq!((figures.locks_granted, figures.locks_handed_over), (2, 1));
    assert_eq!((figures.watches, figures.watch_events), (1, 1));
    assert_eq!((figures.log_entries, figures.lives), (3, 3));
    assert_eq!(figures.marks["a leader fell"], 3);
}

#[test]
fn ineffective_faults_and_leader_transfers_are_counted_separately() {
    let figures = sample::figures();
    assert_eq!(figures.faults["kill"], 1);
    assert_eq!(figures.all_faults(), 2);
    assert_eq!(figures.faults_without_effect, 1);
    assert_eq!(figures.membership_changes, 1);
}

#[test]
fn the_sum_of_two_worlds_is_twice_one() {
    let mut sum = sample::figures();
    sum.add(&sample::figures());
    assert_eq!(sum.simulated_seconds, 16.0);
    assert_eq!(sum.operations["put"].unknown, 2);
    assert_eq!(sum.faults["alone"], 2);
    assert_eq!(sum.marks["a leader fell"], 6);
    assert_eq!(sum.locks_handed_over, 2);
}

fn totals(seeds: u64) -> Totals {
    let mut totals = Totals::default();
    for seed in 0..seeds {
        let mut run = Run { seed, passed: seed > 0, ..sample::run() };
        run.broken.retain(|_| seed == 0);
        totals.add(&run);
    }
    totals.took(Duration::from_secs(4));
    totals
}

#[test]
fn missed_marks_fail_only_a_large_set() {
    let marks = ["a leader fell", "a disk was full"];
    assert_eq!(totals(1).never_hit(&marks), ["a disk was full"]);
    assert_eq!(totals(SEEDS_FOR_ALL_MARKS - 1).marks_missed(&marks), None);
    assert_eq!(totals(SEEDS_FOR_ALL_MARKS).marks_missed(&marks[..1]), None);
    let missed = totals(SEEDS_FOR_ALL_MARKS).marks_missed(&marks).unwrap();
    assert_eq!(missed, "200 seeds never reached:\n  a disk was full");
}

#[test]
fn only_a_run_with_a_violation_has_failed() {
    let totals = totals(2);
    assert_eq!((totals.seeds, totals.failed, totals.failures()[0].seed), (2, 1, 0));
}

#[test]
fn the_report_has_aligned_columns() {
    let text = totals(2).text(&["a leader fell", "a disk was full"]);
    for wanted in [
        "\nSimulation\n  seeds                            2\n  passed                           1\n",
        "  simulated seconds a second     4.0\n",
        "  seed 0: one owner: 1 and 2 own `l` <both>\n",
        "                   all  done  refused  unknown\n",
        "  put                2     0        0        2\n",
        "\nFaults that had an effect\n  alone            2  A server is cut off in both directions",
        "\n  kill             2  A server loses power, and may lose some or all of its unsynced writes\n",
        "\n  without effect   2\n",
        "  locks handed over     2\n",
        "Checkers that gave up on a part, in how many seeds\n  linearizable   2\n",
        "\nMarks that were hit: how often, and in how many seeds\n  a leader fell   6   2\n",
        "is a failure)\n  a disk was full\n",
    ] {
        assert!(text.contains(wanted), "{wanted:?} is not in\n{text}");
    }
}

#[test]
fn a_missed_mark_is_not_listed_as_hit() {
    let mut totals = totals(1);
    totals.figures.marks.insert("a disk was full".to_owned(), 0);
    let text = totals.text(&["a disk was full"]);
    assert!(text.contains("is a failure)\n  a disk was full\n") && !text.contains("a disk was full   0"), "{text}");
}

#[test]
fn a_short_report_fits_one_screen() {
    let runs = vec![(format!("seed {} (zookeeper)", u32::MAX), sample::run()); super::short::SEEDS_MAX as usize + 1];
    let text = super::short::text(&runs) + "\n" + &totals(2).verdict(&[]);
    assert!(text.lines().count() <= 24 && text.lines().all(|line| line.len() <= 100), "{text}");
    assert!(text.ends_with("\nFAILED: 1 of 2 seeds failed."), "{text}");
}

#[test]
fn a_failed_scenario_fails_the_run() {
    let totals = Totals { scenario: Some(sample::run()), ..Totals::default() };
    assert_eq!(totals.verdict(&[]), "FAILED: the scenario failed.");
}

#[test]
fn a_long_run_fails_if_a_checker_judged_nothing() {
    let verdict = crate::checkers::Verdict { judged: [("stamps", 2)].into(), ..Default::default() };
    let run = Run::of(1, 0, &verdict, Duration::ZERO, Figures::default());
    let after = |seeds: u64| {
        let mut totals = Totals::default();
        (0..seeds).for_each(|_| totals.add(&run));
        totals.find_idle(&verdict.judged, &Vec::from_iter((0..seeds).map(crate::schedule::Profile::of_seed)));
        totals
    };
    assert!(after(SEEDS_FOR_ALL_MARKS - 1).verdict(&[]).starts_with("PASSED"));
    let long = after(SEEDS_FOR_ALL_MARKS);
    let line = long.verdict(&[]);
    assert!(
        line.starts_with("FAILED") && line.contains("`leases: never late`") && !line.contains("`stamps`"),
        "{line}"
    );
    assert!(long.text(&[]).contains("Cases that the checkers judged\n  stamps  400\n"));
    assert!(super::jsonl::last(&long).unwrap().contains(r#""judged":{"stamps":400}"#));
}

#[test]
fn long_durations_use_larger_units() {
    assert_eq!([duration(1.25), duration(600.0), duration(9000.0)], ["1.2 s", "10.0 min", "2.5 h"]);
}

/// Checks that the tables in `simulation/schedule/README.md` are complete.
#[test]
fn the_manual_has_every_profile_and_fault() {
    use crate::schedule::{Fault, Profile};
    let manual = include_str!("../schedule/README.md");
    let profiles = Profile::all().map(|profile| profile.name());
    let faults = Fault::KINDS.iter().map(|(kind, _)| *kind);
    let missing: Vec<_> = profiles.chain(faults).filter(|name| !manual.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "simulation/schedule/README.md doesn't name {missing:?}");
}
