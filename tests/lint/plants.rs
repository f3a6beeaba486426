//! Keeps the simulation's planted mistakes from obscuring the product's code.
//!
//! A *plant* is a line of a product file that uses `plant!` or calls into a `mistakes.rs`.

use crate::tree::Source;

const ATTRIBUTE: &str = "#[cfg(madsim)]";
/// rustfmt's width. rustfmt doesn't wrap a macro's arguments, so one line could hold anything.
const COLUMNS_MAX: usize = 120;

/// Finds the lines of product files that break a rule for plants.
pub fn violations(sources: &[Source]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| is_product(source)) {
        let mut previous = "";
        for (number, line) in (1..).zip(source.text.lines()) {
            found.extend(fault(&source.path, previous, line).map(|fault| format!("{}:{number}: {fault}", source.path)));
            previous = line.trim();
        }
    }
    found
}

fn is_product(source: &Source) -> bool {
    let is_simulation = source.path.starts_with("src/common/probes/") || source.path.ends_with("/mistakes.rs");
    source.path.starts_with("src/") && !source.is_test() && !is_simulation
}

fn fault(path: &str, previous: &str, line: &str) -> Option<&'static str> {
    let code = line.trim();
    if code.starts_with("//") {
        code.to_lowercase().contains("planted").then_some("only bugs.rs describes a mistake")
    } else if code.contains("Bug::") {
        Some("name the mistake through `plant!`")
    } else if is_plant(code) {
        // A plant may share the block of a coverage mark.
        let begins = previous == ATTRIBUTE || previous.starts_with("ringfence_probes::hit(") || is_plant(previous);
        let ends = code.ends_with([';', ',']) && line.chars().count() <= COLUMNS_MAX;
        (!begins || !ends).then_some("the plant needs more than one line")
    } else {
        (previous == ATTRIBUTE && changes_type(path, code)).then_some("the simulation changes a type")
    }
}

fn is_plant(code: &str) -> bool {
    code.contains("plant!") || code.contains("mistakes::")
}

/// Whether the line is a field, a parameter, or one of the engine's type aliases.
fn changes_type(path: &str, code: &str) -> bool {
    let first = code.split(' ').find(|word| *word != "pub" && !word.starts_with("pub(")).unwrap_or_default();
    first.ends_with(':') || (first == "type" && path.starts_with("src/engine/"))
}

#[test]
fn only_plants_of_one_line_pass() {
    let found = |file: &str, code: &str| {
        violations(&[Source { path: format!("src/engine/{file}"), text: format!("{ATTRIBUTE}\n{code}\n") }]).len()
    };
    for good in ["plant!(A => return);", "Err(_) if plant!(A) => None,", "let keys = mistakes::shuffled(keys);"] {
        assert_eq!(found("a.rs", good), 0, "{good}");
    }
    for bad in [
        "if plant!(A) {\n    return;\n}",
        "let at =\n    if plant!(A) { None } else { at };",
        "fn wrong() {\n    plant!(A => return);\n}",
        "if let Some(next) = mistakes::next() {\n}",
        &format!("plant!(A => {});", "a".repeat(COLUMNS_MAX)),
        "let is_on = on(Bug::A);",
        "pub(crate) again: bool,",
        "type Entry = Other;",
        "// Planted bug: forgets the keys.",
    ] {
        assert_eq!((found("a.rs", bad), found("mistakes.rs", bad)), (1, 0), "{bad}");
    }
}
