//! Reports tests that can't run on this machine.

use std::{
    env,
    fs::OpenOptions,
    io::{self, Write},
    thread,
};

/// Names the file in which `scripts/test` collects skipped tests.
const REPORT_VARIABLE: &str = "TEST_REPORT";

/// Reports that the current test can't run, and why. The caller then returns.
///
/// `scripts/test` lists skipped tests in its last lines, and `.ci/run` fails if any test was
/// skipped.
///
/// # Panics
/// If the report can't be written.
pub fn skip(reason: &str) {
    let line = format!("skipped: {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // Write to standard error directly, because the test runner hides the output of `eprintln!` in
    // a test that passes.
    io::stderr().write_all(line.as_bytes()).expect("standard error is writable");
    if let Some(path) = env::var_os(REPORT_VARIABLE) {
        let report = OpenOptions::new().create(true).append(true).open(path);
        report.and_then(|mut report| report.write_all(line.as_bytes())).expect("the report is writable");
    }
}

/// On any system but Linux, [skips](skip) the current test and returns true.
#[must_use]
pub fn lacks_linux(needed_for: &str) -> bool {
    let lacks = !cfg!(target_os = "linux");
    if lacks {
        skip(&format!("needs Linux, for {needed_for}"));
    }
    lacks
}
