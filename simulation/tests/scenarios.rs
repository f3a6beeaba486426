//! Tests that all scenarios pass, and that the manual lists them.

use ringfence_simulation::scenarios::ALL;

#[test]
fn all_scenarios_pass() {
    for scenario in ALL {
        for seed in 1..=3 {
            scenario.run(seed, None).unwrap_or_else(|why| panic!("{}, seed {seed}: {why:?}", scenario.name));
        }
    }
}

#[test]
fn the_manual_lists_each_one() {
    let manual = include_str!("../../docs/simulation.md");
    let missing: Vec<&str> =
        ALL.iter().map(|scenario| scenario.name).filter(|name| !manual.contains(&format!("| `{name}` | "))).collect();
    assert_eq!(missing, [""; 0], "docs/simulation.md must describe each scenario");
}
