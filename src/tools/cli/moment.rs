//! Parses a point in the past, as people type it.

use std::time::UNIX_EPOCH;

use ringfence_input::values::{bare, duration};

const DAY_MS: i64 = 24 * 3600 * 1000;
const FORMS: &str = "give an age such as 2h, or a time in UTC such as 03:00, 2026-03-01 or 2026-03-01T03:00:00+01:00";

/// Returns milliseconds since 1970.
pub fn parse(text: &str) -> Result<u64, String> {
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    match at(bare(text), now_ms) {
        None => Err(FORMS.to_owned()),
        Some(wall_ms) if wall_ms > now_ms => {
            Err("that is in the future; a time without an offset is in UTC".to_owned())
        }
        Some(wall_ms) => Ok(wall_ms.try_into().unwrap_or(0)),
    }
}

fn at(text: &str, now_ms: i64) -> Option<i64> {
    let text = text.to_ascii_lowercase();
    // As an age, such a number of seconds would be over thirty years.
    if let Ok(epoch_s @ 1_000_000_000..) = text.trim_start_matches('@').parse::<i64>() {
        return epoch_s.checked_mul(1000);
    }
    if let Ok(age) = duration(text.trim_end_matches(" ago")) {
        return Some(now_ms.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)));
    }
    let dated = text.split_at_checked(10).and_then(|(date, rest)| Some((rfc3339(&format!("{date}T00:00:00Z"))?, rest)));
    match dated {
        Some((midnight_ms, "")) => Some(midnight_ms),
        Some((midnight_ms, time)) => Some(midnight_ms + time_of_day(time.strip_prefix(['t', ' '])?)?),
        // The clock last showed this time today or yesterday.
        None => Some(now_ms - (now_ms - time_of_day(&text)?).rem_euclid(DAY_MS)),
    }
}

/// Reads a time with an optional offset, as milliseconds after midnight in UTC.
fn time_of_day(text: &str) -> Option<i64> {
    let text = text.trim_end_matches("utc").trim_end_matches('z');
    let Some((time, offset)) = text.split_once(['+', '-']) else { return clock(text) };
    let offset_ms = offset_ms(offset.trim())?;
    Some(clock(time.trim_end().trim_end_matches("utc"))? + if text.contains('+') { -offset_ms } else { offset_ms })
}

/// Reads `1`, `01`, `1:00`, `01:00` or `0100`. It refuses `130`, which may mean 1:30 or 13:00.
fn offset_ms(text: &str) -> Option<i64> {
    let (hours, minutes) = match text.split_once(':') {
        Some(parts) => parts,
        None if text.len() <= 2 => (text, "00"),
        None => text.split_at_checked(2)?,
    };
    clock(&format!("{hours}:{minutes}")).filter(|_| !hours.is_empty() && minutes.len() == 2)
}

fn clock(text: &str) -> Option<i64> {
    let (hours, rest) = text.trim().split_once(':')?;
    let seconds = if rest.contains(':') { "" } else { ":00" };
    rfc3339(&format!("1970-01-01T{hours:0>2}:{rest}{seconds}Z"))
}

fn rfc3339(text: &str) -> Option<i64> {
    Some(humantime::parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_means_what_it_says_or_is_refused() {
        let minutes_east = |offset| time_of_day(&format!("00:00{offset}")).map(|ms| -ms / 60_000);
        for offset in ["+1", "+01", "+1:00", "+01:00", "+0100", " +1", " + 1", " utc+1", " +0100 utc"] {
            assert_eq!(minutes_east(offset), Some(60), "{offset}");
        }
        for (offset, minutes) in [("-2", -120), ("-8", -480), ("+10", 600), ("+5:30", 330), ("-0330", -210)] {
            assert_eq!(minutes_east(offset), Some(minutes), "{offset}");
        }
        for offset in ["+", "+:30", "+1:", "+1:3", "+130", "+5.5", "+24", "+01:60", "+-1", "-+1", "+0:1:0", "+é"] {
            assert_eq!(minutes_east(offset), None, "{offset}");
        }
    }

    #[test]
    fn ages_dates_and_times_mean_the_same_moment() {
        let now_ms = rfc3339("2026-03-02T01:00:00Z").unwrap();
        let expected = rfc3339("2026-03-01T03:00:00Z");
        let dated =
            ["2026-03-01 03:00", "2026-03-01T03:00:00.000Z", "2026-03-01T04:00+01:00", "2026-02-28 22:00 -0500"];
        for text in ["22h", "22H ago", "1772334000", "@1772334000", "3:00", "03:00:00 UTC"].into_iter().chain(dated) {
            assert_eq!(at(text, now_ms), expected, "{text}");
        }
        assert_eq!(at("2026-03-02", now_ms), Some(now_ms - 3_600_000));
        for text in ["", "soon", "25:00", "2026-02-30", "01.03.2026", "ééééé:ééééé"] {
            assert_eq!(at(text, now_ms), None, "{text}");
        }
    }
}
