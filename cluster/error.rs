//! The errors of a local cluster.

use std::{io, path::Path, path::PathBuf, time::Duration};

use crate::invocation::command_name;

/// Why an operation on the cluster or one of its nodes failed.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// An operation on a file, directory or process failed.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// The failed operation, as a verb such as "read".
        what: &'static str,
        /// The file, directory or program.
        path: PathBuf,
        /// The error that the operating system returned.
        source: io::Error,
    },
    /// The server's binary wasn't found.
    #[error("no ringfenced found (looked for {}): build it with `cargo build --workspace --bins`, or name it in RINGFENCED", looked.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", "))]
    NoBinary {
        /// The paths that were tried.
        looked: Vec<PathBuf>,
    },
    /// The cluster has no node with this id.
    #[error("there is no node {id}; {}", there_are(known))]
    NoSuchNode {
        /// The requested id.
        id: u64,
        /// The ids that exist.
        known: Vec<u64>,
    },
    /// The node isn't running.
    #[error("node {id} is not running")]
    NotRunning {
        /// The node.
        id: u64,
    },
    /// The node's process exited before it was ready.
    #[error("node {id} stopped while it started; the last lines of {}:\n{tail}", log.display())]
    Died {
        /// The node.
        id: u64,
        /// The path of the node's log.
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    /// A wait timed out.
    #[error("timed out after {waited:?} waiting for \"{what}\": {last}")]
    TimedOut {
        /// The condition that the caller waited for.
        what: String,
        /// The time that the wait took.
        waited: Duration,
        /// The last observed state.
        last: String,
    },
    /// A node's configuration can't be read.
    #[error("{}: {message}", path.display())]
    Settings {
        /// The file.
        path: PathBuf,
        /// The reason why the file can't be read.
        message: String,
    },
    /// The existing cluster has a different number of nodes than was requested.
    #[error("{} holds a cluster of {present} nodes, not of {asked}: run `{tool} wipe` first, or leave --nodes out", directory.display(), tool = command_name())]
    OtherSize {
        /// The cluster's directory.
        directory: PathBuf,
        /// The number of nodes in the existing cluster.
        present: usize,
        /// The requested number.
        asked: usize,
    },
    /// The cluster in the directory was made without TLS.
    #[error("{} holds a cluster without TLS: run `{tool} wipe` first, or leave --tls out", directory.display(), tool = command_name())]
    WithoutTls {
        /// The cluster's directory.
        directory: PathBuf,
    },
    /// The configuration files describe a different number of nodes than was requested.
    #[error("{} has files for {written} nodes, not for {asked}: write node1.toml to node{asked}.toml, or leave --nodes out", configuration.display())]
    OtherFiles {
        /// The directory of the configuration files.
        configuration: PathBuf,
        /// The number of nodes that have a file.
        written: usize,
        /// The requested number.
        asked: usize,
    },
    /// The existing cluster was created with addresses that differ from the addresses now in its
    /// configuration files.
    #[error("{} holds a cluster on {founded}, and {} says {written}: members keep the addresses that the cluster was created with, so run `{tool} wipe` first, or restore those addresses", directory.display(), configuration.display(), tool = command_name())]
    OtherPorts {
        /// The cluster's directory.
        directory: PathBuf,
        /// The addresses with which the cluster was created.
        founded: String,
        /// The directory of the configuration files.
        configuration: PathBuf,
        /// The addresses in the configuration files.
        written: String,
    },
    /// There are not enough free ports.
    #[error("no free port left from {first} to {last}")]
    NoPorts {
        /// The first port that was tried.
        first: u16,
        /// The last port that was tried.
        last: u16,
    },
    /// Another program uses a port that a node needs.
    #[error(
        "port {address} of node {id} is in use by another process; if that is a cluster in another directory, \
         run `{tool} down` there",
        tool = command_name()
    )]
    PortInUse {
        /// The node.
        id: u64,
        /// The address.
        address: String,
    },
    /// A certificate can't be made, or can't be used.
    #[error("certificates: {message}")]
    Certificates {
        /// The reason.
        message: String,
    },
    /// A node is unhealthy, so restarting another node could lose the quorum.
    #[error(
        "nothing was restarted, since not all nodes are healthy: {why}; see `{tool} status`, and run \
         `{tool} up` to start stopped nodes",
        tool = command_name()
    )]
    NotWhole {
        /// The node and its problem.
        why: String,
    },
    /// The cluster broke a guarantee.
    #[error("a guarantee was violated: {what}")]
    Broken {
        /// A description of the violation.
        what: String,
    },
    /// An error occurred in the client that checks a rolling restart.
    #[error("the monitoring client failed: {message}")]
    Client {
        /// The reason.
        message: String,
    },
    /// A node did not answer, or answered with an error.
    #[error("node {id} does not answer: {message}")]
    Rpc {
        /// The node.
        id: u64,
        /// The reason.
        message: String,
    },
}

impl ClusterError {
    /// Creates a [`ClusterError::Io`].
    pub(crate) fn io(what: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { what, path: path.to_owned(), source }
    }
}

fn there_are(known: &[u64]) -> String {
    let known: Vec<String> = known.iter().map(u64::to_string).collect();
    match known.as_slice() {
        [] => "the cluster was never started".to_owned(),
        known => format!("the nodes are {}", known.join(", ")),
    }
}
