//! Refuses import cycles between the files of any crate.

use crate::{
    imports::{Imports, crate_folders},
    tree::Source,
};

/// This crate's tests contain `use` statements as strings, which would look like cycles.
const EXEMPT: &str = "tests/lint/";

/// Finds the imports that are on a cycle.
pub fn violations(sources: &[Source]) -> Vec<String> {
    let mut found = Vec::new();
    for folder in crate_folders(sources).into_iter().filter(|folder| *folder != EXEMPT) {
        let imports = Imports::of(sources, folder).circles();
        found.extend(imports.into_iter().map(|(from, to)| format!("{folder}: {from} -> {to}")));
    }
    found
}

#[test]
fn both_imports_of_a_cycle_are_reported() {
    let found = |root: &str, b: &str| {
        let files = [(root, "mod a;\nmod b;\n"), ("a.rs", "use super::b::B;\n"), ("b.rs", b)];
        violations(&files.map(|(path, text)| Source { path: format!("x/{path}"), text: text.to_owned() }))
    };
    for root in ["lib.rs", "main.rs"] {
        assert_eq!(found(root, "use super::a::A;\n"), ["x/: a.rs -> b.rs", "x/: b.rs -> a.rs"]);
        assert_eq!(found(root, ""), [""; 0]);
    }
}
