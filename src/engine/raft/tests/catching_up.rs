//! Tests that a member catches up after one transfer of a snapshot.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use ringfence_consensus::Membership as _;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::harness::*;
use crate::NodeSettings;

const VALUES: usize = 40;
const VALUE_BYTES: usize = 50_000;
const STATE_BYTES: usize = VALUES * VALUE_BYTES;

/// A relay in front of a member. It counts the bytes, and holds up a snapshot until it is opened.
#[derive(Default)]
struct Relay {
    bytes: AtomicUsize,
    holds: AtomicBool,
    is_open: AtomicBool,
}

impl Relay {
    async fn run(self: Arc<Self>, listener: TcpListener, member: SocketAddr) {
        while let Ok((outer, _)) = listener.accept().await {
            tokio::spawn(self.clone().carry(outer, member));
        }
    }

    async fn carry(self: Arc<Self>, outer: TcpStream, member: SocketAddr) -> std::io::Result<()> {
        let (mut answers, mut inward) = TcpStream::connect(member).await?.into_split();
        let (mut requests, mut outward) = outer.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut answers, &mut outward).await });
        let (mut buffer, mut carried) = (vec![0; 16 << 10], 0);
        while let read @ 1.. = requests.read(&mut buffer).await? {
            self.bytes.fetch_add(read, Ordering::SeqCst);
            carried += read;
            if carried > STATE_BYTES / 2 {
                self.holds.store(true, Ordering::SeqCst);
                until("the relay opens", || self.is_open.load(Ordering::SeqCst)).await;
            }
            inward.write_all(&buffer[..read]).await?;
        }
        Ok(())
    }
}

/// Writes small entries until each node has written this many more snapshots. Counting the leader's
/// wouldn't do: a follower that gets many entries at once writes only one.
async fn write_snapshots(nodes: &[Running], snapshots: usize) {
    for _ in 0..snapshots {
        let before: Vec<u64> = nodes.iter().map(|running| running.node.status().snapshot).collect();
        while nodes.iter().zip(&before).any(|(running, before)| running.node.status().snapshot == *before) {
            put_many(nodes, "small", 5, b"v").await;
        }
    }
}

fn have_purged(nodes: &[Running], index: u64) -> bool {
    nodes.iter().all(|running| running.node.status().purged >= index)
}

/// Writes until all present entries are purged. A leader postpones a purge while it tries to send
/// those entries, even to a member that is down.
async fn purge_all(nodes: &[Running]) {
    let last = propose(nodes, vec![put("small", "v")]).await;
    let purging = async {
        while !have_purged(nodes, last) {
            write_snapshots(nodes, 1).await;
        }
    };
    tokio::time::timeout(PATIENCE, purging).await.expect("the log is purged");
}

/// Member 3 misses entries that are purged, and returns. The leader writes `snapshots` more
/// snapshots during the transfer.
async fn catches_up(loses_disk: bool, snapshots: usize) {
    let mut plan = Plan { snapshot_entries: 20, keep_entries: 0, ..Plan::in_memory(4) };
    let behind_relay = plan.addresses.pop().unwrap();
    let mut nodes = plan.start_settled().await;
    nodes.pop().unwrap().stop().await;
    for number in 0..VALUES {
        // Random values keep their size in a snapshot.
        let value: Vec<u8> = std::iter::repeat_with(rand::random).take(VALUE_BYTES).collect();
        propose(&nodes, vec![put(&format!("large{number}"), value)]).await;
    }
    purge_all(&nodes).await;
    if loses_disk {
        plan.disks.disk(3).lose_log();
        plan.disks.disk(3).lose_snapshots();
    }
    let relay = Arc::new(Relay::default());
    tokio::spawn(relay.clone().run(TcpListener::bind(plan.addresses[2]).await.unwrap(), behind_relay));
    let back = start(NodeSettings { peer_listen: behind_relay, ..plan.settings(3) }).await.unwrap();
    back.node.bootstrap((1..=3).map(|id| plan.member(id)).collect()).unwrap();
    until("the snapshot is on its way", || relay.holds.load(Ordering::SeqCst)).await;
    write_snapshots(&nodes, snapshots).await;
    relay.is_open.store(true, Ordering::SeqCst);
    nodes.push(back);
    let reached = propose(&nodes, vec![put("a", "2")]).await;
    same_everywhere(&nodes, reached).await;
    let bytes = relay.bytes.load(Ordering::SeqCst);
    assert!(bytes < 2 * STATE_BYTES, "{bytes} bytes were sent for a state of {STATE_BYTES}");

    write_snapshots(&nodes, 3).await;
    until("the log is purged again", || have_purged(&nodes, reached)).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_entries_after_a_snapshot_in_transfer_stay() {
    catches_up(false, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmitted_member_gets_no_second_snapshot() {
    catches_up(true, 0).await;
}
