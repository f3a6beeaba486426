//! Overloads a cluster, and checks what an ordinary client sees meanwhile.
//!
//! Each [`Kind`] is one way to overload a cluster of three. While that load runs, a [`canary`]
//! renews its session, takes locks, writes and reads. The canary must get its lock within its
//! session's TTL, the leader must not change, and no server may use more than [`MEMORY_MAX`].

mod canary;
mod idle;
mod kinds;
mod load;
mod memory;
mod storm;

use std::fmt::{self, Display};

use ringfence_cluster::Cluster;

use self::{canary::Canary, load::Load};
pub use self::{
    canary::Seen,
    kinds::{Kind, Size},
};
use crate::raw::Raw;

/// The most resident memory, in bytes, that a server with a small state may use under any load.
pub const MEMORY_MAX: u64 = 1 << 30;

/// The result of one load.
#[derive(Debug)]
pub struct Report {
    /// The load.
    pub kind: Kind,
    /// The load's size.
    pub size: Size,
    /// The number of the load's calls that succeeded.
    pub done: u64,
    /// The number of the load's calls that were refused because of overload.
    pub refused: u64,
    /// The latencies that the canary saw.
    pub seen: Seen,
    /// The most resident memory of any server, in bytes.
    pub memory: u64,
    /// The requirements that were violated; empty if the cluster passed.
    pub broken: Vec<String>,
}

impl Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, size, done, refused, seen, memory, broken } = self;
        write!(formatter, "{:<17}{:>8}{done:>10}{refused:>9}", kind.name(), size.count)?;
        for times in [&seen.locks, &seen.writes, &seen.reads] {
            write!(formatter, "{:>9.1}{:>9.1}", times.ms(99), times.ms(100))?;
        }
        write!(formatter, "{:>8}", memory >> 20)?;
        broken.iter().try_for_each(|broken| write!(formatter, "\n  broken: {broken}"))
    }
}

impl Report {
    /// Returns the column titles for a report's `Display` output.
    #[must_use]
    pub fn titles() -> String {
        format!(
            "{:<17}{:>8}{:>10}{:>9}{:>18}{:>18}{:>18}{:>8}\n{:<44}{:>9}{:>9}{:>9}{:>9}{:>9}{:>9}",
            "load",
            "count",
            "done",
            "refused",
            "lock + release",
            "put",
            "get",
            "MiB",
            "",
            "p99 ms",
            "max",
            "p99 ms",
            "max",
            "p99 ms",
            "max"
        )
    }
}

/// Puts a load on a cluster that has nothing else to do.
///
/// # Errors
/// If the load can't be started. A violated requirement isn't an error; the report lists it.
pub async fn run(cluster: &Cluster, kind: Kind, size: Size) -> anyhow::Result<Report> {
    let before = terms(cluster).await?;
    let memory = memory::Watch::start(cluster);
    let canary = Canary::start(cluster)?;
    let load = match kind {
        Kind::IdleConnections => idle::connections(cluster, size).await?,
        Kind::SilentWatchers => idle::watchers(cluster, size).await?,
        Kind::Flood => Load::writes(cluster, "overload/flood/", size).await?,
        Kind::RangeLoop => Load::ranges(cluster, size).await?,
        Kind::ExpiryStorm => storm::expire(cluster, size).await?,
    };
    let (seen, mut broken) = canary.end().await?;
    let after = terms(cluster).await?;
    if after != before {
        broken.push(format!("the leader was lost: term {before}, then {after}"));
    }
    let memory = memory.most();
    if memory > MEMORY_MAX {
        broken.push(format!("a server needed {} MiB", memory >> 20));
    }
    Ok(Report { kind, size, done: load.done, refused: load.refused, seen, memory, broken })
}

/// The greatest term of any node.
async fn terms(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut term = 0;
    for node in cluster.nodes() {
        term = term.max(Raw::at(node.client_address()).status().await?.term);
    }
    Ok(term)
}
