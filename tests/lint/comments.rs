//! Rules for comments: their width, and how their sentences begin.

use crate::tree::Source;

const COLUMNS_MAX: usize = 100;
/// A sentence that begins with one of these words hides its actor.
const VAGUE_STARTS: &[&str] = &["Who", "Whoever", "Whatever"];

/// Finds the comments that break a rule.
pub fn violations(sources: &[Source]) -> Vec<String> {
    let faults = sources.iter().flat_map(|source| {
        let lines = (1..).zip(source.text.lines());
        lines.filter_map(|(number, line)| Some(format!("{}:{number}: {}", source.path, fault(line)?)))
    });
    faults.collect()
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
fn wide_and_vague_comments_are_found() {
    let found = |text: &str| violations(&[Source { path: "a.rs".to_owned(), text: text.to_owned() }]).len();
    let comment_of = |columns: usize| format!("    // {}", "é".repeat(columns - 7));
    for bad in [&comment_of(101), "/// Who asks.", "// It ends. Whoever waits is told.", "//! - Whatever comes"] {
        assert_eq!(found(bad), 1, "{bad}");
    }
    for good in [&comment_of(100), "/// Whole pages, for a caller who asks `WhoAmI`.", "let text = \"Who\";"] {
        assert_eq!(found(good), 0, "{good}");
    }
}
