//! `ringfence-versus-failover`: clients of etcd or ZooKeeper that keep writing, locking and
//! watching, as those of the failover example do on Ringfence. `scripts/failover` kills the leader
//! meanwhile.
//!
//! It reads commands from standard input, one on each line, and exits when the input ends. `clear`
//! resets the measurements. `tell` prints a JSON object with the longest gaps since then between
//! writes, between grants, and between events.

mod board;
mod etcd;
mod zookeeper;

use std::{
    io::{BufRead, Write},
    time::Duration,
};

use anyhow::Result;
use board::Board;
use clap::{Parser, ValueEnum};
use tokio::{sync::oneshot, task::JoinSet};

/// The number of writers, and also of clients that take their own locks.
const CLIENTS: usize = 8;
/// The pause between a client's calls, so that the CPU isn't the bottleneck.
const PAUSE: Duration = Duration::from_millis(5);
/// The TTL of sessions and leases, which is longer than any failover.
const TTL: Duration = Duration::from_secs(30);
/// The timeout after which a call is retried. It is short, because a call to a dead leader could
/// otherwise wait for seconds.
const CALL: Duration = Duration::from_millis(300);
/// The prefix of the written and watched keys.
const KEYS: &str = "failover/";

#[derive(Debug, Parser)]
struct Arguments {
    system: System,
    /// `host:port` of its nodes.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum System {
    Etcd,
    Zookeeper,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let board = Board::default();
    let mut clients = JoinSet::new();
    match arguments.system {
        System::Etcd => etcd::begin(&arguments.endpoints, &board, &mut clients).await?,
        System::Zookeeper => zookeeper::begin(&arguments.endpoints, &board, &mut clients).await?,
    }
    let (over, ended) = oneshot::channel();
    std::thread::spawn(move || {
        let obeyed = obey(&board);
        let _ = over.send(obeyed);
    });
    let obeyed = ended.await?;
    clients.shutdown().await;
    obeyed
}

/// Runs the commands from standard input until it ends.
fn obey(board: &Board) -> Result<()> {
    for line in std::io::stdin().lock().lines() {
        match line?.trim() {
            "clear" => board.clear(),
            "tell" => {
                let mut output = std::io::stdout().lock();
                writeln!(output, "{}", board.told())?;
                output.flush()?;
            }
            other => anyhow::bail!("{other:?} is neither clear nor tell"),
        }
    }
    Ok(())
}
