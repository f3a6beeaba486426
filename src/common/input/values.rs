//! Parses durations, numbers, session ids and tokens as people type them and as environment files
//! pass them: with blanks, with quotes, or in capitals.
//!
//! Unambiguous input is accepted. Otherwise the error is a sentence that names the cause, and the
//! caller puts the option's name before that sentence.

use std::{ops::RangeInclusive, time::Duration};

/// The longest duration. A much longer one would overflow an `Instant`.
const DURATION_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Maximum number of hex digits in a session id.
const HEX_DIGITS_MAX: usize = 16;

/// Removes surrounding blanks and byte-order marks.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}')
}

/// Like [`trim`], and removes the quotes that remain around a value from an environment file.
pub fn bare(text: &str) -> &str {
    let text = trim(text);
    let inner = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    inner.map_or(text, trim)
}

/// Reads `10s`, `1m 30s`, `500ms`, `1.5h`. A bare number means seconds, as for `sleep` and
/// `timeout`.
pub fn duration(text: &str) -> Result<Duration, String> {
    const FORMS: &str = "write for example 500ms, 10s, 1m30s";
    let text = bare(text);
    if text.starts_with(['-', '\u{2212}']) {
        return Err(format!("a time can't be negative; {FORMS}"));
    }
    if ["∞", "inf", "infinite", "infinity", "forever"].contains(&text.to_lowercase().as_str()) {
        return Ok(DURATION_MAX);
    }
    let mut units = text.split(|letter: char| !letter.is_alphabetic());
    if units.any(|unit| unit == "M") {
        return Err("`M` may be minutes or months; write for example 5min or 5months".to_owned());
    }
    let number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let parsed = if number { format!("{text}s") } else { text.to_lowercase() };
    let duration = sum_of_terms(&parsed).map_err(|error| format!("{error}; {FORMS}"))?;
    Ok(duration.min(DURATION_MAX))
}

/// Adds up terms such as `1m` and `30s`. humantime gets one at a time, because it panics if its own
/// sum reaches exactly 2^64 seconds.
fn sum_of_terms(mut text: &str) -> Result<Duration, humantime::DurationError> {
    let mut sum = Duration::ZERO;
    loop {
        let unit = text.find(char::is_alphabetic).unwrap_or(text.len());
        let end = text[unit..].find(|letter: char| letter.is_ascii_digit()).map_or(text.len(), |digit| unit + digit);
        let (term, rest) = text.split_at(end);
        sum = sum.saturating_add(humantime::parse_duration(term)?);
        if rest.is_empty() {
            return Ok(sum);
        }
        text = rest;
    }
}

/// Like [`duration`], but refuses zero.
pub fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        Duration::ZERO => Err("it must be greater than zero; write for example 500ms, 10s, 1m30s".to_owned()),
        duration => Ok(duration),
    }
}

/// Makes a parser for whole numbers within a range.
pub fn number<N: TryFrom<u64>>(range: RangeInclusive<u64>) -> impl Fn(&str) -> Result<N, String> + Clone {
    move |text| {
        let text = bare(text);
        let digits = text.strip_prefix('+').unwrap_or(text);
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("write a whole number in plain digits, for example 1000".to_owned());
        }
        // A number that overflows 64 bits is reported as out of range, too.
        let number = digits.parse().ok().filter(|number| range.contains(number));
        number.and_then(|number| N::try_from(number).ok()).ok_or_else(|| match *range.end() {
            u64::MAX => format!("it must be a number from {} to 2^64 - 1", range.start()),
            end => format!("it must be a number from {} to {end}", range.start()),
        })
    }
}

/// Reads any unsigned 64-bit number, such as a token, a revision or a count.
pub fn any_number(text: &str) -> Result<u64, String> {
    number(0..=u64::MAX)(text)
}

/// Reads a session id: up to 16 hex digits, as Ringfence prints it, or 17 to 19 decimal digits, as
/// gRPC tools show it.
pub fn session_id(text: &str) -> Result<u64, String> {
    match session_id_or_none(text)? {
        0 => Err("no session has the id 0; `ringfence session list` shows the ids".to_owned()),
        id => Ok(id),
    }
}

/// Like [`session_id`], but accepts 0 for no session.
pub fn session_id_or_none(text: &str) -> Result<u64, String> {
    const FORMS: &str =
        "a session's id is up to 16 hex digits, as `ringfence session list` prints it, or 17 to 19 decimal ones";
    let text = bare(text);
    let prefixed = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    let digits = prefixed.unwrap_or(text);
    let radix = if prefixed.is_some() || digits.len() <= HEX_DIGITS_MAX { 16 } else { 10 };
    if digits.is_empty() {
        return Err(format!("it is empty; {FORMS}"));
    }
    if let Some(odd) = digits.chars().find(|digit| !digit.is_digit(radix)) {
        let cause = match odd.is_ascii_hexdigit() {
            true => format!("it has {} characters", digits.len()),
            false => format!("`{}` is not a digit", odd.escape_debug()),
        };
        return Err(format!("{cause}; {FORMS}"));
    }
    match u64::from_str_radix(digits, radix) {
        Ok(id) if id <= i64::MAX as u64 => Ok(id),
        _ => Err(format!("it is too large; {FORMS}")),
    }
}

