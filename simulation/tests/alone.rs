//! Runs a test in a process of its own. Tests that compare two worlds need this: if other tests run
//! worlds on other threads of the same process, two tasks sometimes wake in a different order.
//! `docs/testing.md` names the likely reason.

use std::process::Command;

/// The environment variable that marks the child process.
const ALONE: &str = "RINGFENCE_TEST_ALONE";

/// Returns true if this is the child process that runs only this test. Otherwise starts that child
/// process, waits for it, and returns false.
///
/// # Panics
/// If the test fails in the child process.
pub(crate) fn alone(test: &str) -> bool {
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let own = std::env::current_exe().expect("this program");
    let output = Command::new(own).args(["--exact", test]).env(ALONE, "1").output().expect("a process");
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && told.contains("1 passed"), "{told}{}", String::from_utf8_lossy(&output.stderr));
    false
}
