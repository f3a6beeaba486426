//! The allowed dependencies between crates and modules.

use std::collections::BTreeMap;

use toml::{Table, Value};

use crate::{
    measure,
    tree::{Source, manifests, root},
};

/// The groups of crates. A crate may depend on crates in its own group, and in the groups listed
/// for that group.
const GROUPS: &[(&str, &[&str])] = &[
    ("src/server/", &["src/protocols/", "src/engine/", "proto/", "src/common/"]),
    ("src/protocols/", &["src/engine/", "proto/", "src/common/"]),
    ("src/engine/", &["proto/", "src/common/"]),
    ("src/tools/", &["src/extras/", "src/sdk/", "proto/", "src/common/"]),
    ("src/bindings/", &["src/extras/patterns/", "src/sdk/", "proto/", "src/common/"]),
    ("src/extras/", &["src/sdk/", "proto/", "src/common/"]),
    ("src/sdk/", &["proto/", "src/common/"]),
    ("proto/", &["src/common/"]),
    ("src/common/", &[]),
    ("cluster/", &["src/", "proto/"]),
    ("simulation/", &["src/", "proto/"]),
    ("tests/", &["simulation/", "cluster/", "src/", "proto/"]),
];

/// Crates for network protocols and for log storage. Crates that hold pure logic must not use them.
const PROTOCOLS_AND_LOGS: &[&str] =
    &["axum", "http", "hyper", "openraft", "openraft-rt", "ringfence-raft", "sled", "tonic", "tonic-types", "tower"];

/// Dependencies that `GROUPS` would allow, but that the crates in these folders must not have.
const NEVER: &[(&str, &[&str])] = &[
    ("src/engine/core/", PROTOCOLS_AND_LOGS),
    ("src/engine/codec/", PROTOCOLS_AND_LOGS),
    ("src/engine/replica/", PROTOCOLS_AND_LOGS),
    ("src/engine/consensus/", PROTOCOLS_AND_LOGS),
    ("src/engine/service/", PROTOCOLS_AND_LOGS),
    ("src/engine/raft/", &["ringfence-service"]),
    // A protocol reaches Raft through the service, and knows no other protocol.
    (
        "src/protocols/",
        &["ringfence-raft", "ringfence-grpc", "ringfence-etcd", "ringfence-http", "ringfence-zookeeper"],
    ),
    // The command line reaches the extras only through their commands.
    ("src/tools/cli/", &["ringfence-gateway", "ringfence-patterns"]),
    // Applications link the patterns without the gateway.
    ("src/extras/patterns/", &["ringfence-gateway"]),
    // The client must have few dependencies, since applications link it.
    ("src/sdk/client/", &["imbl", "openraft", "openraft-rt", "sled", "zstd"]),
];
/// The only crates that may depend on the command line's libraries.
const COMMAND_LINE: &[&str] = &["src/tools/cli/", "src/extras/cli/"];
/// The only crates that the pure core may depend on.
const CORE_MAY_USE: &[&str] = &["bytes", "imbl", "thiserror", "xxhash-rust"];

/// The modules that implement the gRPC services. They must not use each other, but may use any
/// other module of their crate.
const SERVICES: &[&str] = &["access", "cluster", "election", "kv", "lock", "session", "watch"];

/// The layers of the client, lowest first. A layer may use only the layers listed before it.
const CLIENT: &[&str] = &["wire", "call", "session", "api", "recipes", "environment"];

/// The folder of each of our crates, with a final slash, by package name.
fn folders() -> BTreeMap<String, String> {
    let named = manifests().into_iter().filter_map(|manifest| {
        let table: Table = toml::from_str(&manifest.text).expect("a manifest is TOML");
        let name = table.get("package")?.get("name")?.as_str()?.to_owned();
        Some((name, manifest.path.trim_end_matches("Cargo.toml").to_owned()))
    });
    named.collect()
}

/// Finds dependencies that break a rule, and crates that belong to no group.
pub fn forbidden_dependencies() -> Vec<String> {
    let folders = folders();
    // The packages for Python and Node belong to no group. They sit directly in `src`, because
    // people install them by path.
    let ruled = manifests()
        .into_iter()
        .filter(|manifest| !["src/python/Cargo.toml", "src/node/Cargo.toml"].contains(&manifest.path.as_str()));
    ruled
        .flat_map(|manifest| forbidden_in(&folders, manifest.path.trim_end_matches("Cargo.toml"), &manifest.text))
        .collect()
}

