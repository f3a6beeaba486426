//! A size limit that only the product names would never be lowered, and one that only the
//! simulation names would change nothing.

use std::collections::BTreeSet;

use crate::tree::sources;

/// The strings that directly follow `opening`.
fn names_after<'a>(text: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(opening).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

#[test]
fn the_simulation_draws_exactly_the_tunable_limits() {
    let all = sources();
    let product = all.iter().filter(|source| source.path.starts_with("src/"));
    let used: BTreeSet<_> = product.flat_map(|source| names_after(&source.text, "tunable(")).collect();
    let table = all.iter().find(|source| source.path == "simulation/schedule/limits.rs").expect("the table");
    assert_eq!(used, names_after(&table.text, "\n    (").collect());
}
