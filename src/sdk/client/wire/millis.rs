//! Converts durations to the protocol's milliseconds.

use std::time::Duration;

/// Rounds up to whole milliseconds, so that a short time never becomes zero. Rounding also gives
/// nearly equal timeouts the same header value, and HTTP/2 compresses repeated values.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_up_to_whole_milliseconds() {
        for (us, ms) in [(0, 0), (1, 1), (4_999_001, 5000), (5_000_000, 5000)] {
            assert_eq!(millis(Duration::from_micros(us)), ms);
        }
        assert_eq!(millis(Duration::MAX), u64::MAX);
    }
}
