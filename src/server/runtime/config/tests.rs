//! Invalid configurations and their error messages.

use std::path::Path;

use super::{
    ConfigError, Settings, Values, flags,
    keys::{self, KEYS},
};

const GOOD: &str = r#"cluster = "test"
node_id = 2
data_dir = "data"
client_listen = "127.0.0.1:7602"
peer_listen = "127.0.0.1:7612"

[[members]]
id = 1
client_address = "127.0.0.1:7601"
peer_address = "127.0.0.1:7611"

[[members]]
id = 2
client_address = "127.0.0.1:7602"
peer_address = "127.0.0.1:7612"
"#;

fn read(text: &str) -> Result<Settings, ConfigError> {
    let mut values = Values::default();
    values.add_file(Path::new("node.toml"), text)?;
    Settings::from_values(&values)
}

/// Parses `text`, and returns its only problem.
fn problem(text: &str) -> String {
    let error = read(text).expect_err(text);
    assert_eq!(error.problems().len(), 1, "{error}");
    error.to_string()
}

/// Replaces `line` with `instead` in the valid file, and returns the only problem that results.
fn after(line: &str, instead: &str) -> String {
    assert!(GOOD.contains(line), "{line}");
    problem(&GOOD.replacen(line, instead, 1))
}

/// Prepends `line` to the valid file, and returns the only problem that results.
fn with(line: &str) -> String {
    problem(&format!("{line}\n{GOOD}"))
}

#[test]
fn a_good_file_gives_its_values_and_the_defaults() {
    let settings = read(GOOD).unwrap();
    assert_eq!(settings.cluster, "test");
    assert_eq!(settings.node.id, 2);
    assert_eq!(settings.node.client_address, "127.0.0.1:7602");
    assert_eq!(settings.members.len(), 2);
    assert_eq!(settings.node.heartbeat_ms, 100);
    assert!(!settings.join);
    assert!(settings.metrics_listen.is_none());
}

#[test]
fn invalid_toml_names_the_line() {
    assert_eq!(problem("cluster = \"a\"\nnode_id = = 2\n").split(": ").next().unwrap(), "node.toml, line 2",);
}

#[test]
fn unknown_keys_are_rejected_with_the_nearest_known() {
    assert_eq!(with("heartbeat = 100"), "node.toml, line 1: heartbeat is not a known key; did you mean heartbeat_ms?");
    assert_eq!(
        with("client-listen = \"127.0.0.1:1\""),
        "node.toml, line 1: client-listen is not a known key; did you mean client_listen?"
    );
    assert!(
        with("colour = 1").starts_with("node.toml, line 1: colour is not a known key; the keys are cluster, node_id, ")
    );
    assert_eq!(
        after("id = 1\n", "id = 1\nname = \"a\"\n"),
        "node.toml, line 7: members has the unknown key name; the keys are id, client_address and peer_address"
    );
}

#[test]
fn misspelt_variables_are_recognized() {
    let meant = super::keys::misspelt_variable;
    for name in ["RINGFENCE_LOGLEVEL", "ringfence_log_level", "RINGFENCE_LOG-LEVEL"] {
        assert_eq!(meant(name).as_deref(), Some("RINGFENCE_LOG_LEVEL"), "{name}");
    }
    for name in ["RINGFENCE_LOG_LEVEL", "RINGFENCE_ENDPOINTS", "RINGFENCE_PORT_7601_TCP", "LOG_LEVEL"] {
        assert_eq!(meant(name), None, "{name}");
    }
}

#[test]
fn missing_keys_are_reported_all_at_once() {
    let error = read("join = true\n").unwrap_err();
    let keys: Vec<_> = error.problems().iter().map(|problem| problem.split(' ').next().unwrap()).collect();
    assert_eq!(keys, ["cluster", "node_id", "data_dir", "client_listen", "peer_listen"]);
    assert_eq!(
        error.problems()[1],
        "node_id is missing; it must be a whole number that is unique to this member (in the file, by --node-id, or in RINGFENCE_NODE_ID)"
    );
}

#[test]
fn numbers_are_checked_for_type_and_range() {
    assert_eq!(
        with("heartbeat_ms = \"100\""),
        "node.toml, line 1: heartbeat_ms is \"100\"; it must be a whole number of milliseconds from 10 to 10000, without quotes"
    );
    assert_eq!(
        with("heartbeat_ms = 5"),
        "node.toml, line 1: heartbeat_ms is 5; it must be a whole number of milliseconds from 10 to 10000"
    );
    assert!(with("heartbeat_ms = -1").contains("is -1; it must be"));
    assert!(with("snapshot_entries = 1.5").contains("is of type float; it must be"));
    assert!(after("node_id = 2", "node_id = 0").contains("line 2: node_id is 0; it must be a whole number from 1 to"));
}

