//! The files of the repository.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Folders with sources.
const FOLDERS: &[&str] = &["cluster", "proto", "simulation", "src", "tests"];

/// One file of the repository.
pub struct Source {
    /// The path relative to the repository's root, with forward slashes.
    pub path: String,
    /// Its contents.
    pub text: String,
}

impl Source {
    /// Whether the file holds only tests.
    pub fn is_test(&self) -> bool {
        self.path.ends_with("_tests.rs") || self.path.ends_with("/tests.rs") || self.path.contains("/tests/")
    }
}

/// The repository's root.
pub fn root() -> PathBuf {
    let lint = Path::new(env!("CARGO_MANIFEST_DIR"));
    lint.ancestors().nth(2).expect("this crate is in the repository's `tests`").to_owned()
}

/// All Rust files but the generated ones, in order of their paths.
pub fn sources() -> Vec<Source> {
    files_ending_with(".rs")
}

/// The manifests of all crates.
pub fn manifests() -> Vec<Source> {
    files_ending_with("Cargo.toml")
}

fn files_ending_with(end: &str) -> Vec<Source> {
    let mut found = Vec::new();
    for folder in FOLDERS {
        gather(&root().join(folder), folder, end, &mut found);
    }
    assert!(found.len() > 20, "The sources aren't where they are looked for: {}", root().display());
    found
}

/// Returns the sorted names of a directory's entries.
pub fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory of the repository can be read");
    let mut names: Vec<String> =
        entries.map(|entry| entry.expect("it can be listed").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

fn gather(directory: &Path, path: &str, end: &str, found: &mut Vec<Source>) {
    for name in names_in(directory) {
        let file = directory.join(&name);
        let path = format!("{path}/{name}");
        if file.is_dir() {
            if name != "target" && name != "generated" {
                gather(&file, &path, end, found);
            }
        } else if name.ends_with(end) {
            let text = fs::read_to_string(&file).expect("a source file is text");
            found.push(Source { path, text });
        }
    }
}
