//! Assertions that only tests and the simulation check.
//!
//! A release build aborts on a panic. So `assert!` is for cheap checks that only a bug in this
//! process can fail. A check that trusts another member or the disk belongs here.

/// Like `debug_assert!`, but the simulation checks it too, although it builds this crate without
/// debug assertions.
macro_rules! assert_in_tests {
    ($($arguments:tt)+) => {
        if cfg!(any(debug_assertions, madsim)) {
            assert!($($arguments)+);
        }
    };
}

pub(crate) use assert_in_tests;
