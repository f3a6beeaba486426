//! Finds the git commit of this build. Reads `RINGFENCE_COMMIT`, which builds without git history
//! can set, and otherwise asks git.

use std::{env, process::Command};

/// The variable that names the commit.
const VARIABLE: &str = "RINGFENCE_COMMIT";
/// The length of the abbreviated hash.
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    println!("cargo::rerun-if-changed=build.rs");
    let given = env::var(VARIABLE).ok().filter(|commit| !commit.trim().is_empty());
    let commit: Option<String> = given.map(|commit| commit.trim().chars().take(DIGITS).collect()).or_else(of_checkout);
    let version = env::var("CARGO_PKG_VERSION").expect("cargo sets the version");
    println!("cargo::rustc-env=RINGFENCE_BUILT_FROM={}", commit.as_deref().unwrap_or_default());
    let version = commit.map_or(version.clone(), |commit| format!("{version} ({commit})"));
    println!("cargo::rustc-env=RINGFENCE_VERSION={version}");
}

/// The checked-out commit. `None` if these sources aren't in a repository, or git is missing.
fn of_checkout() -> Option<String> {
    // Sources unpacked inside another repository must not report that repository's commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // Rerun when HEAD's reflog changes, which it does with each commit and checkout.
    println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"])?);
    git(&["rev-parse", &format!("--short={DIGITS}"), "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok().map(|text| text.trim().to_owned())
}
