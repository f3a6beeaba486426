//! Checks that power cuts lose no data. Also checks that they do lose data when a durability rule
//! is broken on purpose, which shows that the test can detect a loss.
#![cfg(not(madsim))]

use ringfence_power::{
    restoring,
    trial::{self, Plan},
    upgrading,
};

/// The number of power cuts that are tried in each recorded run.
const CUTS: usize = 40;

fn plan(seed: u64) -> Plan {
    Plan::new(seed, CUTS, None)
}

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_power_cut_loses_nothing_that_was_acknowledged() {
    let mut images = 0;
    // These seeds cover each load and each segment size.
    for seed in [0, 1, 6, 7] {
        let outcome = trial::run(plan(seed)).unwrap();
        let losses: Vec<String> = outcome.losses.iter().map(ToString::to_string).collect();
        assert!(losses.is_empty(), "{}", losses.join("\n"));
        images += outcome.images;
    }
    assert!(images > 150, "only {images} images were tried");
}

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_power_cut_during_an_upgrade_loses_nothing() {
    // One of these seeds uses the last release's data directory, and the other uses a generated
    // directory.
    for seed in [2, 3] {
        let outcome = upgrading::run(seed, CUTS, None).unwrap();
        let losses: Vec<String> = outcome.losses.iter().map(ToString::to_string).collect();
        assert!(losses.is_empty() && outcome.images > CUTS, "{}", losses.join("\n"));
    }
}

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_power_cut_at_each_step_of_the_logs_replacement_loses_nothing() {
    let images = ringfence_power::replacing::run(1).unwrap();
    assert!(images > 50, "only {images} images differed");
}

/// The seeds for restores, one for each initial state of the target directory.
const RESTORES: std::ops::Range<u64> = 0..4;

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_restore_is_complete_or_marked_as_interrupted_after_a_power_cut() {
    for seed in RESTORES {
        let outcome = restoring::run(seed, CUTS, None).unwrap();
        let losses: Vec<String> = outcome.losses.iter().map(ToString::to_string).collect();
        assert!(losses.is_empty() && outcome.images == CUTS, "{}", losses.join("\n"));
    }
}

/// Breaks these rules, and returns whether a run finds a loss. sled's threads order its writes, so
/// a seed doesn't fix the images, and `Bounded` shows in only about half of the runs.
#[cfg(feature = "broken-rules")]
fn found(broken: &[ringfence_raft::engine::rules::Rule], first_seed: u64) -> bool {
    use ringfence_raft::engine::rules::break_only;
    break_only(broken);
    // Seeds that are 8 apart have the same load and segment size.
    let mut seeds = (first_seed..).step_by(8).take(40);
    let found = seeds.any(|seed| !trial::run_broken(plan(seed)).unwrap().losses.is_empty());
    break_only(&[]);
    found
}

/// All rules share one test, because breaking a rule affects the whole process.
///
/// `OpenSynced` and `NoFlusher` are left out: breaking either rule alone caused no loss in any
/// image that was tried. See `docs/testing.md`.
#[cfg(feature = "broken-rules")]
#[test]
fn broken_rules_are_found() {
    use ringfence_raft::engine::rules::{Rule, break_only};
    let rules = [
        Rule::MadeAside,
        Rule::LeftoversDeleted,
        Rule::Chunks,
        Rule::RealSync,
        Rule::Bounded,
        Rule::DirectorySynced,
        Rule::SnapshotSynced,
        Rule::SnapshotNameSynced,
    ];
    // Two rules need a particular load to show a loss: `Chunks` needs large values, and `Bounded`
    // needs batches that span several segments.
    let seed = |rule| match rule {
        Rule::Chunks => 6,
        Rule::Bounded => 5,
        _ => 0,
    };
    let missed = rules.into_iter().filter(|rule| !found(&[*rule], seed(*rule)));
    let mut missed: Vec<&str> = missed.map(Rule::name).collect();
    break_only(&[Rule::DirectorySynced]);
    if RESTORES.into_iter().all(|seed| restoring::run(seed, CUTS, None).unwrap().losses.is_empty()) {
        missed.push("the data directory's name in a restore");
    }
    break_only(&[Rule::RealSync]);
    if upgrading::run(3, CUTS, None).unwrap().losses.is_empty() {
        missed.push("the sync before a tail is deleted");
    }
    if !found(&Rule::ALL[..7], 0) {
        missed.push("all rules of the log");
    }
    assert!(missed.is_empty(), "broken, and not found: {missed:?}");
}
