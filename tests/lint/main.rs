//! Project rules that neither the compiler nor clippy checks: allowed dependencies, the lengths of
//! files and functions, top-level entries, and forbidden words.
//!
//! Each test names every place that breaks its rule, not only the first.

mod comments;
mod crates;
mod cycles;
mod imports;
mod measure;
mod plants;
mod rooms;
mod tree;
mod tunables;

use tree::{Source, root, sources};

/// Maximum lines of code in a file, so that each file has one job. Blank lines and comments don't
/// count.
const FILE_LINES_MAX: usize = 450;
/// Maximum lines of code in a function, from its signature to its closing brace, so that each
/// function does one thing. Blank lines and comments don't count.
const FUNCTION_LINES_MAX: usize = 90;
/// Maximum lines in the engine that switch code off or change a constant under madsim. The
/// simulation can't find a mistake in code that it doesn't run.
const SWITCHES_MAX: usize = 16;

/// The files and folders that are allowed at the repository's top level, apart from those that git
/// ignores.
const TOP_LEVEL: &[&str] = &[
    ".ci",
    ".dockerignore",
    ".git",
    ".gitattributes",
    ".github",
    ".gitignore",
    "CHANGELOG.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "clippy.toml",
    "cluster",
    "deny.toml",
    "docs",
    "packaging",
    "proto",
    "rust-toolchain.toml",
    "rustfmt.toml",
    "scripts",
    "simulation",
    "src",
    "tests",
];
/// Top-level entries that programs create, and git ignores.
const LEFT_BEHIND: &[&str] = &[".DS_Store", ".ringfence", "target"];

/// Words forbidden in source files, each with its meaning. Each word is split in two, so that this
/// file doesn't break the rule itself.
const FORBIDDEN: &[(&str, &str, &str)] = &[
    ("#[ign", "ore", "a test that never runs"),
    ("println!(\"skip", "ped", "a skip that nobody sees; call `ringfence_harness::skip`"),
    ("apt-", "get ", "only `.ci/run` installs packages"),
];

/// The paths that may refer to openraft: the raft crate, and the tests that work on the log's files
/// without a server.
const KNOWS_OPENRAFT: &[&str] = &["src/engine/raft/", "tests/power/", "tests/lint"];
/// The paths that may name sled: the log engine, and its crash tests, which open the database
/// directly.
const KNOWS_SLED: &[&str] =
    &["src/engine/raft/storage/backends/sled.rs", "src/engine/raft/storage/backends/sled_tests.rs", "tests/lint"];

#[test]
fn no_file_is_too_long() {
    let long = sources().into_iter().filter_map(|source| {
        let lines = measure::code_lines(&source.text);
        (lines > FILE_LINES_MAX).then(|| format!("{}: {lines} lines of code", source.path))
    });
    none_of(long, &format!("A file has at most {FILE_LINES_MAX} lines of code; split it by what it tells."));
}

#[test]
fn no_function_is_too_long() {
    let all = sources();
    let long = all.iter().flat_map(|source| {
        let too_long =
            measure::functions(&source.text).into_iter().filter(|function| function.lines > FUNCTION_LINES_MAX);
        too_long.map(|function| format!("{}:{}: {} lines of code", source.path, function.begins, function.lines))
    });
    none_of(long, &format!("A function has at most {FUNCTION_LINES_MAX} lines of code."));
}

#[test]
fn nothing_forbidden_stays() {
    let all = sources();
    let found = all.iter().flat_map(|source| {
        measure::code(&source.text).flat_map(move |(number, line)| {
            let words = FORBIDDEN.iter().filter(move |(first, second, _)| line.contains(&format!("{first}{second}")));
            words.map(move |(first, second, why)| format!("{}:{number}: {first}{second}: {why}", source.path))
        })
    });
    none_of(found, "These words don't stay in the code.");
}

#[test]
fn the_simulation_runs_the_engine_that_ships() {
    let all = sources();
    let switches = all.iter().filter(|source| source.path.starts_with("src/engine/")).flat_map(|source| {
        let lines = (1..).zip(source.text.lines());
        let switched = lines.filter(|(_, line)| line.contains("not(madsim)") || line.contains("cfg!(madsim)"));
        switched.map(|(number, _): (usize, _)| format!("{}:{number}", source.path))
    });
    let switches: Vec<String> = switches.collect();
    assert!(switches.len() <= SWITCHES_MAX, "Replace only sockets, files and threads in the simulation: {switches:#?}");
}

#[test]
fn a_plant_is_one_line() {
    none_of(plants::violations(&sources()), "A plant is one line, and changes no type; move the rest to mistakes.rs.");
}

#[test]
fn the_top_level_is_fixed() {
    let unknown = tree::names_in(&root())
        .into_iter()
        .filter(|name| !TOP_LEVEL.contains(&name.as_str()) && !LEFT_BEHIND.contains(&name.as_str()));
    none_of(unknown, "The top level is fixed: put this into one of its folders.");
}

#[test]
fn crates_depend_only_downwards() {
    none_of(crates::forbidden_dependencies(), "The groups import only downwards; see docs/architecture.md.");
}

#[test]
fn no_crate_is_inside_another() {
    none_of(crates::nested_crates(), "A folder is a group or a crate, never both.");
}

#[test]
fn one_crate_names_openraft() {
    none_of(naming(&sources(), &["openraft", "openraft_rt"], KNOWS_OPENRAFT), "Only src/engine/raft names openraft.");
}

#[test]
fn one_file_names_sled() {
    none_of(naming(&sources(), &["sled"], KNOWS_SLED), "sled is known only to the log engine's file for it.");
}

