//! Startup failures. The server says what is wrong and what to do, exits with a specific code, and
//! changes nothing. Code 2 means a wrong command line or configuration. Code 3 means a problem in
//! the server's environment, such as its ports or its data directory.

use std::{
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
};

use ringfence_cluster::settings::{METRICS_LISTEN, NodeSettings};
use ringfence_harness::{
    TestCluster, binaries,
    wait::{until, within},
};

use crate::common::files;

/// The exit code for an invalid configuration.
const CONFIGURATION: i32 = 2;
/// The exit code when the configuration is valid, but the server can't start.
const REFUSED: i32 = 3;

/// Checks that a server with this configuration exits with `code`, and that its output contains all
/// of `words`.
async fn refuses(config: &Path, code: i32, words: &[&str]) {
    let (ended, said) = binaries::run_server(&["--config", config.to_str().unwrap()]).await;
    assert_eq!(ended, Some(code), "it said: {said}");
    for word in words {
        assert!(said.contains(word), "{word:?} is not in what it said: {said}");
    }
    assert!(!said.contains("panicked"), "{said}");
}

/// Writes a changed copy of the node's configuration, and returns its path.
fn changed(cluster: &TestCluster, id: u64, change: impl FnOnce(&mut NodeSettings)) -> PathBuf {
    let mut settings = cluster.node(id).settings().clone();
    change(&mut settings);
    let path = cluster.directory().join("changed.toml");
    settings.save(&path).unwrap();
    path
}

/// Returns a stopped cluster of one node that has one write.
async fn stopped() -> TestCluster {
    let cluster = TestCluster::start(1).await;
    cluster.raw(1).put("k", "v").await.unwrap();
    cluster.node(1).stop().await.unwrap();
    cluster
}

