//! The allowed dependencies between crates and modules.

use std::fs;

use toml::{Table, Value};

use crate::{
    measure,
    tree::{Source, root},
};

/// A crate, and what it may depend on.
struct Room {
    /// Its folder.
    path: &'static str,
    /// Our crates that it may depend on.
    knows: &'static [&'static str],
    /// Others that it must not use.
    never: &'static [&'static str],
}

const fn room(path: &'static str, knows: &'static [&'static str]) -> Room {
    Room { path, knows, never: &[] }
}

/// Protocol and log storage crates, which crates of pure logic must not use.
const PROTOCOLS_AND_LOGS: &[&str] =
    &["axum", "http", "hyper", "openraft", "openraft-rt", "sled", "tonic", "tonic-types", "tower"];

/// All crates, each after its dependencies.
const ROOMS: &[Room] = &[
    room("src/vendor/base2histogram", &[]),
    room("src/allocator", &[]),
    room("src/version", &[]),
    room("src/probes", &[]),
    room("src/input", &[]),
    room("src/metrics", &[]),
    room("src/bolt", &[]),
    room("proto", &["bolt"]),
    Room { path: "src/core", knows: &["probes"], never: PROTOCOLS_AND_LOGS },
    Room { path: "src/codec", knows: &["bolt", "core", "proto"], never: PROTOCOLS_AND_LOGS },
    Room { path: "src/replica", knows: &["core", "probes"], never: PROTOCOLS_AND_LOGS },
    Room { path: "src/consensus", knows: &["core", "proto"], never: PROTOCOLS_AND_LOGS },
    room("src/tls", &["input"]),
    room("src/jwt", &["input"]),
    // Only its tests use the protocol.
    room("src/link", &["probes", "tls", "proto"]),
    room("src/listen", &["link", "probes", "replica", "tls"]),
    room(
        "src/raft",
        &["allocator", "codec", "consensus", "core", "link", "listen", "metrics", "probes", "proto", "replica", "tls"],
    ),
    Room {
        path: "src/service",
        knows: &["consensus", "core", "jwt", "metrics", "probes", "proto", "replica"],
        never: PROTOCOLS_AND_LOGS,
    },
    // A door never depends on another door, or on raft.
    room(
        "src/doors/grpc",
        &["codec", "consensus", "core", "input", "link", "listen", "metrics", "probes", "proto", "replica", "service"],
    ),
    room("src/doors/etcd/proto", &[]),
    room("src/doors/etcd", &["codec", "consensus", "core", "etcd-proto", "listen", "replica", "service"]),
    room("src/doors/http", &["consensus", "core", "input", "metrics", "proto", "service"]),
    room("src/doors/zookeeper/wire", &[]),
    room("src/doors/zookeeper", &["core", "probes", "replica", "service", "zookeeper-wire"]),
    room(
        "src/server",
        &[
            "codec",
            "consensus",
            "core",
            "etcd",
            "grpc",
            "http",
            "input",
            "link",
            "listen",
            "metrics",
            "proto",
            "raft",
            "replica",
            "service",
            "tls",
            "zookeeper",
        ],
    ),
    room(
        "src/server/program",
        &["allocator", "consensus", "input", "listen", "metrics", "raft", "server", "service", "tls", "version"],
    ),
    // The client is light, since applications link it.
    Room {
        path: "src/client",
        // Only its tests use the fake cluster.
        knows: &["client-fake", "input", "link", "probes", "proto", "tls"],
        never: &["imbl", "openraft", "openraft-rt", "sled", "zstd"],
    },
    room("src/client/fake", &["client", "link", "proto"]),
    room("src/patterns", &["client", "client-fake", "input", "probes"]),
    room("src/gateway", &["client", "input", "jwt", "patterns", "tls"]),
    room("src/bench", &[]),
    room(
        "src/cli",
        &["bench", "client", "etcd-proto", "gateway", "input", "patterns", "tls", "version", "zookeeper-wire"],
    ),
    room("cluster", &["client", "input", "proto", "server", "tls"]),
    room(
        "simulation",
        &[
            "allocator",
            "client",
            "codec",
            "consensus",
            "core",
            "etcd-proto",
            "patterns",
            "probes",
            "proto",
            "raft",
            "replica",
            "server",
            "service",
            "zookeeper-wire",
        ],
    ),
    // The harness judges what it records with the simulation's checkers: there is only one of each.
    room(
        "tests",
        &["cli", "client", "cluster", "etcd", "link", "patterns", "proto", "simulation", "tls", "zookeeper-wire"],
    ),
    room("tests/power", &["codec", "consensus", "core", "raft"]),
    room("tests/torture", &["client", "cluster", "simulation"]),
    room("tests/torture/shim", &[]),
];
/// All that the pure core may use from outside.
const CORE_MAY_USE: &[&str] = &["bytes", "imbl", "thiserror", "xxhash-rust"];

/// The services of the gRPC door; they share all other modules beside them.
const SERVICES: &[&str] = &["access", "cluster", "election", "kv", "lock", "session", "watch"];

/// The rooms of the client, each above those that it may name.
const CLIENT: &[&str] = &["wire", "call", "session", "api", "recipes", "environment"];

/// Dependencies that break a rule, and crates that no rule is for.
pub fn forbidden_dependencies() -> Vec<String> {
    let read = |path: &str| {
        let file = root().join(path).join("Cargo.toml");
        fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
    };
    let workspace: Table = toml::from_str(&read("")).expect("a manifest is TOML");
    let members = workspace["workspace"]["members"].as_array().expect("a list").iter().filter_map(Value::as_str);
    let strangers = members.filter(|member| ROOMS.iter().all(|room| room.path != *member));
    let unruled = strangers.map(|member| format!("{member} is a crate that tests/structure/rooms.rs doesn't name"));
    ROOMS.iter().flat_map(|room| forbidden_in(room, &read(room.path))).chain(unruled).collect()
}

fn forbidden_in(room: &Room, manifest: &str) -> Vec<String> {
    let manifest: Table = toml::from_str(manifest).expect("a manifest is TOML");
    let mut dependencies = Vec::new();
    gather("", &manifest, &mut dependencies);
    let forbidden = dependencies.into_iter().filter(|(table, name)| match name.strip_prefix("ringfence-") {
        // Only tests use a fake cluster.
        Some("client-fake") if !table.contains("dev-dependencies") => true,
        // No production program depends on the simulation.
        Some("probes") if room.path != "simulation" && !table.contains("cfg(madsim)") => true,
        Some(ours) => !room.knows.contains(&ours),
        None if room.path == "src/core" => !table.contains("dev-") && !CORE_MAY_USE.contains(&name.as_str()),
        None => room.never.contains(&name.as_str()),
    });
    forbidden.map(|(table, name)| format!("{}/Cargo.toml: [{table}] {name}", room.path)).collect()
}

/// Lines of services that name another service.
pub fn services_that_look_sideways(sources: &[Source]) -> Vec<String> {
    let services = sources.iter().filter_map(|source| {
        let path = source.path.strip_prefix("src/doors/grpc/")?;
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

/// Rooms of the client without a file, for which a rule would hold whatever the client does.
pub fn empty_client_rooms(sources: &[Source]) -> Vec<String> {
    let is_empty = |room: &&&str| !sources.iter().any(|source| source.path.starts_with(&format!("src/client/{room}/")));
    CLIENT.iter().filter(is_empty).map(|room| (*room).to_owned()).collect()
}

/// Lines of the client that name a room above their own, or what `lib.rs` makes of the rooms.
pub fn client_rooms_that_look_up(sources: &[Source]) -> Vec<String> {
    let rooms = sources.iter().filter_map(|source| {
        let path = source.path.strip_prefix("src/client/")?;
        let height = CLIENT.iter().position(|room| path.starts_with(&format!("{room}/")))?;
        Some((source, height))
    });
    let found = rooms.flat_map(|(source, height)| {
        let up = move |statement: &str| {
            let above = CLIENT[height + 1..].iter().any(|room| measure::names_module(statement, room));
            let mut named = statement.split("crate::").skip(1).filter(|rest| !rest.starts_with("{"));
            above
                || named.any(|rest| {
                    let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next();
                    !CLIENT[..=height].iter().any(|room| Some(*room) == name)
                })
        };
        let statements = measure::statements(&source.text).into_iter().filter(move |(_, line)| up(line));
        statements.map(|(number, statement)| format!("{}:{number}: {statement}", source.path))
    });
    found.collect()
}

/// All dependencies of a manifest, each with the table that it stands in.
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

/// The crate's own name, where it was renamed.
fn real_name(name: &str, spec: &Value) -> String {
    spec.get("package").and_then(Value::as_str).unwrap_or(name).to_owned()
}

#[test]
fn a_dependency_upwards_is_found() {
    let service = ROOMS.iter().find(|room| room.path == "src/service").expect("there is one");
    let found = |manifest| forbidden_in(service, manifest);
    assert_eq!(found("[dependencies]\nringfence-core.workspace = true\n"), [""; 0]);
    assert_eq!(found("[dependencies]\nringfence-raft.workspace = true\n").len(), 1, "below it stands only a trait");
    assert_eq!(found("[target.'cfg(unix)'.dependencies]\nx = { package = \"tonic\", version = \"1\" }\n").len(), 1);
    assert_eq!(found("[dependencies]\nringfence-probes.workspace = true\n").len(), 1, "outside of the simulation");
    assert_eq!(found("[target.'cfg(madsim)'.dependencies]\nringfence-probes.workspace = true\n"), [""; 0]);
    let client = ROOMS.iter().find(|room| room.path == "src/client").expect("there is one");
    assert_eq!(forbidden_in(client, "[dependencies]\nringfence-client-fake.workspace = true\n").len(), 1);
    assert_eq!(forbidden_in(client, "[dev-dependencies]\nringfence-client-fake.workspace = true\n"), [""; 0]);
    let core = ROOMS.iter().find(|room| room.path == "src/core").expect("there is one");
    assert_eq!(forbidden_in(core, "[dependencies]\nrand.workspace = true\n").len(), 1);
}

#[test]
fn a_service_that_names_another_is_found() {
    let source = |text: &str| [Source { path: "src/doors/grpc/lock.rs".to_owned(), text: text.to_owned() }];
    assert_eq!(
        services_that_look_sideways(&source("use crate::{\n    kv::Kv,\n    errors,\n};\nuse crate::kv::Kv;\n")).len(),
        1
    );
    assert_eq!(services_that_look_sideways(&source("use crate::convert;\nuse super::lock::Lock;\n")), [""; 0]);
}

#[test]
fn a_client_room_that_looks_up_is_found() {
    let source = |text: &str| [Source { path: "src/client/call/route.rs".to_owned(), text: text.to_owned() }];
    assert_eq!(client_rooms_that_look_up(&source("use crate::wire::Dial;\nuse crate::call::Pool;\n")), [""; 0]);
    assert_eq!(
        client_rooms_that_look_up(&source("use crate::session::Lease;\nlet a = crate::Client::new();\n")).len(),
        2
    );
}
