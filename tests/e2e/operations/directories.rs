//! Data directories as found on real machines: new volumes that aren't quite empty, and owners
//! other than root.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::Path,
    process::{Output, Stdio},
};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    cli::printed,
    raw::text,
    skip,
    wait::{until, within},
};
use ringfence_raft::disk::directory::{give_all_to_owner, make};
use tokio::process::Command;

use crate::common::BACKUP;

/// The user id that the service runs as.
const SERVICE: u32 = 7601;
const NEEDS_ROOT: &str = "only root can change a file's owner";

fn new_cluster() -> TestCluster {
    TestCluster::prepare(Cluster::builder().name("restored").nodes(1))
}

async fn restore(cluster: &TestCluster, backup: &str, input: Stdio) -> Output {
    let mut command = Command::new(binaries::server());
    command
        .args(["restore", backup, "--lock-wait=0", "--config"])
        .arg(cluster.node(1).config())
        .stdin(input)
        .kill_on_drop(true);
    // These files don't exist until the server is started, so a restore must not need them.
    command.args(["--client-tls-cert", "/nowhere/cert", "--client-tls-key", "/nowhere/key"]);
    within("the restore to end", command.output()).await.unwrap()
}

#[tokio::test]
async fn the_root_of_a_new_volume_is_empty() {
    let cluster = new_cluster();
    let data = cluster.node(1).data();
    for name in ["lost+found", ".snapshot"] {
        fs::create_dir_all(data.join(name)).unwrap();
    }
    let from_a_pipe = restore(&cluster, "-", File::open(BACKUP).unwrap().into()).await;
    assert!(from_a_pipe.status.success(), "{from_a_pipe:?}");
    cluster.revive(1).await;
    assert_eq!(cluster.raw(1).get("config/colour").await.unwrap().as_deref(), Some("green"));
    let again = restore(&cluster, BACKUP, Stdio::null()).await;
    assert!(again.status.code() == Some(3) && text(&again.stderr).contains("is not empty"), "{again:?}");
}

#[tokio::test]
async fn a_restore_that_was_cut_off_starts_no_server() {
    let cluster = new_cluster();
    let data = cluster.node(1).data();
    fs::create_dir_all(data).unwrap();
    fs::write(data.join("restoring"), "").unwrap();
    let config = cluster.node(1).config().to_str().unwrap();
    let (code, said) = binaries::run_server(&["--config", config]).await;
    assert!(code == Some(3) && said.contains("cut off"), "{said}");
    // The interrupted restore had written no data yet, so a new restore may use the directory.
    let restored = restore(&cluster, BACKUP, Stdio::null()).await;
    assert!(restored.status.success(), "{restored:?}");
    fs::write(data.join("restoring"), "").unwrap();
    let refused = restore(&cluster, BACKUP, Stdio::null()).await;
    assert!(refused.status.code() == Some(3) && text(&refused.stderr).contains("cut off"), "{refused:?}");
}

#[tokio::test]
async fn misplaced_files_found_no_empty_cluster() {
    let cluster = TestCluster::start(1).await;
    cluster.raw(1).put("k", "acknowledged").await.unwrap();
    cluster.node(1).stop().await.unwrap();
    let (data, config) = (cluster.node(1).data(), cluster.node(1).config().to_str().unwrap());
    let (aside, nested, backup) = (data.with_extension("aside"), data.join("data"), data.join("today.backup"));
    let assert_names = async |arguments: &[&str], found: &Path| {
        let (code, said) = binaries::run_server(arguments).await;
        assert!(code == Some(3) && said.contains(found.to_str().unwrap()), "{said}");
    };
    fs::rename(data, &aside).unwrap();
    fs::create_dir(data).unwrap();
    fs::copy(BACKUP, &backup).unwrap();
    assert_names(&["--config", config], &backup).await;
    fs::rename(&aside, &nested).unwrap();
    assert_names(&["--config", config], &nested).await;
    assert_names(&["check", data.to_str().unwrap()], &nested).await;

    for entry in fs::read_dir(&nested).unwrap().map(Result::unwrap) {
        fs::rename(entry.path(), data.join(entry.file_name())).unwrap();
    }
    cluster.revive(1).await;
    assert_eq!(cluster.raw(1).get("k").await.unwrap().as_deref(), Some("acknowledged"));
}

/// Collects every path below `path` with its owner's user id.
fn owners(path: &Path, found: &mut Vec<(String, u32)>) {
    for entry in fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        found.push((path.display().to_string(), fs::metadata(&path).unwrap().uid()));
        if path.is_dir() {
            owners(&path, found);
        }
    }
}