/// Checks that the node's data are intact: it starts with its own configuration and has the earlier
/// writes.
async fn lost_nothing(cluster: &TestCluster) {
    cluster.revive(1).await;
    assert_eq!(cluster.raw(1).get("k").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test]
async fn data_of_another_cluster_or_another_node() {
    let cluster = stopped().await;
    let directory = cluster.node(1).data().to_str().unwrap().to_owned();
    let other = changed(&cluster, 1, |settings| settings.cluster = "other".into());
    refuses(&other, REFUSED, &[&directory, "cluster", "data directory"]).await;
    let other = changed(&cluster, 1, |settings| {
        settings.node_id = 7;
        settings.members[0].id = 7;
    });
    refuses(&other, REFUSED, &[&directory, "node 1", "7", "data directory"]).await;
    lost_nothing(&cluster).await;
}

#[tokio::test]
async fn a_port_that_is_in_use() {
    let cluster = stopped().await;
    for (address, port) in [
        (cluster.node(1).client_address().to_owned(), "client port"),
        (cluster.node(1).peer_address().to_owned(), "peer port"),
    ] {
        let occupied = TcpListener::bind(&address).unwrap();
        refuses(cluster.node(1).config(), REFUSED, &[&address, port, "another process"]).await;
        drop(occupied);
    }
    let occupied = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = occupied.local_addr().unwrap().to_string();
    let http = changed(&cluster, 1, |settings| {
        settings.other.insert(METRICS_LISTEN.to_owned(), address.clone().into());
    });
    refuses(&http, REFUSED, &[&address, "HTTP port", "another process", "metrics_listen"]).await;
    lost_nothing(&cluster).await;
}

#[tokio::test]
async fn data_that_another_process_uses() {
    let cluster = TestCluster::start(1).await;
    cluster.raw(1).put("k", "v").await.unwrap();
    let directory = cluster.node(1).data().to_str().unwrap().to_owned();
    let ports = ringfence_cluster::ports::reserve(2).unwrap();
    let second = changed(&cluster, 1, |settings| {
        settings.client_listen = format!("127.0.0.1:{}", ports[0].number());
        settings.peer_listen = format!("127.0.0.1:{}", ports[1].number());
    });
    refuses(&second, REFUSED, &[&directory, "process"]).await;
    assert_eq!(cluster.raw(1).get("k").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test]
async fn a_directory_that_cannot_be_written() {
    let cluster = stopped().await;
    let file = cluster.directory().join("file");
    fs::write(&file, "not a directory").unwrap();
    for directory in [file.join("data"), PathBuf::from("/proc/ringfence")] {
        let changed = changed(&cluster, 1, |settings| settings.data_dir.clone_from(&directory));
        refuses(&changed, REFUSED, &[directory.to_str().unwrap()]).await;
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "not a directory");
    lost_nothing(&cluster).await;
}

/// Returns the offsets of `pattern` in `bytes`.
fn positions(bytes: &[u8], pattern: &[u8]) -> Vec<usize> {
    bytes.windows(pattern.len()).enumerate().filter(|(_, window)| *window == pattern).map(|(index, _)| index).collect()
}

#[tokio::test]
async fn a_log_record_that_was_damaged() {
    let (cluster, mut node) = TestCluster::single().await;
    let marked = "this value is easily recognised on the disk";
    for index in 0..20 {
        node.put(&format!("k{index}"), &format!("{marked} {index:02}")).await.unwrap();
    }
    // Kill the node: a graceful stop might write a snapshot, and the next start then wouldn't read
    // the log.
    cluster.node(1).kill().await.unwrap();
    let mut damaged = 0;
    for path in files(cluster.node(1).data()) {
        let mut bytes = fs::read(&path).unwrap();
        for position in positions(&bytes, format!("{marked} 07").as_bytes()) {
            bytes[position] ^= 0x20;
            damaged += 1;
        }
        fs::write(&path, bytes).unwrap();
    }
    assert!(damaged > 0, "the value must be on the disk somewhere");
    refuses(cluster.node(1).config(), REFUSED, &["log/db", "may have lost writes", "data directory"]).await;
    // The server keeps refusing until an operator fixes the damage.
    refuses(cluster.node(1).config(), REFUSED, &["log/db", "may have lost writes", "data directory"]).await;
}

#[tokio::test]
async fn a_snapshot_that_is_torn() {
    let builder =
        ringfence_cluster::Cluster::builder().nodes(1).setting("snapshot_entries", 100).setting("keep_entries", 0);
    let cluster = TestCluster::of(builder).await;
    let mut node = cluster.raw(1);
    let mut written = 0;
    until("a snapshot to stand for the log", async || {
        for _ in 0..50 {
            node.put(&format!("k{written:05}"), "v").await.unwrap();
            written += 1;
        }
        let status = node.status().await.unwrap();
        if status.purged_index >= 200 { Ok(()) } else { Err((status.snapshot_index, status.purged_index)) }
    })
    .await;
    cluster.node(1).kill().await.unwrap();
    let mut snapshots: Vec<PathBuf> =
        files(cluster.node(1).data()).into_iter().filter(|path| path.to_string_lossy().contains("snapshot")).collect();
    snapshots.sort();
    let newest = snapshots.iter().max_by_key(|path| fs::metadata(path).unwrap().modified().unwrap()).unwrap();
    let whole = fs::read(newest).unwrap();
    fs::write(newest, &whole[..whole.len() / 2]).unwrap();

    // The server must either recover everything from an older snapshot and the log, or refuse to
    // start and name the torn file. It must never start with data missing.
    let (ended, said) = attempt_or_run(&cluster, written).await;
    if ended {
        assert!(said.contains(newest.to_str().unwrap()), "{said}");
        fs::write(newest, &whole).unwrap();
        cluster.revive(1).await;
        assert_eq!(
            cluster.raw(1).list("k").await.unwrap().count,
            written,
            "and with the file mended it has everything"
        );
    }
}

/// Starts the node. If it starts, checks that it has all `written` keys. If it refuses to start,
/// returns true and the node's error output.
async fn attempt_or_run(cluster: &TestCluster, written: u64) -> (bool, String) {
    match cluster.start_node(1).await {
        Ok(()) => {
            assert_eq!(cluster.raw(1).list("k").await.unwrap().count, written);
            (false, String::new())
        }
        Err(_) => {
            let (code, said) = binaries::run_server(&["--config", cluster.node(1).config().to_str().unwrap()]).await;
            assert_eq!(code, Some(REFUSED), "{said}");
            (true, said)
        }
    }
}

#[tokio::test]
async fn configurations_that_are_wrong() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    let data = directory.path().join("data");
    let right = format!(
        "cluster = \"c\"\nnode_id = 1\ndata_dir = \"{}\"\nclient_listen = \"127.0.0.1:1\"\npeer_listen = \"127.0.0.1:2\"\n\
         [[members]]\nid = 1\nclient_address = \"127.0.0.1:1\"\npeer_address = \"127.0.0.1:2\"\n",
        data.display()
    );
    let replaced = |from: &str, to: &str| {
        assert!(right.contains(from));
        right.replace(from, to)
    };
    let wrong: [(String, &[&str]); 10] = [
        ("cluster = [".into(), &["line 1"]),
        (replaced("cluster = \"c\"", "clutser = \"c\""), &["clutser", "cluster", "line 1"]),
        (replaced("node_id = 1\n", ""), &["node_id"]),
        (replaced("node_id = 1\n", "node_id = \"one\"\n"), &["node_id", "line 2", "one"]),
        (replaced("node_id = 1\n", "node_id = 2\n"), &["node_id", "members"]),
        (replaced("client_listen = \"127.0.0.1:1\"", "client_listen = \"here\""), &["client_listen", "here"]),
        (replaced("[[members]]", "heartbeat_ms = 0\n[[members]]"), &["heartbeat_ms", "10"]),
        (replaced("[[members]]", "heartbeat_ms = 1000\n[[members]]"), &["election_timeout_ms_min", "heartbeat_ms"]),
        (replaced("peer_listen = \"127.0.0.1:2\"", "peer_listen = \"127.0.0.1:1\""), &["peer_listen", "client_listen"]),
        (replaced("[[members]]", "log_level = \"loud\"\n[[members]]"), &["log_level", "loud"]),
    ];
    for (text, words) in wrong {
        fs::write(&path, text).unwrap();
        refuses(&path, CONFIGURATION, words).await;
    }
    let (code, said) =
        binaries::run_server(&["--config", directory.path().join("nowhere.toml").to_str().unwrap()]).await;
    assert!(code == Some(CONFIGURATION) && said.contains("nowhere.toml"), "{code:?}: {said}");
    fs::write(&path, &right).unwrap();
    let config = path.to_str().unwrap();
    let (code, said) = binaries::run_server(&["--config", config, "--heartbeat-ms", "soon"]).await;
    assert!(code == Some(CONFIGURATION) && said.contains("--heartbeat-ms"), "{code:?}: {said}");
    let (code, said) = binaries::run_server(&["--config", config, "--no-such-flag"]).await;
    assert!(code == Some(CONFIGURATION) && said.contains("--no-such-flag"), "{code:?}: {said}");
    assert!(!data.exists(), "the data directory must not be created");
}

#[tokio::test]
async fn causes_that_may_pass_have_the_code_that_the_unit_restarts() {
    let cluster = TestCluster::prepare(TestCluster::steady(1));
    let config = cluster.node(1).config().to_str().unwrap();
    let file = cluster.directory().join("secret");
    let jwt = ["--jwt-issuer", "a", "--jwt-audience", "b", "--jwt-keys"];
    for (contents, expected) in [(None, REFUSED), (Some(""), REFUSED), (Some("nonsense"), CONFIGURATION)] {
        contents.iter().for_each(|text| fs::write(&file, text).unwrap());
        for flags in [&jwt[..], &["--zookeeper-sasl-jaas"]] {
            let (code, said) =
                binaries::run_server(&[&["--config", config], flags, &[file.to_str().unwrap()]].concat()).await;
            assert_eq!(code, Some(expected), "{contents:?}: {said}");
        }
    }
    let mut dev = tokio::process::Command::new(binaries::server());
    let output = dev.arg("--dev").env("TMPDIR", file.join("not-mounted")).kill_on_drop(true).output();
    assert_eq!(within("the server to end", output).await.unwrap().status.code(), Some(REFUSED));
    // Reading this file from its start fails with EIO.
    #[cfg(target_os = "linux")]
    refuses(Path::new("/proc/self/mem"), REFUSED, &["can't be read"]).await;
}
