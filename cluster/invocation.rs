//! The name under which the user has called the local cluster's program.

const SCRIPT: &str = "scripts/cluster";

/// Returns the command that messages suggest: `scripts/cluster` if that script has started this
/// program, and otherwise the name of the installed program.
#[must_use]
pub fn command_name() -> &'static str {
    if std::env::args_os().next().is_some_and(|name| name == SCRIPT) { SCRIPT } else { "ringfence-cluster" }
}