#[test]
fn addresses_are_checked() {
    assert_eq!(
        after("client_listen = \"127.0.0.1:7602\"", "client_listen = \"localhost\""),
        "node.toml, line 4: client_listen is \"localhost\"; it must be an IP address and a port from 1 to 65535, such as \
         127.0.0.1:7601, 0.0.0.0:7601 or [::]:7601"
    );
    let local = GOOD.replacen("client_listen = \"127.0.0.1:7602\"", "client_listen = \"localhost:7602\"", 1);
    assert_eq!(read(&local).unwrap().client_listen, "127.0.0.1:7602".parse().unwrap());
    assert!(after("\"127.0.0.1:7612\"", "\"127.0.0.1:0\"").contains("peer_listen is \"127.0.0.1:0\"; it must be"));
    assert!(
        with("client_address = \"host\"")
            .contains("client_address is \"host\", which has no port; it must be host:port")
    );
    assert!(with("peer_address = \"a b:1\"").contains("peer_address is \"a b:1\", which has \"a b\" for a host"));
    assert!(with("peer_address = \"0.0.0.0:1\"").contains("is an address to listen on"));
}

#[test]
fn listening_on_all_interfaces_requires_an_advertised_address() {
    let text = "cluster = \"c\"\nnode_id = 1\ndata_dir = \"d\"\njoin = true\nclient_listen = \"0.0.0.0:7601\"\npeer_listen = \"127.0.0.1:1\"";
    assert!(
        problem(text)
            .starts_with("client_address is missing; it must be host:port, since others can't connect to 0.0.0.0:7601")
    );
}

#[test]
fn each_listener_needs_its_own_port() {
    let text = GOOD.replacen("peer_listen = \"127.0.0.1:7612\"", "peer_listen = \"127.0.0.1:7602\"", 1);
    let error = read(&text).unwrap_err();
    assert_eq!(
        error.problems()[0],
        "node.toml, line 5: peer_listen is the same as client_listen; each needs a port of its own"
    );
    assert!(with("metrics_listen = \"127.0.0.1:7612\"").contains("metrics_listen is the same as peer_listen"));
}

#[test]
fn the_member_list_is_validated() {
    assert_eq!(
        after("node_id = 2", "node_id = 3"),
        "node.toml, line 2: node_id is 3, which isn't among members (1, 2); correct one of them, or set join = true to wait \
         until this member is added"
    );
    assert_eq!(after("id = 1\n", "id = 2\n"), "node.toml, line 7: members has id 2 twice; each must be unique");
    assert!(after("id = 1\n", "id = 0\n").contains("members has \"0\" for an id"));
    assert!(with("client_address = \"other:7602\"").contains(
        "client_address is \"other:7602\", and members says \"127.0.0.1:7602\" for node 2; they must be equal"
    ));
    let none = GOOD.split("[[").next().unwrap();
    assert!(
        problem(none).starts_with("members is missing; it must be the list of all founding members, this one included")
    );
    assert!(read(&format!("join = true\n{none}")).is_ok());
}

#[test]
fn elections_must_be_longer_than_heartbeats() {
    assert_eq!(
        with("heartbeat_ms = 150"),
        "default: election_timeout_ms_min is 300; it must be at least three times heartbeat_ms (150), so 450"
    );
    assert_eq!(
        with("election_timeout_ms_max = 300"),
        "node.toml, line 1: election_timeout_ms_max is 300; it must be above election_timeout_ms_min (300)"
    );
}

#[test]
fn log_settings_booleans_and_names_are_validated() {
    assert!(with("log_format = \"xml\"").contains("log_format is \"xml\"; it must be \"text\" or \"json\""));
    assert!(with("log_level = \"loud\"").contains("log_level is \"loud\"; it must be error, warn,"));
    for level in ["info,=", "info,sled=loud", "info,[span]=debug"] {
        assert!(with(&format!("log_level = \"{level}\"")).contains("log_level is"), "{level}");
    }
    assert!(with("join = 1").contains("join is 1; it must be true or false"));
    assert!(after("\"test\"", "\"te st\"").contains("cluster is \"te st\"; it must be a name of 1 to 64"));
    assert!(after("\"data\"", "\"\"").contains("data_dir is \"\"; it must be a directory"));
}

