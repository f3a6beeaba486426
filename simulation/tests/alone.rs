//! Runs a test that compares two worlds in a process of its own. If other tests run worlds on other
//! threads, two tasks sometimes wake in a different order. The reason is unknown.

use std::process::Command;

/// The environment variable that marks the child process.
const ALONE: &str = "RINGFENCE_TEST_ALONE";

/// Returns true in a process that runs only this test. Otherwise starts such a process, waits for
/// it, and returns false.
///
/// # Panics
/// If the test fails there.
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
