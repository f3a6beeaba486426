//! The git commit that the running program was built from.
//!
//! The program sets the commit at startup. If the commit were compiled into this library, cargo
//! would rebuild the whole server after each commit.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets the commit. Later calls change nothing.
pub fn set_commit(commit: &'static str) {
    let _ = COMMIT.set(commit);
}

/// Returns the commit; empty if it is unknown.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}
