//! Keeps the large crates divided into rooms: small folders that import in one direction.
//!
//! The table on a crate's first page gives the order of its rooms, so that page can't go stale.

use std::collections::BTreeMap;

use crate::{imports::Imports, tree::Source};

/// The first file of each crate that has rooms.
const ROOTS: [&str; 6] = [
    "src/engine/core/lib.rs",
    "src/engine/raft/lib.rs",
    "src/engine/service/lib.rs",
    "src/extras/cli/lib.rs",
    "src/sdk/cli-base/lib.rs",
    "src/tools/cli/main.rs",
];
/// Maximum number of a folder's own source files, without tests and the file that lists them.
const FILES_MAX: usize = 16;

/// Finds crowded folders, unlisted rooms, and imports from a higher room.
pub fn violations(sources: &[Source]) -> Vec<String> {
    ROOTS.iter().flat_map(|root| in_crate(sources, root)).collect()
}

fn in_crate(sources: &[Source], root: &str) -> Vec<String> {
    let folder = root.trim_end_matches(|c| c != '/');
    let page = &sources.iter().find(|source| source.path == root).expect("the crate exists").text;
    let rooms: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("//! |")?.split('`').nth(1)).collect();
    let depth = |file: &str| rooms.iter().position(|room| file.split('/').next() == Some(room));
    // A fake serves only tests.
    let is_product = |file: &str| !file.ends_with("fake.rs");

    let mut found = Vec::new();
    let mut files = BTreeMap::<&str, usize>::new();
    for source in sources.iter().filter(|source| !source.is_test() && source.path != root) {
        let Some(file) = source.path.strip_prefix(folder).filter(|file| is_product(file)) else { continue };
        if file.contains('/') && depth(file).is_none() {
            found.push(format!("{root} doesn't list the room of {file}"));
        }
        *files.entry(source.path.trim_end_matches(|c| c != '/')).or_default() += usize::from(!file.ends_with("mod.rs"));
    }
    let crowded = files.into_iter().filter(|(_, count)| *count > FILES_MAX);
    found.extend(crowded.map(|(folder, count)| format!("{folder} has {count} files")));
    for (from, to) in Imports::of(sources, folder).all().filter(|(from, _)| is_product(from)) {
        if depth(from).zip(depth(to)).is_some_and(|(from, to)| to < from) {
            found.push(format!("{folder}{from} imports {to}, from a higher room"));
        }
    }
    found
}

#[test]
fn upward_imports_unlisted_rooms_and_crowds_are_found() {
    let found = |added: Vec<(String, &str)>| {
        let base = [
            ("lib.rs", "//! | `high` | |\n//! | `low` | |\n"),
            ("high/mod.rs", "use crate::low::L;"),
            ("low/mod.rs", ""),
        ];
        let files = base.map(|(path, text)| (path.to_owned(), text)).into_iter().chain(added);
        let sources: Vec<_> =
            files.map(|(path, text)| Source { path: format!("x/{path}"), text: text.to_owned() }).collect();
        in_crate(&sources, "x/lib.rs")
    };
    assert_eq!(found(Vec::new()), [""; 0]);
    assert_eq!(
        found(vec![("low/a.rs".into(), "use crate::high::H;")]),
        ["x/low/a.rs imports high/mod.rs, from a higher room"]
    );
    assert_eq!(found(vec![("new/a.rs".into(), "")]), ["x/lib.rs doesn't list the room of new/a.rs"]);
    assert_eq!(found((0..17).map(|number| (format!("low/a{number}.rs"), "")).collect()), ["x/low/ has 17 files"]);
}
