//! Rules for comments: their width, and how their sentences begin.

use crate::tree::Source;

const COLUMNS_MAX: usize = 100;
/// A sentence that begins with one of these words hides its actor.
const VAGUE_STARTS: &[&str] = &["Who", "Whoever", "Whatever"];

/// Files that still break the rules, one on each line. Remove a file when you rewrite its comments.
pub const NOT_YET_PLAIN: &str = include_str!("not-yet-plain.txt");
/// The length of that list. Lower it with the list, and never raise it.
const NOT_YET_PLAIN_FILES: usize = 366;

/// Comments that break a rule in files that aren't `excused`, and excuses that no file needs.
pub fn violations(sources: &[Source], excused: &str) -> Vec<String> {
    let mut unused: Vec<&str> = excused.lines().collect();
    let mut found = Vec::new();
    for source in sources {
        let lines = (1..).zip(source.text.lines());
        let faults = lines.filter_map(|(number, line)| Some(format!("{}:{number}: {}", source.path, fault(line)?)));
        let faults: Vec<String> = faults.collect();
        match unused.iter().position(|path| *path == source.path) {
            Some(at) if !faults.is_empty() => _ = unused.remove(at),
            _ => found.extend(faults),
        }
    }
    found.extend(unused.iter().map(|path| format!("{path}: remove it from tests/lint/not-yet-plain.txt")));
    found
}

fn fault(line: &str) -> Option<String> {
    let comment = line.trim_start().strip_prefix("//")?;
    if line.chars().count() > COLUMNS_MAX {
        return Some(format!("wider than {COLUMNS_MAX} columns"));
    }
    // The capital letter marks the beginning of a sentence.
    let mut words = comment.split(|letter: char| !letter.is_alphanumeric() && letter != '`');
    words.find(|word| VAGUE_STARTS.contains(word)).map(|word| format!("a sentence begins with {word:?}"))
}

#[test]
fn the_list_of_excused_files_only_gets_shorter() {
    assert_eq!(NOT_YET_PLAIN.lines().count(), NOT_YET_PLAIN_FILES);
}

#[test]
fn wide_and_vague_comments_are_found() {
    let found =
        |text: &str, excused| violations(&[Source { path: "a.rs".to_owned(), text: text.to_owned() }], excused).len();
    let comment_of = |columns: usize| format!("    // {}", "é".repeat(columns - 7));
    for bad in [&comment_of(101), "/// Who asks.", "// It ends. Whoever waits is told.", "//! - Whatever comes"] {
        assert_eq!((found(bad, ""), found(bad, "a.rs")), (1, 0), "{bad}");
    }
    for good in [&comment_of(100), "/// Whole pages, for a caller who asks `WhoAmI`.", "let text = \"Who\";"] {
        assert_eq!((found(good, ""), found(good, "a.rs")), (0, 1), "{good}");
    }
}
