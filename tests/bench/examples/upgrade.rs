//! Upgrades a cluster member by member while clients work. During the upgrade, a leader is killed
//! and one member is rolled back. See `scripts/upgrade`.
//!
//! The argument is the earlier version's server binary, and `RINGFENCED` names this version's
//! binary.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::Duration,
};

use ringfence_client::SessionOptions;
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    load::{CLIENTS, Load, TURNS},
};

/// A session TTL that is longer than the whole run, so that only a bug could end the session.
const TTL: Duration = Duration::from_secs(600);

/// The program with which nodes start. It is a symlink, so that each start can use another version.
struct Program {
    link: PathBuf,
    former: PathBuf,
}

impl Program {
    fn becomes(&self, program: &Path) -> io::Result<()> {
        match fs::remove_file(&self.link) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => symlink(program, &self.link),
        }
    }

    async fn start(&self, cluster: &TestCluster, id: u64, upgraded: &BTreeSet<u64>) -> io::Result<()> {
        self.becomes(if upgraded.contains(&id) { binaries::server() } else { &self.former })?;
        cluster.revive(id).await;
        Ok(())
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let former = std::env::args_os().nth(1).map(PathBuf::from);
    let former = former.ok_or_else(|| anyhow::anyhow!("name the server of the earlier version"))?.canonicalize()?;
    let directory = tempfile::tempdir()?;
    let program = Program { link: directory.path().join("ringfenced"), former };
    program.becomes(&program.former)?;
    // Make some members catch up through snapshots.
    let builder = Cluster::builder().name("upgraded").nodes(3).setting("snapshot_entries", 200);
    let cluster = TestCluster::of_program(builder, &program.link).await;
    let load = Load::start(&cluster, CLIENTS).await;
    let client = cluster.client().await;
    let session = client.open_session(SessionOptions::new().ttl(TTL)).await?;
    let held = client.lock("held over the upgrade").session(&session).acquire().await?;
    load.progress(TURNS).await;
    let (before, _) = levels(&cluster).await?;
    println!("three members of the earlier version, at feature level {before}");

    let mut upgraded = BTreeSet::new();
    while upgraded.len() < cluster.ids().len() {
        let leader = cluster.leader().await;
        let left: Vec<u64> = cluster.ids().into_iter().filter(|id| !upgraded.contains(id)).collect();
        let next = left.iter().copied().find(|id| *id != leader).unwrap_or(left[0]);
        cluster.node(next).stop().await?;
        upgraded.insert(next);
        program.start(&cluster, next, &upgraded).await?;
        load.progress(TURNS).await;
        println!("member {next} is upgraded");
        if upgraded.len() == 1 {
            let leader = cluster.leader().await;
            cluster.node(leader).kill().await?;
            load.progress(TURNS).await;
            program.start(&cluster, leader, &upgraded).await?;
            load.progress(TURNS).await;
            println!("member {leader} led, was killed, and is back as it was");
            for versions in [&BTreeSet::new(), &upgraded] {
                cluster.node(next).stop().await?;
                program.start(&cluster, next, versions).await?;
                load.progress(TURNS).await;
            }
            println!("member {next} went back to the earlier version, and was upgraded again");
        }
        if upgraded.len() < cluster.ids().len() {
            let (level, _) = levels(&cluster).await?;
            anyhow::ensure!(level == before, "the level is {level} while members of the earlier version are there");
        }
    }
    cluster.level().await;
    let (level, newest) = levels(&cluster).await?;
    println!("all are upgraded; the feature level is {level} of {newest}");
    load.progress(TURNS).await;

    let validation = client.locks().validate("held over the upgrade", held.token()).await?;
    anyhow::ensure!(held.is_valid() && validation.owner, "a held lock was lost");
    held.release().await?;
    session.close().await?;
    // The check waits until no session is left, and the client has one for its plain writes.
    client.flush().await;
    load.check(&cluster).await;
    println!("every acknowledged write is there, the lock was held all the time, and all members have the same state");
    if level > before {
        asks_for_newer_version(&cluster, &program).await?;
    }
    Ok(())
}

/// Checks that the earlier server refuses data written at the new feature level, and leaves the
/// data intact.
async fn asks_for_newer_version(cluster: &TestCluster, program: &Program) -> anyhow::Result<()> {
    let node = cluster.node(1);
    node.stop().await?;
    let mut former = std::process::Command::new("timeout");
    let refused = former.arg("60").arg(&program.former).arg("--config").arg(node.config()).output()?;
    let said = String::from_utf8_lossy(&refused.stderr);
    anyhow::ensure!(!refused.status.success() && said.contains("newer version"), "the earlier server said: {said}");
    cluster.revive(1).await;
    cluster.settle().await;
    println!("the earlier server refuses the upgraded data: {}", said.trim());
    Ok(())
}

/// Returns the cluster's feature level, and the highest level that any member supports.
async fn levels(cluster: &TestCluster) -> anyhow::Result<(u32, u32)> {
    let mut levels = BTreeSet::new();
    let mut newest = 0;
    for id in cluster.ids() {
        let status = cluster.raw(id).status().await?;
        levels.insert(status.cluster_level);
        newest = newest.max(status.level);
    }
    anyhow::ensure!(levels.len() == 1, "members say that the level is {levels:?}");
    Ok((levels.into_iter().next().unwrap_or_default(), newest))
}
