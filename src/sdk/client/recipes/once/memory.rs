//! Decides how long the cluster remembers a run whose caller has set no time.
//!
//! A job's first runs stay for ever, so a rare job never runs twice. Later runs expire, so a
//! frequent job doesn't fill the state. The clients for Go and Java follow the same rule.

use std::time::Duration;

/// A run stays for ever if at most this many keys begin with its stem. The caller's own claim is
/// one of them. A daily job needs almost three years to reach it.
pub(super) const KEYS_MAX: u64 = 1000;
/// How long later runs last. A week covers machines that start the job days late, because of a
/// wrong clock, a time zone or downtime.
pub(super) const KEEP_LATER: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// A number with this many digits is taken for a year or a time.
const DIGITS_MIN: usize = 4;

/// Returns the beginning that the names of a job's runs share: the name through the first digit of
/// its first long number.
pub(super) fn stem(name: &[u8]) -> Option<&[u8]> {
    let start = name.windows(DIGITS_MIN).position(|digits| digits.iter().all(u8::is_ascii_digit))?;
    Some(&name[..=start])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stem_ends_with_the_first_digit_of_the_first_long_number() {
        for (name, expected) in [
            ("tick/2027-01-05T13:55", Some("tick/2")),
            ("s3/v100/1799157300", Some("s3/v100/1")),
            ("2027", Some("2")),
            ("migration/123", None),
            ("", None),
        ] {
            assert_eq!(stem(name.as_bytes()), expected.map(str::as_bytes), "{name}");
        }
    }
}