#[test]
fn tls_files_belong_together_and_are_checked() {
    assert!(with("client_tls_cert = \"c.pem\"").starts_with("client_tls_key is missing; it must be a file: "));
    let error = read(&format!("peer_tls_ca = \"ca.pem\"\n{GOOD}")).unwrap_err();
    let keys: Vec<_> = error.problems().iter().map(|problem| problem.split(' ').next().unwrap()).collect();
    assert_eq!(keys, ["peer_tls_cert", "peer_tls_key"]);
    assert!(
        with("peer_tls_cert = 1\npeer_tls_key = \"k\"\npeer_tls_ca = \"ca\"").contains("it must be the name of a file")
    );
    let files = "peer_tls_cert = \"/nowhere/c\"\npeer_tls_key = \"/nowhere/k\"\npeer_tls_ca = \"/nowhere/ca\"";
    assert!(with(files).contains("line 1: peer_tls_cert can't be used: /nowhere/c can't be read: No such file"));
}

fn load(arguments: &[&str], environment: &[(&str, &str)]) -> Result<flags::Loaded, ConfigError> {
    let matches = flags::command().try_get_matches_from([&["ringfenced"], arguments].concat()).unwrap();
    flags::load(&matches, |name| {
        environment.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    })
}

#[test]
fn flags_override_variables_which_override_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    std::fs::write(&path, format!("heartbeat_ms = 50\nsnapshot_entries = 500\nkeep_entries = 5\n{GOOD}")).unwrap();
    let path = path.to_str().unwrap();
    let environment =
        [("RINGFENCE_SNAPSHOT_ENTRIES", "600"), ("RINGFENCE_KEEP_ENTRIES", "6"), ("RINGFENCE_OTHER", "x")];
    let loaded = load(&["--config", path, "--keep-entries", "7"], &environment).unwrap();
    let settings = &loaded.settings;
    assert_eq!((settings.node.heartbeat_ms, settings.node.snapshot_entries, settings.node.keep_entries), (50, 600, 7));
    let shown = settings.show(&loaded.values);
    assert!(shown.contains("keep_entries = 7  # flag --keep-entries\n"), "{shown}");
    assert!(shown.contains("snapshot_entries = 600  # environment RINGFENCE_SNAPSHOT_ENTRIES\n"), "{shown}");
    assert!(shown.contains("node.toml, line 1\n"), "{shown}");
    assert!(shown.contains("\nstate_bytes_max = "), "{shown}");
    // Reading the printed text back gives the same configuration.
    assert_eq!(read(&shown).unwrap().show(&Values::default()), settings.show(&Values::default()));
}

#[test]
fn quotes_blanks_and_variables_in_values_are_resolved() {
    let environment = [
        ("HOME", "/home/ann"),
        ("HOST", "db1.example.org"),
        ("RINGFENCE_DATA_DIR", "\"/data\"\r"),
        ("RINGFENCE_CLUSTER", " 'orders' "),
        ("RINGFENCE_HEARTBEAT_MS", "\"50\""),
        ("RINGFENCE_CLIENT_ADDRESS", "${HOST}:7601"),
        ("RINGFENCE_LOG_FORMAT", "JSON"),
    ];
    let settings = load(&["--dev"], &environment).unwrap().settings;
    assert_eq!(settings.data_dir().unwrap(), Path::new("/data"));
    assert_eq!((settings.cluster.as_str(), settings.node.heartbeat_ms), ("orders", 50));
    assert_eq!(settings.node.client_address, "db1.example.org:7601");
    assert_eq!(settings.log_format, super::LogFormat::Json);
    for home in ["~/rf", "$HOME/rf", "\"${HOME}/rf\""] {
        let settings = load(&["--dev", "--data-dir", home], &environment).unwrap().settings;
        assert_eq!(settings.data_dir().unwrap(), Path::new("/home/ann/rf"), "{home}");
    }
    let refused = |variable: &str, value: &str| load(&["--dev"], &[(variable, value)]).unwrap_err().to_string();
    assert_eq!(
        refused("RINGFENCE_DATA_DIR", "\"/data"),
        "environment RINGFENCE_DATA_DIR: data_dir is \"\\\"/data\", which has an unmatched quote; write it \
         without quotes"
    );
    assert!(refused("RINGFENCE_DATA_DIR", "$NOWHERE/rf").contains("names the variable NOWHERE, which is not set"));
    assert!(refused("RINGFENCE_NODE_ID", "$(hostname)").contains("node_id is \"$(hostname)\", which has $(…)"));
    assert!(refused("RINGFENCE_DATA_DIR", "").contains("data_dir is \"\"; it must be a directory"));
}

