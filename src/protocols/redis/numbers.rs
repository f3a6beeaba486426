//! Reads and writes numbers as Redis does.

use std::ops::Range;

/// Parses an integer. Like Redis, it refuses blanks, a plus sign and leading zeros.
pub fn integer(text: &[u8]) -> Option<i64> {
    let is_canonical = matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    std::str::from_utf8(text).ok().filter(|_| is_canonical)?.parse().ok()
}

/// Reads a floating-point number, which may be infinite.
pub fn float(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// Formats a number as the shortest text that parses back to the same number.
pub fn show(number: f64) -> String {
    if number == 0.0 || !number.is_finite() || (1e-4..1e17).contains(&number.abs()) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    if text.contains("e-") { text } else { text.replace('e', "e+") }
}

/// Converts the inclusive indexes `first` and `last` into a range within `len` elements. Negative
/// indexes count from the end.
pub fn places(first: i64, last: i64, len: usize) -> Range<usize> {
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    let place = |index: i64| if index < 0 { index + len } else { index };
    let (start, end) = (place(first).max(0), place(last).min(len - 1) + 1);
    if start < end { start as usize..end as usize } else { 0..0 }
}