/// Reads `NAME=TOKEN`. Splits at the last `=`, so the name itself may contain `=`.
pub fn holds(text: &str) -> Result<(String, u64), String> {
    let form = || "write NAME=TOKEN, for example jobs/nightly=42".to_owned();
    let (name, token) = text.rsplit_once('=').ok_or_else(form)?;
    if name.is_empty() {
        return Err(form());
    }
    Ok((name.to_owned(), any_number(token).map_err(|_| form())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_type_them() {
        let cases = [
            ("500ms", 500),
            ("10", 10_000),
            (" 10 s ", 10_000),
            ("10S", 10_000),
            ("\"10s\"", 10_000),
            ("' 10s'\r\n", 10_000),
            ("1.5s", 1500),
            ("0.25", 250),
            ("1m 30s", 90_000),
            ("2min", 120_000),
            ("2 Minutes", 120_000),
            ("0", 0),
            ("0s", 0),
        ];
        for (text, ms) in cases {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for endless in ["∞", "Forever", "5000years"] {
            assert_eq!(duration(endless), Ok(DURATION_MAX), "{endless}");
        }
    }

    #[test]
    fn a_sum_beyond_the_range_of_durations_is_the_longest_one() {
        for text in ["18446744073709551615s1000000000ns", "0.5s 18446744073709551615.5s"] {
            assert_eq!(duration(text), Ok(DURATION_MAX), "{text}");
        }
    }

    #[test]
    fn an_invalid_duration_is_refused_with_the_cause() {
        let cases = [
            ("", "empty"),
            ("-1s", "negative"),
            ("−1s", "negative"),
            ("5M", "months"),
            ("1M30S", "months"),
            ("1 fortnight", "fortnight"),
            ("1,5s", "10s"),
            ("10s;", "10s"),
            ("99999999999999999999", "too large"),
        ];
        for (text, cause) in cases {
            let error = duration(text).expect_err(text);
            assert!(error.contains(cause), "{text}: {error}");
        }
        assert!(positive_duration("0").expect_err("nothing").contains("greater than zero"));
    }

    #[test]
    fn numbers_are_plain_digits_within_their_range() {
        let limit = number::<u32>(1..=1000);
        for text in ["12", " 12", "+12", "\"12\"", "012"] {
            assert_eq!(limit(text), Ok(12), "{text}");
        }
        for text in ["", "1_000", "1,000", "0x10", "-5", "1e3", "12 13", "1.0"] {
            assert!(limit(text).expect_err(text).contains("plain digits"), "{text}");
        }
        for text in ["0", "1001", "99999999999999999999"] {
            assert_eq!(limit(text), Err("it must be a number from 1 to 1000".to_owned()), "{text}");
        }
        assert_eq!(any_number("18446744073709551615"), Ok(u64::MAX));
    }

    #[test]
    fn sessions_are_named_in_hex_or_as_grpc_shows_them() {
        for text in ["000000000000001f", "1F", "0x1f", "0X000000000000001F", " \"1f\" "] {
            assert_eq!(session_id(text), Ok(0x1f), "{text}");
        }
        assert_eq!(
            session_id("1234567890123456"),
            Ok(0x1234_5678_9012_3456),
            "sixteen digits are hex, as they always were"
        );
        assert_eq!(session_id("11112222333344445"), Ok(11_112_222_333_344_445));
        assert_eq!(session_id("9223372036854775807"), Ok(i64::MAX as u64));
        assert_eq!(session_id_or_none("0"), Ok(0));
    }

    #[test]
    fn an_invalid_session_id_is_refused_with_the_cause() {
        let cases = [
            ("", "it is empty"),
            ("0x", "it is empty"),
            ("0", "no session has the id 0"),
            ("+1", "`+` is not a digit"),
            ("12g", "`g` is not a digit"),
            ("1f0c9a7b-e23d", "`-` is not a digit"),
            ("1f0c9a7be23d44551", "it has 17 characters"),
            ("8000000000000000", "it is too large"),
            ("9223372036854775808", "it is too large"),
            ("99999999999999999999999", "it is too large"),
        ];
        for (text, cause) in cases {
            let error = session_id(text).expect_err(text);
            assert!(error.starts_with(cause), "{text}: {error}");
        }
    }

    #[test]
    fn the_last_equals_sign_separates_lock_and_token() {
        assert_eq!(holds("a=b=12"), Ok(("a=b".to_owned(), 12)));
        for wrong in ["a", "=1", "a=", "a=x", "a=-1"] {
            assert!(holds(wrong).is_err(), "{wrong}");
        }
    }
}