#[test]
fn services_do_not_name_each_other() {
    none_of(crates::services_that_look_sideways(&sources()), "A service goes down through `ringfence_service`.");
}

#[test]
fn the_clients_layers_look_down() {
    none_of(
        crates::empty_client_layers(&sources()),
        "These layers of the client aren't where the rule looks for them.",
    );
    none_of(crates::client_layers_that_look_up(&sources()), "A layer of the client names only those below it.");
}

#[test]
fn files_import_in_no_circle() {
    none_of(cycles::violations(&sources()), "No import cycles: move the shared part into a file below both.");
}

#[test]
fn rooms_are_small_and_import_downwards() {
    none_of(
        rooms::violations(&sources()),
        "A crate's first page lists its rooms, from the top; see docs/architecture.md.",
    );
}

#[test]
fn comments_are_plain() {
    none_of(
        comments::violations(&sources()),
        "Comments wrap at 100 columns, and their sentences begin with the actor.",
    );
}

#[test]
fn the_api_reference_is_current() {
    let check = std::process::Command::new(root().join("scripts/api-reference")).arg("check").output();
    let check = check.expect("the script runs");
    assert!(check.status.success(), "{}", String::from_utf8_lossy(&check.stderr));
}

#[test]
fn the_simulation_checks_all_debug_assertions() {
    let of = |path: &str| [Source { path: path.to_owned(), text: "debug_assert!(ready);\n".to_owned() }];
    assert_eq!(crates::unsimulated_assertions(&of("src/engine/codec/lib.rs")).len(), 1);
    none_of(
        crates::unsimulated_assertions(&sources()),
        "Give these crates `debug-assertions = true` under `[profile.simulation.package]` in Cargo.toml.",
    );
}

#[test]
fn the_core_is_pure() {
    none_of(impure(&sources()), "The core knows no clock, file, thread or network.");
}

#[test]
fn branches_of_a_select_have_an_order() {
    none_of(
        drawn_selects(&sources()),
        "Write `biased;` first, and order the branches by priority. Otherwise tokio polls them in a random order.",
    );
}

/// In code that the simulation runs, finds each `select!` that picks its branch at random.
fn drawn_selects(sources: &[Source]) -> Vec<String> {
    let outside = [
        "src/tools/bench/",
        "src/tools/versus/",
        "src/sdk/client/examples/",
        "src/tools/cli/",
        "src/extras/cli/",
        "tests/",
    ];
    let inside = sources.iter().filter(|source| !outside.iter().any(|path| source.path.starts_with(path)));
    let lines = inside.flat_map(|source| {
        let lines: Vec<(usize, &str)> = measure::code(&source.text).collect();
        let drawn = lines.windows(2).filter(|pair| pair[0].1.contains("select! {") && pair[1].1.trim() != "biased;");
        drawn.map(|pair| format!("{}:{}", source.path, pair[0].0)).collect::<Vec<_>>()
    });
    lines.collect()
}

/// Finds lines that name one of `crates`, in files whose paths don't begin with a prefix in `may`.
fn naming(sources: &[Source], crates: &[&str], may: &[&str]) -> Vec<String> {
    let others = sources.iter().filter(|source| !may.iter().any(|path| source.path.starts_with(path)));
    let lines = others.flat_map(|source| {
        let named = |line: &str| crates.iter().any(|name| measure::names_crate(line, name));
        let lines = measure::statements(&source.text).into_iter().filter(move |(_, line)| named(line));
        lines.map(|(number, line)| format!("{}:{number}: {line}", source.path))
    });
    lines.collect()
}

/// Finds lines of the core that use a clock, file, thread, network or process.
fn impure(sources: &[Source]) -> Vec<String> {
    let outside = ["std::fs", "std::net", "std::thread", "std::time", "std::env", "std::process"];
    let core = sources.iter().filter(|source| source.path.starts_with("src/engine/core/") && !source.is_test());
    let lines = core.flat_map(|source| {
        let lines = measure::code(&source.text).filter(|(_, line)| outside.iter().any(|name| line.contains(name)));
        lines.map(|(number, line)| format!("{}:{number}: {}", source.path, line.trim()))
    });
    lines.collect()
}

#[test]
fn forbidden_crates_selects_and_clocks_are_found() {
    let of = |path: &str, text: &str| [Source { path: path.to_owned(), text: text.to_owned() }];
    let openraft = "use openraft::Config;\n";
    assert_eq!(naming(&of("src/engine/service/reader/mod.rs", openraft), &["openraft"], KNOWS_OPENRAFT).len(), 1);
    assert_eq!(naming(&of("src/engine/raft/node/mod.rs", openraft), &["openraft"], KNOWS_OPENRAFT), [""; 0]);
    assert_eq!(
        naming(&of("src/engine/raft/storage/backends/disk.rs", "use sled::Db;\n"), &["sled"], KNOWS_SLED).len(),
        1
    );
    let select = |first: &str| of("src/engine/service/reader/mod.rs", &format!("tokio::select! {{\n    {first}\n}}\n"));
    assert_eq!(drawn_selects(&select("() = one => {}")).len(), 1);
    assert_eq!(drawn_selects(&select("biased;")), [""; 0]);
    assert_eq!(impure(&of("src/engine/core/step.rs", "let now = std::time::Instant::now();\n")).len(), 1);
}

#[track_caller]
fn none_of(found: impl IntoIterator<Item = String>, rule: &str) {
    let found: Vec<String> = found.into_iter().collect();
    assert!(found.is_empty(), "{rule}\n  {}", found.join("\n  "));
}
