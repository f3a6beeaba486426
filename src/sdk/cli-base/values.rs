//! Parsers for argument values. The parsers for sort orders, revision ranges and names are defined
//! here, and the rest are re-exported from `ringfence_input`.

use std::{ffi::OsString, ops::RangeInclusive};

use clap::builder::{OsStringValueParser, TypedValueParser};
use ringfence_client::SortBy;

pub use ringfence_input::values::*;

/// Parses a listing's sort order, which names fields with the same words as a transaction's
/// comparisons do.
pub fn sort(text: &str) -> Result<SortBy, String> {
    Ok(match text.trim().to_ascii_lowercase().as_str() {
        "key" => SortBy::Key,
        "version" => SortBy::Version,
        "create" => SortBy::CreateRevision,
        "mod" => SortBy::ModRevision,
        "value" => SortBy::Value,
        _ => return Err("the orders are key, version, create, mod and value".to_owned()),
    })
}

/// Parses an inclusive range of revisions: `5..9`, `5..`, `..9`, or `5` alone.
pub fn revisions(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let number = |text: &str, open: u64| match text.trim() {
        "" => Ok(open),
        digits => any_number(digits),
    };
    if first.trim().is_empty() && last.trim().is_empty() {
        return Err("give the first revision, the last one, or both: 5..9, 5.., ..9".to_owned());
    }
    Ok(number(first, 0)?..=number(last, u64::MAX)?)
}

/// Parses the name of a lock or an election. It checks only that the name is UTF-8; the cluster
/// validates the rest.
pub fn name() -> impl TypedValueParser<Value = String> {
    let parse = |name: OsString| name.into_string().map_err(|_| "a name must be valid UTF-8");
    OsStringValueParser::new().try_map(parse)
}
