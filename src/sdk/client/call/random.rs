//! The client's only source of random numbers, so that simulations are reproducible. In the
//! simulation, the numbers come from the run's seed, never from a thread-local generator that
//! outlives the run.

use std::time::Duration;

#[cfg(not(madsim))]
pub(crate) fn random_number() -> u64 {
    rand::random()
}

#[cfg(madsim)]
pub(crate) fn random_number() -> u64 {
    madsim::rand::random()
}

/// Returns a random number below `end`, or 0 if `end` is 0. It is uniform if `end` is far below
/// 2^64.
pub(crate) fn random_below(end: usize) -> usize {
    random_number().checked_rem(end as u64).unwrap_or_default() as usize
}

/// Returns 50–100 % of a pause at random, so that clients that failed together don't retry
/// together.
pub(crate) fn jitter(whole: Duration) -> Duration {
    // Take 53 random bits, which is the precision of an `f64`, and scale them to between 0 and 1.
    let part = (random_number() >> 11) as f64 / (1u64 << 53) as f64;
    whole.mul_f64(0.5 + part / 2.0)
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn jitter_stays_between_half_and_whole() {
        let whole = Duration::from_millis(100);
        for _ in 0..1000 {
            let pause = jitter(whole);
            assert!(pause >= whole / 2 && pause <= whole);
        }
    }

    #[test]
    fn a_number_stays_below_its_end() {
        assert_eq!((random_below(0), random_below(1)), (0, 0));
        for _ in 0..1000 {
            assert!(random_below(3) < 3);
        }
    }
}