/// Finds crates whose folder is inside another crate's folder.
pub fn nested_crates() -> Vec<String> {
    let folders = folders();
    let is_nested = |inner: &&String| folders.values().any(|outer| outer != *inner && inner.starts_with(outer));
    folders.values().filter(is_nested).cloned().collect()
}

fn forbidden_in(folders: &BTreeMap<String, String>, folder: &str, manifest: &str) -> Vec<String> {
    let Some((group, below)) = GROUPS.iter().find(|(group, _)| folder.starts_with(group)) else {
        return vec![format!("{folder} is in no group")];
    };
    let manifest: Table = toml::from_str(manifest).expect("a manifest is TOML");
    let mut dependencies = Vec::new();
    gather("", &manifest, &mut dependencies);
    let forbidden = dependencies.into_iter().filter(|(table, name)| {
        let for_tests = table.contains("dev-dependencies");
        match (name.as_str(), folders.get(name)) {
            (name, _) if NEVER.iter().any(|(path, never)| folder.starts_with(path) && never.contains(&name)) => true,
            ("ringfence-client-fake", _) => !for_tests,
            ("ringfence-cli-base" | "ringfence-extras-cli", _) => !COMMAND_LINE.contains(&folder),
            ("ringfence-probes", _) => folder != "simulation/" && !table.contains("cfg(madsim)"),
            ("ringfence-proto", _) if folder == "src/common/link/" => !for_tests,
            (name, _) if folder == "src/engine/core/" => !for_tests && !CORE_MAY_USE.contains(&name),
            (_, Some(ours)) => !ours.starts_with(group) && !below.iter().any(|lower| ours.starts_with(lower)),
            (_, None) => false,
        }
    });
    forbidden.map(|(table, name)| format!("{folder}Cargo.toml: [{table}] {name}")).collect()
}

/// Finds lines in which one gRPC service refers to another.
pub fn services_that_look_sideways(sources: &[Source]) -> Vec<String> {
    let services = sources.iter().filter_map(|source| {
        let path = source.path.strip_prefix("src/protocols/grpc/")?;
        let own = path.split(['/', '.']).next()?;
        SERVICES.contains(&own).then_some((source, own))
    });
    let found = services.flat_map(|(source, own)| {
        let sideways = move |statement: &str| {
            SERVICES.iter().filter(|service| **service != own).any(|service| {
                let ways = ["crate", "super"].map(|root| format!("{root}::{service}::"));
                ways.iter().any(|way| statement.contains(way))
            })
        };
        let statements = measure::statements(&source.text).into_iter().filter(move |(_, line)| sideways(line));
        statements.map(|(number, statement)| format!("{}:{number}: {statement}", source.path))
    });
    found.collect()
}

/// Finds layers of the client that have no file. The layer rule would silently check nothing for
/// such a layer.
pub fn empty_client_layers(sources: &[Source]) -> Vec<String> {
    let is_empty =
        |layer: &&&str| !sources.iter().any(|source| source.path.starts_with(&format!("src/sdk/client/{layer}/")));
    CLIENT.iter().filter(is_empty).map(|layer| (*layer).to_owned()).collect()
}

/// Finds lines of the client that use a higher layer, or a name that `lib.rs` re-exports.
pub fn client_layers_that_look_up(sources: &[Source]) -> Vec<String> {
    let layers = sources.iter().filter_map(|source| {
        let path = source.path.strip_prefix("src/sdk/client/")?;
        let height = CLIENT.iter().position(|layer| path.starts_with(&format!("{layer}/")))?;
        Some((source, height))
    });
    let found = layers.flat_map(|(source, height)| {
        let up = move |statement: &str| {
            let above = CLIENT[height + 1..].iter().any(|layer| measure::names_module(statement, layer));
            let mut named = statement.split("crate::").skip(1).filter(|rest| !rest.starts_with("{"));
            above
                || named.any(|rest| {
                    let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next();
                    !CLIENT[..=height].iter().any(|layer| Some(*layer) == name)
                })
        };
        let statements = measure::statements(&source.text).into_iter().filter(move |(_, line)| up(line));
        statements.map(|(number, statement)| format!("{}:{number}: {statement}", source.path))
    });
    found.collect()
}

/// Collects all dependencies of a manifest, each with the name of its table.
fn gather(path: &str, table: &Table, found: &mut Vec<(String, String)>) {
    for (key, value) in table {
        let Value::Table(inner) = value else { continue };
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        if key.ends_with("dependencies") {
            found.extend(inner.iter().map(|(name, spec)| (path.clone(), real_name(name, spec))));
        } else if key != "features" {
            gather(&path, inner, found);
        }
    }
}

