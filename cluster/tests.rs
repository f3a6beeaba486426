//! Tests of starting, pausing, stopping and finding processes. Shell scripts stand in for the
//! server.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use tempfile::TempDir;

use crate::{
    Cluster, ClusterError, Condition, Ports, Process,
    local::Place,
    ports,
    settings::{NodeSettings, members_from},
};

/// Writes a shell script that stands in for the server, and returns its path.
fn stand_in(directory: &TempDir, script: &str) -> PathBuf {
    let path = directory.path().join("stand-in");
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Builds a cluster of three nodes whose processes only sleep.
fn sleepers(directory: &TempDir) -> Cluster {
    let binary = stand_in(directory, "exec sleep 1000");
    Cluster::builder().binary(binary).build().unwrap()
}

#[test]
fn a_signal_never_hits_a_process_that_reused_the_pid() {
    let mut child = Command::new("sleep").arg("1000").stdin(Stdio::null()).spawn().unwrap();
    let real = Process::of(child.id()).unwrap();
    // These two pid files are stale: the first as if the id had been reused, the second as if the
    // machine had rebooted.
    for stale in [
        format!("{} {} {}", child.id(), 1, real.to_string().rsplit(' ').next().unwrap()),
        real.to_string().rsplit_once(' ').unwrap().0.to_owned() + " another-boot",
    ] {
        let stale: Process = stale.parse().unwrap();
        assert_eq!(stale.condition(), Condition::Gone);
        assert!(!stale.signal(rustix::process::Signal::KILL).unwrap());
    }
    assert_eq!(real.condition(), Condition::Running);
    assert!(real.signal(rustix::process::Signal::KILL).unwrap());
    child.wait().unwrap();
    assert_eq!(real.condition(), Condition::Gone);
    assert!(!real.signal(rustix::process::Signal::KILL).unwrap());
}

#[test]
fn a_malformed_pid_file_names_no_process() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("pid");
    assert_eq!(Process::load(&file), None);
    for text in ["", "1", "x 1 boot", "1 x boot", "99999999999999 1 boot"] {
        fs::write(&file, text).unwrap();
        assert_eq!(Process::load(&file), None, "{text:?}");
    }
    let own = Process::of(std::process::id()).unwrap();
    own.save(&file).unwrap();
    assert_eq!(Process::load(&file), Some(own));
}

#[tokio::test]
async fn nodes_are_paused_resumed_and_killed_one_by_one() {
    let directory = TempDir::new().unwrap();
    let cluster = sleepers(&directory);
    let [one, two, three] = cluster.nodes() else { panic!("three nodes") };
    for node in cluster.nodes() {
        assert_eq!(node.condition(), Condition::Gone);
        node.spawn().unwrap();
    }
    let first = one.process().unwrap();
    one.spawn().unwrap();
    assert_eq!(one.process(), Some(first), "it runs already");

    two.pause().await.unwrap();
    assert_eq!(two.condition(), Condition::Paused);
    two.resume().await.unwrap();
    assert_eq!(two.condition(), Condition::Running);

    one.stop().await.unwrap();
    assert_eq!(one.condition(), Condition::Gone);
    assert!(!one.has_died(), "it was told to stop");
    assert!(matches!(one.stop().await, Err(ClusterError::NotRunning { id: 1 })));
    assert!(matches!(one.pause().await, Err(ClusterError::NotRunning { id: 1 })));

    two.pause().await.unwrap();
    two.kill().await.unwrap();
    assert_eq!(two.condition(), Condition::Gone);
    assert_eq!(three.condition(), Condition::Running);

    one.spawn().unwrap();
    cluster.kill_all().await.unwrap();
    assert!(cluster.nodes().iter().all(|node| node.condition() == Condition::Gone));
}

