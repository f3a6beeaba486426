//! Refuses import cycles between the files of any crate, except for the known ones.

use std::collections::BTreeSet;

use crate::{
    imports::{Imports, crate_folders},
    tree::Source,
};

/// A crate's folder, and the files and folders in it that may import each other in a cycle.
pub type Cycle = (&'static str, &'static [&'static str]);

/// The cycles that remain to be removed. Never add to this list. When a file or folder has left its
/// cycle, the test fails until you delete it here.
///
/// In most of the folders, `mod.rs` both calls its files and defines a type that they share. Moving
/// that type into a file of its own removes the cycle.
pub const KNOWN: &[Cycle] = &[
    // A target's special faults use the injector's context.
    ("simulation/", &["schedule/inject.rs", "schedule/target.rs"]),
    // `World` holds the state of its parts, and their methods take the world.
    (
        "simulation/",
        &[
            "world/connections.rs",
            "world/hooks.rs",
            "world/lives.rs",
            "world/logs.rs",
            "world/look.rs",
            "world/mishaps.rs",
            "world/mod.rs",
            "world/net.rs",
            "world/observer.rs",
        ],
    ),
    ("src/common/listen/", &["http/"]),
    ("src/common/metrics/", &["lib.rs", "requests.rs"]),
    ("src/common/tls/", &["group.rs", "material.rs"]),
    ("src/engine/codec/", &["access.rs", "command.rs", "lib.rs", "refusal.rs", "reply.rs", "tree.rs"]),
    (
        "src/engine/core/",
        &[
            "check.rs",
            "claims.rs",
            "keyspace/",
            "levels.rs",
            "limits.rs",
            "mistakes.rs",
            "retry.rs",
            "sessions.rs",
            "spill.rs",
            "state.rs",
            "step.rs",
            "transaction/check.rs",
            "tree/records.rs",
        ],
    ),
    // The simulation's type of entries and the types that it is made of define each other.
    ("src/engine/raft/", &["one_step.rs", "types.rs"]),
    ("src/protocols/etcd/", &["gateway/"]),
    ("src/protocols/etcd/", &["maintenance/"]),
    ("src/protocols/http/", &["overview/cluster_troubles.rs", "overview/troubles.rs"]),
    ("src/protocols/zookeeper/", &["acl.rs", "login.rs"]),
    ("src/protocols/zookeeper/", &["connection/"]),
    ("src/protocols/zookeeper/", &["sasl/"]),
    ("src/server/ringfenced/", &["offline.rs", "program.rs"]),
    ("src/server/runtime/", &["config/error.rs", "config/source.rs"]),
    ("src/server/runtime/", &["config/flags.rs", "config/offline.rs"]),
    (
        "src/server/runtime/",
        &[
            "config/jwt.rs",
            "config/read/",
            "config/settings.rs",
            "config/show.rs",
            "config/tls.rs",
            "config/zookeeper.rs",
        ],
    ),
    ("src/tools/cli/", &["cluster.rs", "context.rs"]),
    ("src/tools/gateway/", &["proxy/"]),
    ("src/tools/versus/", &["etcd/", "main.rs", "zookeeper/"]),
    ("src/tools/versus/failover/", &["etcd.rs", "main.rs", "zookeeper.rs"]),
    ("tests/e2e/", &["operations/authorization/"]),
    // Not a real cycle: the tests of these files contain `use` statements as strings.
    ("tests/lint/", &["crates.rs", "cycles.rs", "imports.rs", "main.rs", "measure.rs"]),
];

/// Finds imports on a cycle that isn't in `known`, and entries of `known` that are on no cycle.
pub fn violations(sources: &[Source], known: &[Cycle]) -> Vec<String> {
    let (mut found, mut needed) = (Vec::new(), BTreeSet::new());
    for folder in crate_folders(sources) {
        for (from, to) in Imports::of(sources, folder).circles() {
            let entries = known.iter().filter(|(own, _)| *own == folder).find_map(|(_, paths)| {
                let entry = |file: &str| paths.iter().find(|path| file.starts_with(**path));
                Some([entry(&from)?, entry(&to)?])
            });
            match entries {
                Some(entries) => needed.extend(entries.map(|path| format!("{folder}{path}"))),
                None => found.push(format!("{folder}: {from} -> {to}")),
            }
        }
    }
    let listed = known.iter().flat_map(|(folder, paths)| paths.iter().map(move |path| format!("{folder}{path}")));
    found.extend(
        listed.filter(|path| !needed.contains(path)).map(|path| format!("{path} is on no cycle: delete it from KNOWN")),
    );
    found
}

#[test]
fn only_known_cycles_pass_and_the_list_must_shrink_with_them() {
    let found = |root: &str, b: &str, known: &[Cycle]| {
        let files = [(root, "mod a;\nmod b;\n"), ("a.rs", "use super::b::B;\n"), ("b.rs", b)];
        violations(&files.map(|(path, text)| Source { path: format!("x/{path}"), text: text.to_owned() }), known)
    };
    let (back, both): (_, &[Cycle]) = ("use super::a::A;\n", &[("x/", &["a.rs", "b.rs"])]);
    for root in ["lib.rs", "main.rs"] {
        assert_eq!(found(root, back, &[]), ["x/: a.rs -> b.rs", "x/: b.rs -> a.rs"]);
        assert_eq!(found(root, back, both), [""; 0]);
    }
    assert_eq!(found("lib.rs", back, &[("x/", &["a.rs"])]).len(), 3, "a known file draws no other one in");
    assert_eq!(found("lib.rs", "", both).len(), 2, "both entries are stale");
}
