//! Power cuts lose nothing. With a broken rule they do, which shows that the test can find a loss.
#![cfg(not(madsim))]

use ringfence_power::{
    restoring,
    trial::{self, Plan},
    upgrading,
};

/// Cuts in one life.
const CUTS: usize = 40;

fn plan(seed: u64) -> Plan {
    Plan::new(seed, CUTS, None)
}

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_power_cut_loses_nothing_that_was_acknowledged() {
    let mut images = 0;
    // Each load, and each segment size.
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
    // The last release's directory, and a generated one.
    for seed in [2, 3] {
        let outcome = upgrading::run(seed, CUTS, None).unwrap();
        let losses: Vec<String> = outcome.losses.iter().map(ToString::to_string).collect();
        assert!(losses.is_empty() && outcome.images > CUTS, "{}", losses.join("\n"));
    }
}

/// Into each kind of directory.
const RESTORES: std::ops::Range<u64> = 0..4;

#[cfg(not(feature = "broken-rules"))]
#[test]
fn a_power_cut_leaves_a_restore_cut_off_or_whole() {
    for seed in RESTORES {
        let outcome = restoring::run(seed, CUTS, None).unwrap();
        let losses: Vec<String> = outcome.losses.iter().map(ToString::to_string).collect();
        assert!(losses.is_empty() && outcome.images == CUTS, "{}", losses.join("\n"));
    }
}

/// Breaks these rules, and looks for a loss in three lives at most.
#[cfg(feature = "broken-rules")]
fn found(broken: &[ringfence_raft::engine::rules::Rule], first_seed: u64) -> bool {
    use ringfence_raft::engine::rules::break_only;
    break_only(broken);
    // Lives of the same load and segment size.
    let seeds = [first_seed, first_seed + 8, first_seed + 16];
    let found = seeds.into_iter().any(|seed| !trial::run_broken(plan(seed)).unwrap().losses.is_empty());
    break_only(&[]);
    found
}

/// One test for all rules, because a rule is broken in the whole process.
///
/// `OpenSynced` and `NoFlusher` aren't here: broken alone, nothing was lost in the images that were
/// tried. See `docs/testing.md`.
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
    // Large values make large leaves, and large batches several segments: only these rules are
    // about them.
    let seed = |rule| match rule {
        Rule::Chunks => 6,
        Rule::Bounded => 5,
        _ => 0,
    };
    let missed = rules.into_iter().filter(|rule| !found(&[*rule], seed(*rule)));
    let mut missed: Vec<&str> = missed.map(Rule::name).collect();
    break_only(&[Rule::DirectorySynced]);
    if RESTORES.all(|seed| restoring::run(seed, CUTS, None).unwrap().losses.is_empty()) {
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
