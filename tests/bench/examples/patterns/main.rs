//! Measures the patterns on a local cluster of three. The same run also measures plain puts, as a
//! baseline.
//!
//! The program prints each figure with its goal, and fails only if a pattern gives a wrong result.

mod bench;
mod puts;
mod sagas;
mod shards;
mod streams;
mod upstreams;

use anyhow::{Result, ensure};
use bench::Bench;
use futures::future::LocalBoxFuture;

type Measure = fn(&Bench) -> LocalBoxFuture<'_, Result<()>>;

const PATTERNS: &[(&str, Measure)] = &[
    // The measurements run in this order.
    ("sagas", |bench| Box::pin(sagas::measure(bench))),
    ("shards", |bench| Box::pin(shards::measure(bench))),
    ("streams", |bench| Box::pin(streams::measure(bench))),
    ("upstreams", |bench| Box::pin(upstreams::measure(bench))),
];

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let known: Vec<&str> = PATTERNS.iter().map(|(name, _)| *name).chain(["--small", "--json"]).collect();
    for argument in &arguments {
        ensure!(known.contains(&argument.as_str()), "{argument:?} is none of {}", known.join(", "));
    }
    let given = |word: &str| arguments.iter().any(|argument| argument == word);
    let all = !PATTERNS.iter().any(|(name, _)| given(name));
    let bench = Bench::start(given("--small"), given("--json")).await?;
    puts::measure(&bench).await?;
    for (_, measure) in PATTERNS.iter().filter(|(name, _)| all || given(name)) {
        measure(&bench).await?;
    }
    Ok(())
}
