//! Stories with a known course end as they should, and the manual tells of each.

use ringfence_simulation::scenarios::ALL;

#[test]
fn all_of_them_end_well() {
    for scenario in ALL {
        for seed in 1..=3 {
            scenario.run(seed, None).unwrap_or_else(|why| panic!("{}, seed {seed}: {why:?}", scenario.name));
        }
    }
}

#[test]
fn the_manual_has_all_of_them() {
    let manual = include_str!("../../docs/testing.md");
    let missing: Vec<&str> =
        ALL.iter().map(|scenario| scenario.name).filter(|name| !manual.contains(&format!("| `{name}` | "))).collect();
    assert_eq!(missing, [""; 0], "docs/testing.md tells of each");
}
