//! A member on a small volume keeps within it, frees its own space, and waits for inodes.

use std::{fs, io::Write as _, path::PathBuf, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ringfence_cluster::Builder;
use ringfence_harness::{
    TestCluster, binaries, skip,
    wait::{poll, until},
};

use super::damaged_disks::{damage_entry, marked};
use crate::common::{files, path};

const MIB: u64 = 1 << 20;

/// Starts one member on a tmpfs of 80 MiB that only it sees. Also returns a path into the volume.
async fn on_volume(builder: Builder) -> Option<(TestCluster, PathBuf)> {
    let tried = Command::new("unshare").args(["-rm", "mount", "-t", "tmpfs", "volume", "/tmp"]).output();
    if !tried.is_ok_and(|output| output.status.success()) {
        skip("needs unshare, and the right to mount a tmpfs in a namespace");
        return None;
    }
    // The third argument is the configuration file. A file beside it names the data directory.
    let script = r#"mount -t tmpfs -o size=80m,nr_inodes=100 volume "$(cat "$3.volume")" && exec "$@""#;
    let through = ["unshare", "-rm", "sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    let cluster = TestCluster::prepare(builder.setting("disk_reserve_bytes", 16 << 20).through(1, through));
    let data = cluster.node(1).data().display().to_string();
    fs::create_dir_all(&data).unwrap();
    fs::write(format!("{}.volume", cluster.node(1).config().display()), &data).unwrap();
    cluster.revive(1).await;
    let volume = format!("/proc/{}/root{data}", cluster.pid(1)).into();
    Some((cluster, volume))
}

/// Overwrites one key with this many MiB of random text, and reads it back.
async fn overwrite(cluster: &TestCluster, mib: u64) {
    let value = STANDARD.encode((0..192 << 10).map(|_| rand::random()).collect::<Vec<u8>>());
    let mut node = cluster.raw(1);
    for _ in 0..mib * 4 {
        until("a write", async || node.put("k", &value).await).await;
    }
    assert!(until("a read", async || node.get("k").await).await == Some(value));
}

#[tokio::test]
async fn a_small_state_takes_more_writes_than_its_volume_holds() {
    let Some((cluster, _)) = on_volume(TestCluster::steady(1)).await else { return };
    overwrite(&cluster, 90).await;
}

#[tokio::test]
async fn a_full_member_frees_its_own_space() {
    let builder = TestCluster::steady(1).setting("snapshot_bytes", 1 << 30).setting("history_bytes", 1 << 20);
    let Some((cluster, volume)) = on_volume(builder).await else { return };
    while fs::metadata(volume.join("log/db")).unwrap().len() < 24 * MIB {
        overwrite(&cluster, 1).await;
    }
    let system = rustix::fs::statvfs(&volume).unwrap();
    fs::write(volume.join(".other"), vec![1; (system.f_bavail * system.f_frsize - 15 * MIB) as usize]).unwrap();
    cluster.until_logged(1, "the disk is full").await;
    cluster.until_logged(1, "trimmed its log").await;
    overwrite(&cluster, 12).await;
}

#[tokio::test]
async fn a_full_member_mends_its_log_before_it_acknowledges_again() {
    let builder = TestCluster::steady(1).setting("snapshot_entries", 100).setting("scrub_interval_ms", 300);
    let Some((cluster, volume)) = on_volume(builder).await else { return };
    let snapshot_index = async || {
        cluster.raw(1).put("k", "v").await.unwrap();
        cluster.raw(1).status().await.unwrap().snapshot_index
    };
    poll("a snapshot", snapshot_index, |index| *index > 0).await;
    cluster.raw(1).put("a", &marked("a")).await.unwrap();
    assert!(fs::write(volume.join(".other"), vec![1; 80 * MIB as usize]).is_err());
    cluster.until_logged(1, "the disk is full").await;
    cluster.node(1).pause().await.unwrap();
    damage_entry(&volume, "a");
    for snapshot in files(&volume.join("snapshots")) {
        fs::File::options().write(true).open(snapshot).unwrap().write_all(b"damaged").unwrap();
    }
    cluster.node(1).resume().await.unwrap();
    cluster.until_logged(1, "has found damaged files").await;

    fs::remove_file(volume.join(".other")).unwrap();
    until("a write", async || cluster.raw(1).put("b", "v").await).await;
    cluster.node(1).pause().await.unwrap();
    let copy = cluster.directory().join("copy");
    assert!(Command::new("cp").arg("-r").arg(volume.join(".")).arg(&copy).status().unwrap().success());
    let (code, said) = binaries::run_server(&["check", path(&copy)]).await;
    assert_eq!(code, Some(0), "a restart wouldn't find the write: {said}");
}

#[tokio::test]
async fn a_member_without_inodes_names_them_and_waits() {
    let Some((cluster, volume)) = on_volume(TestCluster::steady(1)).await else { return };
    let others = volume.join(".others");
    fs::create_dir(&others).unwrap();
    assert!((0..100).any(|name| fs::write(others.join(name.to_string()), "").is_err()));
    cluster.until_logged(1, "inodes").await;
    fs::remove_dir_all(others).unwrap();
    overwrite(&cluster, 3).await;
}
