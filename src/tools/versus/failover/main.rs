//! `ringfence-versus-failover` runs etcd or ZooKeeper clients that keep writing, locking and
//! watching, while `scripts/failover` takes the leader away. etcd's clients also call Ringfence.
//! The `failover` example does the same with Ringfence's own client.
//!
//! The program reads commands from standard input, one on each line, and exits when the input ends:
//!
//! - `clear` resets the measurements.
//! - `hold` has an etcd client take a lock that it never renews again, queues a waiter, clears, and
//!   prints an empty line. `tell` then adds `takeover_ms`, once the waiter has the lock.
//! - `tell` prints the longest gaps since the last `clear`, as a JSON object. It reports the gaps
//!   between writes, between lock grants, and between watch events. For etcd's clients, `plain`
//!   describes the plain writer at each endpoint. For ZooKeeper's, it adds `failed_calls`.

mod board;
mod etcd;
mod holder;
mod settings;
mod zookeeper;

use std::io::{BufRead, Write};

use anyhow::Result;
use board::Board;
use clap::{Parser, ValueEnum};
use tokio::{runtime::Handle, sync::oneshot, task::JoinSet};

#[derive(Debug, Parser)]
struct Arguments {
    system: System,
    /// `host:port` of the system's nodes.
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
    let runtime = Handle::current();
    std::thread::spawn(move || {
        let result = run_commands(&arguments, &board, &runtime);
        let _ = over.send(result);
    });
    let result = ended.await?;
    clients.shutdown().await;
    result
}

/// Runs the commands from standard input until it ends.
fn run_commands(arguments: &Arguments, board: &Board, runtime: &Handle) -> Result<()> {
    for (number, line) in std::io::stdin().lock().lines().enumerate() {
        match line?.trim() {
            "clear" => board.clear(),
            "hold" => {
                runtime.block_on(holder::begin(&arguments.endpoints, number, board.clone()))?;
                board.clear();
                println!();
            }
            "tell" => {
                let mut output = std::io::stdout().lock();
                writeln!(output, "{}", report(arguments, board))?;
                output.flush()?;
            }
            other => anyhow::bail!("{other:?} is none of clear, hold and tell"),
        }
    }
    Ok(())
}

fn report(arguments: &Arguments, board: &Board) -> serde_json::Value {
    let mut report = board.longest_gaps();
    if let Some(late) = board.takeover_ms(settings::HOLDER_TTL) {
        report["takeover_ms"] = late.into();
    }
    match arguments.system {
        System::Etcd => report["plain"] = (0..arguments.endpoints.len()).map(|one| board.plain_writer(one)).collect(),
        System::Zookeeper => report["failed_calls"] = board.failures().into(),
    }
    report
}
