//! Checks a recorded history with the simulation's checkers.

use ringfence_simulation::{checkers, history::History};

/// Runs all checkers on a history.
///
/// # Panics
/// If a guarantee was violated.
pub fn check_history(history: &History) {
    let broken = checkers::check(history).broken;
    let all: Vec<String> = broken.iter().map(|broken| format!("{}: {}", broken.checker, broken.what)).collect();
    assert!(all.is_empty(), "{}", all.join("\n"));
}
