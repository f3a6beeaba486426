//! Tests that all scenarios pass, and that the manual lists them.

use ringfence_simulation::{
    report::{Figures, html::seed_page},
    scenarios::{ALL, by_name},
};

#[test]
fn all_scenarios_pass() {
    for scenario in ALL {
        for seed in 1..=3 {
            scenario.run(seed, None).unwrap_or_else(|why| panic!("{}, seed {seed}: {why:?}", scenario.name));
        }
    }
}

#[test]
fn the_readmes_picture_tells_its_story() {
    assert!(include_str!("../../README.md").contains("--scenario paused-holder --html"));
    let (history, verdict) = by_name("paused-holder").expect("the scenario").record(1, None);
    let page = seed_page(&history, 1, &verdict, &Figures::default(), "");
    for wanted in
        [">cut off from the majority<", "client 1 is paused<", ">client 2, token ", "write is refused<", ">✕<"]
    {
        assert!(page.contains(wanted), "the picture lacks {wanted}");
    }
    assert!(page.contains(">leader, term "), "the picture lacks a leader");
}

#[test]
fn the_manual_lists_each_one() {
    let manual = include_str!("../scenarios/README.md");
    let missing: Vec<&str> =
        ALL.iter().map(|scenario| scenario.name).filter(|name| !manual.contains(&format!("| `{name}` | "))).collect();
    assert_eq!(missing, [""; 0], "simulation/scenarios/README.md must describe each scenario");
}

#[test]
fn the_manual_shows_a_whole_scenario() {
    assert!(include_str!("../../docs/simulation.md").contains(include_str!("../scenarios/power_cut.rs")));
}
