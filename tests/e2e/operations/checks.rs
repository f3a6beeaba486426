//! `ringfenced check` reads a whole data directory without a server, changes nothing in it, and
//! reports any damage with its file and position.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, binaries, raw::text, wait::until};

use crate::common::files;

/// A value that is easy to find in the database's file, so that a test can damage its log entry.
const MARK: &str = "a-value-that-is-easy-to-find-in-a-file-0123456789";

/// Runs `ringfenced check`, and returns its exit code and output.
async fn check(directory: &Path) -> (Option<i32>, String) {
    let output = binaries::ringfenced(&["check", directory.to_str().unwrap()]).await;
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

/// Reads all files below `directory` into a map from path to contents.
fn all(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(directory).into_iter().map(|file| (file.clone(), fs::read(file).unwrap())).collect()
}

/// Returns a stopped cluster of one node that has a log and a snapshot.
async fn stopped() -> TestCluster {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).setting("snapshot_entries", 100)).await;
    let mut node = cluster.raw(1);
    until("a snapshot to be there", async || {
        node.put("k", "v").await.unwrap();
        let index = node.status().await.unwrap().snapshot_index;
        if index > 0 { Ok(()) } else { Err(index) }
    })
    .await;
    for n in 0..20 {
        node.put(&format!("k{n}"), MARK).await.unwrap();
    }
    cluster.node(1).stop().await.unwrap();
    cluster
}

/// Flips a bit in `file`, checks that the damage is reported, and restores the file.
async fn with_damage(file: &Path, at: usize, directory: &Path) {
    let whole = fs::read(file).unwrap();
    let mut changed = whole.clone();
    changed[at] ^= 1;
    fs::write(file, &changed).unwrap();
    let (code, said) = check(directory).await;
    assert_eq!(code, Some(3), "byte {at} of {}: {said}", file.display());
    assert!(said.contains(file.to_str().unwrap()) && said.contains("next: "), "{said}");
    fs::write(file, whole).unwrap();
}

fn position(bytes: &[u8], what: &[u8]) -> usize {
    bytes.windows(what.len()).position(|window| window == what).expect("it is in the file")
}

#[tokio::test]
async fn damage_in_the_middle_of_a_long_log_is_named_by_the_check_the_server_and_a_restore() {
    let (cluster, mut node) = TestCluster::single().await;
    node.put("early", MARK).await.unwrap();
    for n in 0..8 {
        node.put(&format!("k{n}"), &"v".repeat(500_000)).await.unwrap();
    }
    cluster.node(1).kill().await.unwrap();
    let (directory, new) = (cluster.node(1).data(), TestCluster::prepare(Cluster::builder().name("new").nodes(1)));
    let database = directory.join("log").join("db");
    // Overwrite a page in each segment. sled then skips the rest of the segment, and panics when it
    // needs a page from the skipped part.
    let mut bytes = fs::read(&database).unwrap();
    bytes.chunks_exact_mut(2 << 20).for_each(|segment| segment[1 << 20..][..4096].fill(0xff));
    fs::write(&database, bytes).unwrap();
    let [directory, own, config] =
        [directory, cluster.node(1).config(), new.node(1).config()].map(|p| p.to_str().unwrap());
    for arguments in [&["check", directory][..], &["--config", own]] {
        let (code, said) = binaries::run_server(arguments).await;
        assert!(code == Some(3) && said.contains(database.to_str().unwrap()), "{arguments:?}: {said}");
    }
    let (code, said) = binaries::run_server(&["restore", directory, "--config", config]).await;
    assert!(code == Some(0) && said.contains("may lack acknowledged writes"), "{said}");
    // The damage may have spared a copy of each entry.
    new.revive(1).await;
    let has_last_write = new.raw(1).get("k7").await.unwrap().is_some();
    assert!(has_last_write || said.contains("writes are missing from the restored state"), "{said}");
}

#[tokio::test]
async fn the_check_changes_nothing_and_names_damage() {
    let cluster = stopped().await;
    let directory = cluster.node(1).data().to_owned();
    let before = all(&directory);
    let (code, said) = check(&directory).await;
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("all of it is sound") && said.contains("snapshot "), "{said}");
    assert!(all(&directory) == before, "nothing is changed");

    let database = directory.join("log").join("db");
    let in_an_entry = position(&before[&database], MARK.as_bytes()) + 3;
    with_damage(&database, in_an_entry, &directory).await;
    let snapshot = before.keys().find(|path| path.extension().is_some_and(|end| end == "snapshot")).unwrap();
    let length = before[snapshot].len();
    for at in [0, 10, length / 2, length - 1] {
        with_damage(snapshot, at, &directory).await;
    }
    // The checks have changed nothing, and the node starts with all its data.
    assert!(all(&directory) == before);
    cluster.revive(1).await;
    assert_eq!(cluster.raw(1).get("k19").await.unwrap().as_deref(), Some(MARK));
}

#[tokio::test]
async fn a_directory_in_use_or_without_data_is_refused() {
    let cluster = TestCluster::start(1).await;
    let (code, said) = check(cluster.node(1).data()).await;
    assert_eq!(code, Some(3), "{said}");
    assert!(said.contains("in use"), "{said}");
    // A freshly formatted volume contains `lost+found`, and still counts as empty.
    let empty = tempfile::tempdir().unwrap();
    fs::create_dir(empty.path().join("lost+found")).unwrap();
    let file = empty.path().join(".file");
    fs::write(&file, "").unwrap();
    for (none, why) in
        [(empty.path(), "it is empty"), (&file, "not a directory"), (&empty.path().join("nowhere"), "it isn't there")]
    {
        let (code, said) = check(none).await;
        assert_eq!(code, Some(3), "{said}");
        assert!(said.contains("not the data directory") && said.contains(why), "{said}");
    }
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 2);
}

#[tokio::test]
async fn no_other_user_can_read_the_data_or_a_backup() {
    use std::os::unix::fs::PermissionsExt as _;
    let others_rights = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o077;
    let (cluster, cli) = ringfence_harness::cli::Cli::with_cluster(1).await;
    let (data, home) = (cluster.node(1).data(), tempfile::tempdir().unwrap());
    let backup = home.path().join("today.backup");
    cli.text(&["backup", backup.to_str().unwrap()]).await;
    let folders = [data.join("log"), data.join("snapshots")];
    for path in folders.iter().chain([&backup, &data.join("log/db")]) {
        assert_eq!(others_rights(path), 0, "{}", path.display());
    }

    // Version 0.8 left these open.
    cluster.kill([1]).await;
    folders.iter().for_each(|folder| fs::set_permissions(folder, fs::Permissions::from_mode(0o755)).unwrap());
    cluster.revive(1).await;
    assert_eq!(folders.map(|folder| others_rights(&folder)), [0, 0]);
}

#[tokio::test]
async fn an_interrupted_first_start_is_not_damage() {
    // The files that exist after each step of a first start. `tests/power` covers what a power cut
    // does to their contents.
    let steps: [&[&str]; 3] = [&["lock"], &["lock", "log.new/conf"], &["lock", "log.new/db", "log.new/blobs/1"]];
    for step in steps {
        let directory = tempfile::tempdir().unwrap();
        for name in step {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let (code, said) = check(directory.path()).await;
        assert!(code == Some(0) && said.contains("nothing is stored"), "{step:?}: {said}");
        fs::write(directory.path().join("restoring"), "").unwrap();
        let (code, said) = check(directory.path()).await;
        assert!(code == Some(3) && said.contains("a restore into this directory was cut off"), "{step:?}: {said}");
        assert!(!said.contains("node 0"), "{said}");
    }
}