#[test]
fn existing_data_under_a_literal_path_is_still_used() {
    let directory = tempfile::tempdir().unwrap();
    let (old, meant) = (directory.path().join("$PART"), directory.path().join("data"));
    let environment = [("PART", "data"), ("RINGFENCE_DATA_DIR", old.to_str().unwrap())];
    let data_dir = || load(&["--dev"], &environment).map(|loaded| loaded.settings.data_dir().cloned().unwrap());
    assert_eq!(data_dir().unwrap(), meant);
    std::fs::create_dir_all(old.join("log")).unwrap();
    assert_eq!(data_dir().unwrap(), old, "an upgrade doesn't start empty");
    // Even with the variable unset, the server uses the old directory.
    assert!(load(&["--dev"], &environment[1..]).is_ok());
    std::fs::create_dir_all(meant.join("log")).unwrap();
    let both = data_dir().unwrap_err().to_string();
    assert!(both.contains("both hold data; move the unwanted"), "{both}");
    std::fs::remove_dir_all(&old).unwrap();
    std::os::unix::fs::symlink(&meant, &old).unwrap();
    assert_eq!(data_dir().unwrap(), meant, "one directory by two names");
}

#[test]
fn files_are_read_as_editors_save_them() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    let load = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        load(&["--config", path.to_str().unwrap()], &[]).map(|loaded| loaded.settings.show(&Values::default()))
    };
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let clean = load(GOOD.as_bytes()).unwrap();
    for odd in [
        format!("\u{feff}{GOOD}").into_bytes(),
        utf16(&format!("\u{feff}{GOOD}")),
        GOOD.replace('\n', "\r\n").into_bytes(),
        GOOD.replace('\n', "\r").into_bytes(),
    ] {
        assert_eq!(load(&odd).unwrap(), clean);
    }
    let wrong = |bytes: &[u8]| load(bytes).unwrap_err().to_string();
    assert!(wrong(b"# Gr\xfc\xdfe\n").contains("node.toml is not UTF-8: line 1 has binary data or another encoding"));
    assert!(wrong(&utf16(GOOD)).contains("save it as UTF-8"));
    for empty in ["", "\r\n", "# cluster = \"a\"\n"] {
        assert!(wrong(empty.as_bytes()).contains("node.toml has no settings: it is empty"), "{empty:?}");
    }
    assert!(wrong("cluster = “a”".as_bytes()).contains("typographic quotes"));
}

#[test]
fn only_default_limits_grow_with_the_snapshot() {
    for (line, expected) in
        [("", (true, true)), ("snapshot_entries = 100000", (false, true)), ("snapshot_bytes = 67108864", (true, false))]
    {
        let scaling = read(&format!("{line}\n{GOOD}")).unwrap().node.snapshot_scaling;
        assert_eq!((scaling.entries, scaling.bytes), expected, "{line}");
    }
}

#[test]
fn snapshot_bytes_reaches_the_raft_settings() {
    let settings = read(GOOD).unwrap();
    assert_eq!((settings.node.snapshot_bytes, settings.node.snapshot_bytes), (64 << 20, 64 << 20));
    let settings = read(&format!("snapshot_bytes = 1048576\n{GOOD}")).unwrap();
    assert_eq!(settings.node.snapshot_bytes, 1 << 20);
    assert!(settings.show(&Values::default()).contains("snapshot_bytes = 1048576  #"));
    assert_eq!(
        with("snapshot_bytes = 1000"),
        "node.toml, line 1: snapshot_bytes is 1000; it must be a whole number of bytes from 1048576 to 1099511627776"
    );
    let arguments = ["--dev", "--snapshot-bytes", "2097152"];
    assert_eq!(load(&arguments, &[]).unwrap().settings.node.snapshot_bytes, 2 << 20);
    let environment = [("RINGFENCE_SNAPSHOT_BYTES", "3145728")];
    assert_eq!(load(&["--dev"], &environment).unwrap().settings.node.snapshot_bytes, 3 << 20);
}

