//! The arguments of `ringfence bench`.

use std::time::Duration;

use clap::Args;
use ringfence_bench::{Workload, workload};

use super::{duration, number, positive_duration};

/// The workload, its rate and its duration.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct BenchArgs {
    /// The workload.
    pub workload: Workload,
    /// Number of concurrent clients; at most 100000, or 1000000 for hold.
    #[arg(long, value_name = "N", default_value_t = workload::CLIENTS, allow_negative_numbers = true, value_parser = number::<u32>(1..=1_000_000))]
    pub clients: u32,
    /// Duration of the measurement.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = positive_duration)]
    pub duration: Duration,
    /// Duration of the measurement in whole seconds, instead of --duration.
    #[arg(long, value_name = "S", conflicts_with = "duration", allow_negative_numbers = true, value_parser = number::<u64>(1..=1_000_000))]
    pub seconds: Option<u64>,
    /// Duration of the warm-up, which isn't measured.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub warmup: Duration,
    /// Operations per second, for all clients together; latency is measured from each scheduled
    /// start. Without this option, each client starts an operation when its previous one has ended.
    #[arg(long, value_name = "R", value_parser = rate)]
    pub rate: Option<f64>,
    /// Number of connections, which the clients share. By default one for each client, up to 64.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number::<u32>(1..=10_000))]
    pub connections: Option<u32>,
    /// Number of clients that write the watched keys, each as fast as it can.
    #[arg(long, value_name = "N", default_value_t = workload::WRITERS, allow_negative_numbers = true, value_parser = number::<u32>(1..=10_000))]
    pub writers: u32,
    /// Number of keys to write and read.
    #[arg(long, value_name = "N", default_value_t = workload::KEYS, allow_negative_numbers = true, value_parser = number::<u32>(1..=10_000_000))]
    pub keys: u32,
    /// Size of each value in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = workload::VALUE_BYTES, allow_negative_numbers = true, value_parser = number::<u32>(16..=1_048_576))]
    pub value_size: u32,
    /// TTL of each session of hold; 10s by default.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub ttl: Option<Duration>,
    /// Let each session of hold own a lock.
    #[arg(long)]
    pub locks: bool,
    /// Leave the keys that were written, instead of deleting them at the end.
    #[arg(long)]
    pub keep: bool,
    /// Prefix of the benchmark's keys, which are deleted at the end.
    #[arg(long, value_name = "PREFIX", default_value = workload::PREFIX)]
    pub prefix: String,
}

fn rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if rate.is_finite() && (0.001..=10_000_000.0).contains(&rate) => Ok(rate),
        _ => Err("give a number of operations a second, for example 2000".to_owned()),
    }
}

const HELP: &str = "\
Examples:
  ringfence bench put                                  64 clients write as fast as they can, for 10 s
  ringfence bench get --clients 1                      the latency of one client
  ringfence bench put --rate 2000 --duration 60s       the latency at 2000 writes a second
  ringfence bench hold --clients 100000 --locks        100000 held locks, on 64 connections
  ringfence --json bench lock | tail -1 | jq .p99_ms

The benchmark loads a running cluster, so don't use one that others need. Keys under --prefix are overwritten, and deleted at the
end. Clients compete for CPU time with each other, and with members on the same machine.
With --json it prints one object each second, and the result on the last line.";