#[tokio::test]
async fn a_node_that_exits_right_after_resuming_counts_as_resumed() {
    let directory = TempDir::new().unwrap();
    let cluster = sleepers(&directory);
    let node = &cluster.nodes()[0];
    // The process's exit races with the first poll. Repeat, so that the exit wins at least once.
    for _ in 0..20 {
        node.spawn().unwrap();
        node.pause().await.unwrap();
        assert!(node.process().unwrap().signal(rustix::process::Signal::TERM).unwrap());
        node.resume().await.unwrap();
        node.ended(crate::STOP_LIMIT).await.unwrap();
    }
}

#[tokio::test]
async fn a_death_at_startup_is_reported_with_the_log() {
    let directory = TempDir::new().unwrap();
    let binary = stand_in(&directory, "echo \"reading $2\"; echo 'the disk is damaged' >&2; exit 3");
    let Err(ClusterError::Died { id: 1, tail, .. }) = Cluster::builder().nodes(1).binary(binary).start().await else {
        panic!("a node that ends at once is no success");
    };
    assert!(tail.contains("config.toml") && tail.ends_with("the disk is damaged"), "{tail}");
}

#[tokio::test]
async fn dropping_a_cluster_kills_its_processes() {
    let directory = TempDir::new().unwrap();
    let cluster = sleepers(&directory);
    for node in cluster.nodes() {
        node.spawn().unwrap();
    }
    cluster.nodes()[1].pause().await.unwrap();
    let processes: Vec<_> = cluster.nodes().iter().map(|node| node.process().unwrap()).collect();
    let place = cluster.directory().to_owned();
    drop(cluster);
    assert!(processes.iter().all(|process| process.condition() == Condition::Gone));
    assert!(!place.exists());
}

#[test]
fn no_port_is_reserved_twice() {
    let all: Vec<_> = (0..4).flat_map(|_| ports::reserve(6).unwrap()).collect();
    // `all` still holds every reservation, so no number may appear twice.
    let mut numbers: Vec<_> = all.iter().map(ports::ReservedPort::number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), 24);
    assert!(numbers.iter().all(|number| *number < 32_768));
}

#[test]
fn settings_of_a_test_reach_every_nodes_file() {
    let directory = TempDir::new().unwrap();
    let binary = stand_in(&directory, "exit");
    let cluster = Cluster::builder()
        .nodes(5)
        .binary(binary)
        .directory(directory.path())
        .ports(Ports::From { client: 21_000, peer: 21_100 })
        .setting("snapshot_entries", 100)
        .build()
        .unwrap();
    assert_eq!(cluster.endpoints()[4], "http://127.0.0.1:21004");
    for node in cluster.nodes() {
        let settings = NodeSettings::load(node.config()).unwrap();
        assert_eq!(settings.other.get("snapshot_entries"), Some(&toml::Value::from(100)));
        assert_eq!(settings.members.len(), 5);
        assert_eq!(&settings, node.settings());
    }
}

#[test]
fn the_local_cluster_keeps_its_size() {
    let directory = TempDir::new().unwrap();
    let place = Place { directory: directory.path().join("cluster"), configuration: None };
    assert_eq!(place.size(), 0);
    place.create(Some(5), None, false).unwrap();
    assert_eq!(place.size(), 5);
    let other = place.open_or_create(Some(3), None, false);
    assert!(matches!(other, Err(ClusterError::OtherSize { present: 5, asked: 3, .. })));
}

/// Writes configuration files for two nodes with non-default ports.
fn written(directory: &Path, client: u16) -> PathBuf {
    let configuration = directory.join("mine");
    fs::create_dir_all(&configuration).unwrap();
    for mut settings in NodeSettings::of_members("mine", &members_from(2, client, client + 10), Path::new(".ringfence"))
    {
        settings.other.insert("snapshot_entries".to_owned(), 500.into());
        settings.save(&configuration.join(format!("node{}.toml", settings.node_id))).unwrap();
    }
    configuration
}