/// The package's real name, even if the dependency renames it.
fn real_name(name: &str, spec: &Value) -> String {
    spec.get("package").and_then(Value::as_str).unwrap_or(name).to_owned()
}

#[test]
fn a_dependency_upwards_is_found() {
    let folders = folders();
    let found = |folder, table: &str, line: &str| forbidden_in(&folders, folder, &format!("[{table}]\n{line}\n")).len();
    let uses = |folder, name: &str| found(folder, "dependencies", &format!("{name}.workspace = true"));
    assert_eq!(uses("src/engine/service/", "ringfence-core"), 0);
    assert_eq!(uses("src/engine/service/", "ringfence-raft"), 1, "below it stands only a trait");
    assert_eq!(uses("src/engine/service/", "ringfence-probes"), 1, "outside of the simulation");
    assert_eq!(uses("src/engine/raft/", "ringfence-grpc"), 1);
    assert_eq!(uses("src/common/listen/", "ringfence-replica"), 1);
    assert_eq!(uses("src/protocols/etcd/", "ringfence-grpc"), 1);
    assert_eq!(uses("src/tools/cli/", "ringfence-core"), 1);
    assert_eq!(uses("src/sdk/client/", "ringfence-client-fake"), 1);
    assert_eq!(uses("src/sdk/testing/", "ringfence-patterns"), 1);
    assert_eq!(uses("src/extras/gateway/", "ringfence-bench"), 1);
    assert_eq!(uses("src/extras/patterns/", "ringfence-cli-base"), 1);
    assert_eq!(uses("src/bindings/", "ringfence-gateway"), 1);
    assert_eq!(uses("src/engine/core/", "rand"), 1);
    assert_eq!(uses("src/stray/", "rand"), 1);
    let renamed = "x = { package = \"tonic\", version = \"1\" }";
    assert_eq!(found("src/engine/service/", "target.'cfg(unix)'.dependencies", renamed), 1);
    assert_eq!(found("src/engine/service/", "target.'cfg(madsim)'.dependencies", "ringfence-probes = \"1\""), 0);
    assert_eq!(found("src/sdk/client/", "dev-dependencies", "ringfence-client-fake = \"1\""), 0);
}

#[test]
fn a_service_that_names_another_is_found() {
    let source = |text: &str| [Source { path: "src/protocols/grpc/lock.rs".to_owned(), text: text.to_owned() }];
    assert_eq!(
        services_that_look_sideways(&source("use crate::{\n    kv::Kv,\n    errors,\n};\nuse crate::kv::Kv;\n")).len(),
        1
    );
    assert_eq!(services_that_look_sideways(&source("use crate::convert;\nuse super::lock::Lock;\n")), [""; 0]);
}

#[test]
fn a_client_layer_that_looks_up_is_found() {
    let source = |text: &str| [Source { path: "src/sdk/client/call/route.rs".to_owned(), text: text.to_owned() }];
    assert_eq!(client_layers_that_look_up(&source("use crate::wire::Dial;\nuse crate::call::Pool;\n")), [""; 0]);
    assert_eq!(
        client_layers_that_look_up(&source("use crate::session::Lease;\nlet a = crate::Client::new();\n")).len(),
        2
    );
}

/// Finds the debug assertions that the simulation's build leaves out.
pub fn unsimulated_assertions(sources: &[Source]) -> Vec<String> {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("the workspace's manifest");
    let manifest: Table = toml::from_str(&manifest).expect("a manifest is TOML");
    let overrides = &manifest["profile"]["simulation"]["package"];
    let asserts = |name: &str| overrides.get(name).and_then(|set| set.get("debug-assertions")) == Some(&true.into());
    let without: Vec<String> =
        folders().into_iter().filter_map(|(name, folder)| (!asserts(&name)).then_some(folder)).collect();
    let never_simulated =
        ["src/tools/", "src/extras/cli/", "src/extras/gateway/", "src/sdk/cli-base/", "cluster/", "tests/"];
    let simulated = sources.iter().filter(|source| {
        let is_in = |folder: &str| source.path.starts_with(folder);
        !source.is_test() && !never_simulated.into_iter().any(is_in) && without.iter().any(|folder| is_in(folder))
    });
    let lines = simulated.flat_map(|source| {
        let macros = ["debug_assert!", "debug_assert_eq!", "debug_assert_ne!"];
        let lines = measure::code(&source.text).filter(move |(_, line)| macros.iter().any(|name| line.contains(name)));
        lines.map(|(number, _)| format!("{}:{number}", source.path))
    });
    lines.collect()
}
