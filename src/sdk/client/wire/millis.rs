//! Durations as the protocol has them.

use std::time::Duration;

/// Whole milliseconds, rounded up: nothing that was asked for is cut short to nothing. And times
/// that differ by microseconds alone are the same header, which HTTP/2 sends and keeps once.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_told_in_whole_milliseconds_and_never_shorter() {
        for (us, ms) in [(0, 0), (1, 1), (4_999_001, 5000), (5_000_000, 5000)] {
            assert_eq!(millis(Duration::from_micros(us)), ms);
        }
        assert_eq!(millis(Duration::MAX), u64::MAX);
    }
}