#[test]
fn everything_can_be_set_without_a_file() {
    let arguments = [
        "--cluster=c",
        "--node-id=1",
        "--data-dir=d",
        "--client-listen=10.0.0.1:7601",
        "--peer-listen=10.0.0.1:7611",
        "--trusted-network=peers",
        "--members=1=10.0.0.1:7601/10.0.0.1:7611, 2=b:7601/b:7611",
    ];
    assert_eq!(load(&arguments, &[]).unwrap().settings.members.len(), 2);
    let error = load(&arguments, &[("RINGFENCE_HEARTBEAT_MS", "often")]).unwrap_err();
    assert!(
        error.to_string().starts_with("environment RINGFENCE_HEARTBEAT_MS: heartbeat_ms is \"often\"; it must be"),
        "{error}"
    );
    let error = load(&["--members=1"], &[]).unwrap_err();
    assert!(
        error.to_string().contains("flag --members: members has \"1\"; each must be id=client address/peer address"),
        "{error}"
    );
    assert!(load(&["--join", "--members=1"], &[]).is_err());
}

#[test]
fn a_missing_configuration_gets_advice() {
    assert!(load(&[], &[]).unwrap_err().to_string().contains("--config FILE"));
    assert!(
        load(&["--config", "/nowhere/x.toml"], &[])
            .unwrap_err()
            .to_string()
            .starts_with("/nowhere/x.toml: the configuration can't be read")
    );
}

#[test]
fn dev_needs_nothing_else() {
    let loaded = load(&["--dev"], &[]).unwrap();
    assert_eq!(loaded.settings.client_listen.to_string(), "127.0.0.1:7601");
    assert!(loaded.temporary.is_some());
    let loaded = load(&["--dev", "--client-listen", "127.0.0.1:7700"], &[]).unwrap();
    assert_eq!(loaded.settings.members[0].client_address, "127.0.0.1:7700");
}

#[test]
fn a_cluster_beyond_loopback_begins_at_the_clock_of_restores() {
    let first_revision = |key: &str, host: &str| {
        let port = format!("--{key}-listen={host}:7699");
        let lone = ["--cluster=c", "--node-id=1", "--data-dir=d", "--members=1=a:7601/a:7611", &port];
        let lone = [&lone[..], &["--trusted-network=peers"]].concat();
        let ports = [("RINGFENCE_CLIENT_LISTEN", "127.0.0.1:7601"), ("RINGFENCE_PEER_LISTEN", "127.0.0.1:7611")];
        load(&lone, &ports).unwrap().settings.first_revision.map(|now| now())
    };
    let restored_us = std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64;
    for key in ["client", "peer", "zookeeper", "redis"] {
        assert_eq!(first_revision(key, "[::1]"), None, "{key}");
        assert!((restored_us..1 << 53).contains(&first_revision(key, "0.0.0.0").unwrap()), "{key}");
    }
    assert_eq!(first_revision("metrics", "0.0.0.0"), None);
}

#[test]
fn every_key_is_in_the_documentation() {
    let text = include_str!("../../../../docs/configuration.md");
    for key in KEYS {
        assert!(text.contains(&format!("| `{}` |", key.name)), "docs/configuration.md lacks {}", key.name);
        assert!(keys::find(key.name).is_some());
    }
}

#[test]
fn the_former_name_of_metrics_listen_is_never_ignored() {
    const AT: &str = "127.0.0.1:7631";
    let [former, current] = [("RINGFENCE_HTTP_LISTEN", AT), ("RINGFENCE_METRICS_LISTEN", AT)];
    assert_eq!(load(&["--dev"], &[former, current]).unwrap().settings.metrics_listen, Some(AT.parse().unwrap()));
    assert!(load(&["--dev"], &[former]).is_err_and(|error| error.to_string().contains(current.0)));
    assert!(with(&format!("http_listen = \"{AT}\"")).contains("http_listen"));
}

#[test]
fn zookeeper_and_redis_keys_are_checked() {
    for (line, problem) in [
        ("zookeeper_listen = \"127.0.0.1:7602\"", "same as client_listen"),
        ("zookeeper_tls_listen = \"127.0.0.1:2281\"", "needs a certificate"),
        ("redis_listen = \"127.0.0.1:7602\"", "same as client_listen"),
        ("redis_tls_listen = \"127.0.0.1:6380\"", "needs a certificate"),
        ("zookeeper_reads = \"fresh\"", "linearizable"),
        ("zookeeper_timeout_ms_max = 3000", "at least zookeeper_timeout_ms_min (4000)"),
    ] {
        assert!(with(line).contains(problem), "{}", with(line));
    }
}
