//! Finds the programs under test, and builds them if necessary.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::LazyLock,
};

use ringfence_cluster::binary;

use super::{raw::text, wait::within};

/// The environment variable that holds the path of the `ringfence` binary. [`binary::VARIABLE`]
/// does the same for the server.
const CLI_VARIABLE: &str = "RINGFENCE_CLI";

static BINARIES: LazyLock<(PathBuf, PathBuf)> = LazyLock::new(|| {
    if std::env::var_os(binary::VARIABLE).is_none() || std::env::var_os(CLI_VARIABLE).is_none() {
        build();
    }
    let find = |name, variable| binary::find(name, variable).unwrap_or_else(|error| panic!("{error}"));
    (find("ringfenced", binary::VARIABLE), find("ringfence", CLI_VARIABLE))
});

/// The path of `ringfenced`.
#[must_use]
pub fn server() -> &'static Path {
    &BINARIES.0
}

/// The path of `ringfence`.
#[must_use]
pub fn cli() -> &'static Path {
    &BINARIES.1
}

/// Builds a command without the caller's `RINGFENCE…` environment variables.
pub(crate) fn command(program: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("RINGFENCE") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs `ringfenced` until it exits.
///
/// # Panics
/// If it doesn't exit.
pub async fn ringfenced(arguments: &[&str]) -> Output {
    within("the server to end", command(server()).args(arguments).kill_on_drop(true).output()).await.unwrap()
}

/// Runs [`ringfenced`], and returns its exit code and its standard error.
pub async fn run_server(arguments: &[&str]) -> (Option<i32>, String) {
    let output = ringfenced(arguments).await;
    (output.status.code(), text(&output.stderr))
}

/// The path of `ringfence-cluster`, which `scripts/cluster` calls.
///
/// # Panics
/// If it isn't built.
#[must_use]
pub fn tool() -> PathBuf {
    LazyLock::force(&BINARIES);
    binary::find("ringfence-cluster", "RINGFENCE_CLUSTER_TOOL").unwrap_or_else(|error| panic!("{error}"))
}

/// Builds the programs. Cargo builds a program automatically only for the tests of the program's
/// own package, so for these tests the programs may be missing or stale. The build is quick if
/// nothing has changed.
fn build() {
    let own = std::env::current_exe().expect("a test knows its own binary");
    // The test binary's path is `<target>/<profile>/deps/<test>`.
    let profile = own.ancestors().nth(2).expect("a profile's directory");
    let target = profile.parent().expect("a target directory");
    let name = match profile.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(name) => name,
    };
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // Cargo sets these for a test. ring's build script watches them, so passing them on would
    // rebuild ring and every crate above it.
    let for_tests = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
    let is_for_tests = |name: &str| for_tests.iter().any(|prefix| name.starts_with(prefix));
    let built = Command::new(cargo)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| !name.to_str().is_some_and(is_for_tests)))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .args(["build", "--quiet", "--workspace", "--bin", "ringfenced", "--bin", "ringfence"])
        .args(["--bin", "ringfence-cluster"])
        // Also select a test target. That enables the same features as a test build, so cargo
        // reuses the dependencies that it has already built.
        .args(["--test", "lint", "--profile", name, "--target-dir"])
        .arg(target)
        .status()
        .expect("cargo runs");
    assert!(built.success(), "the programs under test could not be built");
}