#[tokio::test]
async fn data_restored_by_root_belongs_to_the_owner_of_the_directory() {
    let cluster = new_cluster();
    let (data, home) = (cluster.node(1).data(), cluster.node(1).data().parent().unwrap());
    if !rustix::process::geteuid().is_root() {
        return skip(NEEDS_ROOT);
    }
    chown(home, Some(SERVICE), None).unwrap();
    fs::set_permissions(cluster.directory(), Permissions::from_mode(0o755)).unwrap();
    let restored = restore(&cluster, BACKUP, Stdio::null()).await;
    assert!(restored.status.success(), "{restored:?}");
    let mut found = vec![("the data directory".to_owned(), fs::metadata(data).unwrap().uid())];
    owners(data, &mut found);
    assert!(found.len() > 7 && found.iter().all(|(_, uid)| *uid == SERVICE), "{found:?}");

    // The service user may have no access to the build directory.
    let program = cluster.directory().join("ringfenced");
    fs::hard_link(binaries::server(), &program).or_else(|_| fs::copy(binaries::server(), &program).map(drop)).unwrap();
    let mut command = Command::new(&program);
    command.uid(SERVICE).gid(SERVICE);
    command.arg("--config").arg(cluster.node(1).config()).current_dir("/");
    // This test calls as root, who isn't the server's user.
    command.arg("--trusted-network=all");
    let mut server = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let mut lines = printed(&mut server);
    let ready = within("the server to be ready", lines.next_line()).await.unwrap();
    assert!(ready.is_some_and(|line| line.contains("is ready")));
    assert_eq!(cluster.raw(1).get("config/colour").await.unwrap().as_deref(), Some("green"));
    server.kill().await.unwrap();
}

#[tokio::test]
async fn a_run_as_root_leaves_the_lock_history_to_the_owner_of_the_directory() {
    let cluster = new_cluster();
    if !rustix::process::geteuid().is_root() {
        return skip(NEEDS_ROOT);
    }
    let data = cluster.node(1).data();
    fs::create_dir_all(data).unwrap();
    chown(data, Some(SERVICE), None).unwrap();
    // The second run replaces the log with its copy.
    for _ in 0..2 {
        cluster.revive(1).await;
        until("the files", async || {
            [".lock-history", ".member"]
                .map(|name| fs::metadata(data.join(name)))
                .into_iter()
                .try_for_each(|found| found.map(drop))
        })
        .await;
        cluster.node(1).stop().await.unwrap();
    }
    let mut found = Vec::new();
    owners(data, &mut found);
    // Each start replaces the machine token.
    found.retain(|(path, uid)| *uid != SERVICE && !path.ends_with(".machine-token"));
    assert_eq!(found, []);
}

#[test]
fn files_that_root_creates_go_to_the_directorys_owner() {
    let directory = tempfile::tempdir().unwrap();
    if !rustix::process::geteuid().is_root() {
        return skip(NEEDS_ROOT);
    }
    let path = directory.path();
    chown(path, Some(7601), Some(7602)).unwrap();
    let made = path.join("a/b");
    make(&made).unwrap();
    let outside = tempfile::NamedTempFile::new_in(path).unwrap();
    fs::hard_link(outside.path(), made.join("lock")).unwrap();
    fs::create_dir(made.join("log")).unwrap();
    fs::write(made.join("log/db"), "").unwrap();
    std::os::unix::fs::symlink(outside.path(), made.join("log.tail")).unwrap();
    give_all_to_owner(&made).unwrap();
    let owner = |path: &Path| fs::metadata(path).map(|found| (found.uid(), found.gid())).unwrap();
    for given in ["a", "a/b", "a/b/log", "a/b/log/db"] {
        assert_eq!(owner(&path.join(given)), (7601, 7602), "{given}");
    }
    assert_eq!(owner(outside.path()), (0, 0), "it has names elsewhere");

    // Set the owner and mode that Kubernetes gives a volume.
    chown(path, Some(0), Some(7602)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o2775)).unwrap();
    make(&path.join("shared")).unwrap();
    fs::write(path.join("shared/lock"), "").unwrap();
    give_all_to_owner(&path.join("shared")).unwrap();
    let mode = |name: &str| fs::metadata(path.join(name)).unwrap().mode() & 0o2070;
    assert_eq!((mode("shared"), mode("shared/lock")), (0o2070, 0o060));
}
