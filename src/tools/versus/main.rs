//! `ringfence-versus` runs the workloads of `ringfence bench` against etcd and ZooKeeper. That way,
//! all three systems are measured by the same code, with the same clients, connections, keys and
//! values. Only `scripts/bench` uses this program.

mod etcd;
mod load;
mod zookeeper;

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use ringfence_bench::{Plan, Progress, Workload, workload};

use crate::load::Load;

/// Runs a workload on another system; prints a JSON object each second, and then the result.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// The system to measure.
    system: System,
    /// A workload of `ringfence bench`.
    workload: Workload,
    /// `host:port` of the system's nodes.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    #[arg(long, default_value_t = workload::CLIENTS, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// The number of connections that the clients share [default: one each, up to 64].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    connections: Option<u32>,
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    duration: Duration,
    #[arg(long, default_value = "2s", value_parser = humantime::parse_duration)]
    warmup: Duration,
    /// Operations per second of all clients together [default: a closed loop].
    #[arg(long)]
    rate: Option<f64>,
    /// Let operations arrive independently, at times that this seed decides.
    #[arg(long, requires = "rate")]
    poisson_seed: Option<u64>,
    #[arg(long, default_value_t = workload::WRITERS, value_parser = clap::value_parser!(u32).range(1..))]
    writers: u32,
    #[arg(long, default_value_t = workload::KEYS)]
    keys: u32,
    #[arg(long, default_value_t = workload::VALUE_BYTES, value_parser = clap::value_parser!(u32).range(16..))]
    value_size: u32,
    /// Don't delete the written keys.
    #[arg(long)]
    keep: bool,
    /// etcd's client uses TLS with this CA, and logs in as the user `bench`.
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// Add that user and switch logins on, instead of running the workload.
    #[arg(long, requires = "cacert")]
    enable_logins: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum System {
    Etcd,
    Zookeeper,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let clients = arguments.clients as usize;
    let plan = Plan {
        clients,
        lasts: arguments.duration,
        warmup: arguments.warmup,
        rate: arguments.rate,
        poisson_seed: arguments.poisson_seed,
    };
    let load = Load {
        keys: arguments.keys.max(1).into(),
        value: vec![b'v'; arguments.value_size as usize],
        clients,
        writers: arguments.writers as usize,
        keep: arguments.keep,
    };
    let connections = arguments.connections.unwrap_or(arguments.clients.min(workload::CONNECTIONS_MAX)) as usize;
    let report = match arguments.system {
        System::Etcd => {
            let tls = arguments.cacert.as_deref().map(etcd::logins::tls).transpose()?;
            if arguments.enable_logins {
                return etcd::logins::enable(&arguments.endpoints[0], tls).await;
            }
            let options = tls.map(etcd::logins::logged_in);
            let pool = etcd::Pool::connect(&arguments.endpoints, options, connections, load).await?;
            etcd::run(&plan, arguments.workload, &pool, print_progress).await?
        }
        System::Zookeeper => {
            let pool = zookeeper::Pool::connect(&arguments.endpoints, connections, load).await?;
            zookeeper::run(&plan, arguments.workload, &pool, print_progress).await?
        }
    };
    let mut line = serde_json::to_value(report)?;
    if let Some(object) = line.as_object_mut() {
        object.insert("workload".to_owned(), arguments.workload.name().into());
    }
    println!("{line}");
    Ok(())
}

/// Prints progress in the format of `ringfence bench --json`.
fn print_progress(progress: &Progress) {
    let (at, ops, errors) = (progress.at.as_secs(), progress.since_last, progress.errors);
    println!("{}", serde_json::json!({ "at_s": at, "ops_per_s": ops, "errors": errors }));
}
