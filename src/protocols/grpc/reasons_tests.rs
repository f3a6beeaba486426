//! Checks that the table in common.proto lists every error reason that the code can return.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

type Reasons = BTreeMap<String, BTreeSet<String>>;

const TABLE: &str = include_str!("../../../proto/ringfence/v1/common.proto");

/// Parses the table's reasons, each with its status codes.
fn listed() -> Reasons {
    let rows = TABLE.lines().filter_map(|line| line.strip_prefix("// | ")).filter(|row| !row.starts_with("reason "));
    let cells = rows.map(|row| row.split(" | ").collect::<Vec<_>>());
    cells.map(|cells| (cells[0].to_owned(), cells[1].split(", ").map(str::to_owned).collect())).collect()
}

/// Collects the reasons in the source files, from texts such as `Code::NotFound, "MEMBER_UNKNOWN"`.
fn given(directory: &Path, reasons: &mut Reasons) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            given(&path, reasons);
            continue;
        }
        if path.file_name().unwrap().to_str().unwrap().ends_with("tests.rs") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for after in text.split("Code::").skip(1) {
            let Some((code, reason)) = after.split_once(',') else { continue };
            let Some((reason, _)) = reason.trim_start().strip_prefix('"').and_then(|reason| reason.split_once('"'))
            else {
                continue;
            };
            if code.chars().all(char::is_alphanumeric) {
                reasons.entry(reason.to_owned()).or_default().insert(upper_case(code));
            }
        }
    }
}

/// Converts a name such as `NotFound` to `NOT_FOUND`.
fn upper_case(code: &str) -> String {
    let words = code.char_indices().flat_map(|(at, letter)| {
        let gap = (at > 0 && letter.is_uppercase()).then_some('_');
        gap.into_iter().chain([letter.to_ascii_uppercase()])
    });
    words.collect()
}

#[test]
fn the_table_in_common_proto_lists_the_reasons_of_the_sources() {
    let (listed, mut reasons) = (listed(), Reasons::new());
    given(Path::new(env!("CARGO_MANIFEST_DIR")), &mut reasons);
    assert!(reasons.contains_key("MEMBER_UNKNOWN") && reasons.contains_key("SESSION_UNKNOWN"), "{reasons:?}");
    for (reason, codes) in &reasons {
        let row = listed.get(reason);
        assert!(
            row.is_some_and(|row| codes.is_subset(row)),
            "the table in proto/ringfence/v1/common.proto must have a row for {reason} with {codes:?}, and what the caller may do"
        );
    }
    let stale: Vec<_> = listed.keys().filter(|reason| !reasons.contains_key(*reason)).collect();
    assert!(stale.is_empty(), "nothing gives these reasons of the table any more: {stale:?}");
}

#[test]
fn a_limit_has_its_name_in_the_metadata_and_in_the_message() {
    use tonic_types::StatusExt as _;
    let status = crate::errors::limit_exceeded("value bytes", 8, 9);
    assert_eq!(status.message(), "value bytes is 9, and 8 is the limit");
    assert_eq!(status.get_details_error_info().unwrap().metadata["what"], "value bytes");
}