#[test]
fn the_local_cluster_is_made_from_the_named_files() {
    let directory = TempDir::new().unwrap();
    let place =
        Place { directory: directory.path().join("cluster"), configuration: Some(written(directory.path(), 21_500)) };
    let other_size = place.create(Some(3), None, false);
    assert!(matches!(other_size, Err(ClusterError::OtherFiles { written: 2, asked: 3, .. })));
    place.create(None, None, false).unwrap();
    let of = |id: u64| NodeSettings::load(&place.directory.join(format!("node{id}/config.toml"))).unwrap();
    assert_eq!((place.size(), of(2).client_address.as_str()), (2, "127.0.0.1:21501"));
    assert_eq!(of(1).other.get("snapshot_entries"), Some(&toml::Value::from(500)));
    assert_eq!(of(1).data_dir, place.directory.join("node1/data"));
    // Settings may change, but the members' addresses may not.
    let file = place.configuration.as_ref().unwrap().join("node1.toml");
    let mut changed = NodeSettings::load(&file).unwrap();
    changed.other.insert("snapshot_entries".to_owned(), 600.into());
    changed.save(&file).unwrap();
    place.take_over().unwrap();
    assert_eq!(of(1).other.get("snapshot_entries"), Some(&toml::Value::from(600)));
    written(directory.path(), 21_600);
    let unnamed = Place { configuration: None, ..place.clone() };
    let error = unnamed.take_over().unwrap_err().to_string();
    assert!(error.contains("127.0.0.1:21500") && error.contains("127.0.0.1:21600"), "{error}");

    let nowhere = Place { directory: directory.path().join("other"), configuration: Some("nowhere".into()) };
    assert!(nowhere.create(None, None, false).unwrap_err().to_string().contains("nowhere/node1.toml"));
}

#[test]
fn free_ports_override_the_ports_in_the_files() {
    let directory = TempDir::new().unwrap();
    let mine = written(directory.path(), 21_700);
    for (name, configuration, nodes) in [("mine", mine, 2), ("none", "nowhere".into(), 3)] {
        let place = Place { directory: directory.path().join(name), configuration: Some(configuration) };
        place.create(None, Some(Ports::Auto), false).unwrap();
        assert_eq!(place.size(), nodes);
        let first = NodeSettings::load(&place.directory.join("node1/config.toml")).unwrap();
        assert_ne!(first.client_address, "127.0.0.1:21700");
        assert_eq!(first.other.contains_key("snapshot_entries"), name == "mine");
    }
}

/// Reads a configuration file as the server does.
fn as_the_server_reads(file: &Path) -> ringfence_server::config::Settings {
    let mut values = ringfence_server::config::Values::default();
    values.add_file(file, &fs::read_to_string(file).unwrap()).unwrap();
    ringfence_server::config::Settings::from_values(&values).unwrap()
}

#[test]
fn the_editable_files_match_the_generated_settings() {
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("local");
    let members = members_from(3, crate::builder::CLIENT_PORT_FIRST, crate::builder::PEER_PORT_FIRST);
    let scratch = TempDir::new().unwrap();
    let nodes = NodeSettings::of_members("local", &members, Path::new(".ringfence"));
    for (mut settings, port) in nodes.into_iter().zip(crate::builder::ZOOKEEPER_PORT_FIRST..) {
        settings.serve_zookeeper(port);
        settings.serve_redis(port - crate::builder::ZOOKEEPER_PORT_FIRST + crate::builder::REDIS_PORT_FIRST);
        let file = written.join(format!("node{}.toml", settings.node_id));
        assert_eq!(NodeSettings::load(&file).unwrap(), settings);
        let generated = scratch.path().join("generated.toml");
        settings.save(&generated).unwrap();
        assert_eq!(format!("{:?}", as_the_server_reads(&file)), format!("{:?}", as_the_server_reads(&generated)));
    }
}

#[test]
fn the_server_accepts_the_file_for_systemd() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd/node.toml");
    let settings = as_the_server_reads(&file);
    assert_eq!(settings.data_dir(), Some(&PathBuf::from("/var/lib/ringfence")));
}
