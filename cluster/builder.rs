//! The builder that configures a test cluster and writes its nodes' configuration files.

use std::{collections::BTreeMap, fs, path::PathBuf};

use tempfile::TempDir;

use crate::{
    binary,
    certs::Authority,
    cluster::Cluster,
    error::ClusterError,
    node::{Lifetime, Node, THREADS_VARIABLE},
    ports::{self, ReservedPort},
    settings::{METRICS_LISTEN, MemberSettings, NodeSettings, member_on, members_from},
};

/// The client port of node 1 in the local cluster. Each further node uses the next port.
pub const CLIENT_PORT_FIRST: u16 = 7601;
/// The first peer port of the local cluster.
pub const PEER_PORT_FIRST: u16 = 7611;
/// The first ZooKeeper port of the local cluster.
pub const ZOOKEEPER_PORT_FIRST: u16 = 7621;
/// The first Redis port of the local cluster.
pub const REDIS_PORT_FIRST: u16 = 7641;
/// Maximum number of nodes. With more, the ranges that start at the four ports above would overlap.
pub const NODES_MAX: usize = 9;

/// Where the nodes listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ports {
    /// On free ports, which stay reserved until the cluster is dropped.
    Auto,
    /// On consecutive ports.
    From {
        /// The client port of node 1.
        client: u16,
        /// The peer port of node 1.
        peer: u16,
    },
}

/// Describes a cluster of processes on this machine. By default the cluster has three nodes on free
/// ports, and keeps its files in a temporary directory. Dropping the cluster kills the nodes.
#[derive(Debug)]
pub struct Builder {
    name: String,
    nodes: usize,
    directory: Option<PathBuf>,
    ports: Ports,
    binary: Option<PathBuf>,
    settings: toml::Table,
    http: bool,
    zookeeper: bool,
    redis: bool,
    tls: bool,
    environment: Vec<(String, String)>,
    members: Vec<MemberSettings>,
    through: BTreeMap<u64, Vec<String>>,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            name: "test".to_owned(),
            nodes: 3,
            directory: None,
            ports: Ports::Auto,
            binary: None,
            settings: toml::Table::new(),
            http: false,
            zookeeper: false,
            redis: false,
            tls: false,
            environment: Vec::new(),
            members: Vec::new(),
            through: BTreeMap::new(),
        }
    }
}

impl Cluster {
    /// Returns a builder for a test cluster.
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Builder {
    /// Sets the cluster's name. The default is "test".
    #[must_use]
    pub fn name(mut self, name: &str) -> Self {
        self.name = name.to_owned();
        self
    }

    /// Sets the number of nodes with which the cluster starts.
    #[must_use]
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Puts configuration, data and logs into this directory instead of a temporary one. The
    /// cluster never deletes this directory.
    #[must_use]
    pub fn directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.directory = Some(directory.into());
        self
    }

    /// Chooses the ports on which the nodes listen.
    #[must_use]
    pub fn ports(mut self, ports: Ports) -> Self {
        self.ports = ports;
        self
    }

    /// Sets the members explicitly, so that they can have addresses other than loopback. Use it for
    /// nodes that run in their own network namespaces.
    #[must_use]
    pub fn members(mut self, members: Vec<MemberSettings>) -> Self {
        self.members = members;
        self
    }

    /// Starts a node through a wrapper command, such as `ip netns exec`, with the server's command
    /// line appended. The wrapper must `exec` the server, so that the process id stays the same.
    #[must_use]
    pub fn through(mut self, id: u64, command: Vec<String>) -> Self {
        self.through.insert(id, command);
        self
    }

    /// Sets the path of the server's binary. By default, [`binary::find`] locates the binary.
    #[must_use]
    pub fn binary(mut self, binary: impl Into<PathBuf>) -> Self {
        self.binary = Some(binary.into());
        self
    }

    /// Sets a key in every node's configuration file, for example `snapshot_entries`.
    #[must_use]
    pub fn setting(mut self, key: &str, value: impl Into<toml::Value>) -> Self {
        self.settings.insert(key.to_owned(), value.into());
        self
    }

    /// Gives each node a free port for health and metrics: [`Node::http_address`].
    #[must_use]
    pub fn http(mut self) -> Self {
        self.http = true;
        self
    }

    /// Gives each node a free port for ZooKeeper's clients: [`Node::zookeeper_address`].
    #[must_use]
    pub fn zookeeper(mut self) -> Self {
        self.zookeeper = true;
        self
    }

    /// Gives each node a free port for Redis' clients: [`Node::redis_address`].
    #[must_use]
    pub fn redis(mut self) -> Self {
        self.redis = true;
        self
    }

    /// Enables TLS on the ports of every node, with certificates in [`Cluster::certs`].
    #[must_use]
    pub fn tls(mut self) -> Self {
        self.tls = true;
        self
    }

    /// Sets an environment variable for every node. The nodes don't inherit the caller's variables
    /// that begin with `RINGFENCE`.
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Gives each node three workers even on a small machine, as most users' servers have several.
    /// The variable `RINGFENCE_THREADS` chooses another number, here or in this process.
    #[must_use]
    pub fn several_workers(mut self) -> Self {
        let threads = std::env::var(THREADS_VARIABLE).unwrap_or_else(|_| "4".to_owned());
        self.environment.insert(0, (THREADS_VARIABLE.to_owned(), threads));
        self
    }

    /// Writes the nodes' configuration files, without starting the nodes.
    ///
    /// # Errors
    /// If the server's binary isn't found, there are no free ports, or a file can't be written.
    pub fn build(self) -> Result<Cluster, ClusterError> {
        let binary = match self.binary {
            Some(path) => path,
            None => binary::find("ringfenced", binary::VARIABLE)?,
        };
        let (directory, temporary) = match self.directory {
            Some(directory) => (directory, None),
            None => {
                let parent = std::env::temp_dir();
                let made = TempDir::with_prefix("ringfence-")
                    .map_err(|error| ClusterError::io("create a directory in", &parent, error))?;
                (made.path().to_owned(), Some(made))
            }
        };
        let (members, mut reserved) = match self.members.is_empty() {
            true => place(self.nodes, self.ports)?,
            false => (self.members, Vec::new()),
        };
        let authority = self.tls.then(|| Authority::for_cluster(&directory, members.len())).transpose()?;
        let mut nodes = Vec::with_capacity(members.len());
        for mut settings in NodeSettings::of_members(&self.name, &members, &directory) {
            if self.zookeeper {
                let port = ports::reserve_one()?;
                settings.serve_zookeeper(port.number());
                reserved.push(port);
            }
            if self.redis {
                let port = ports::reserve_one()?;
                settings.serve_redis(port.number());
                reserved.push(port);
            }
            if let Some(authority) = &authority {
                authority.configure(&mut settings);
            }
            settings.other.extend(self.settings.clone());
            if self.http {
                let port = ports::reserve_one()?;
                settings.other.insert(METRICS_LISTEN.to_owned(), format!("127.0.0.1:{}", port.number()).into());
                reserved.push(port);
            }
            let own = directory.join(format!("node{}", settings.node_id));
            fs::create_dir_all(&own).map_err(|error| ClusterError::io("create", &own, error))?;
            let config = own.join("config.toml");
            settings.save(&config)?;
            let through = self.through.get(&settings.node_id).cloned().unwrap_or_default();
            let node =
                Node::new(settings, config, &own, binary.clone(), self.environment.clone(), Lifetime::KilledOnDrop);
            nodes.push(node.through(through));
        }
        Ok(Cluster::new(nodes, directory, temporary, reserved))
    }

    /// Writes the files, starts all nodes, and waits until they have agreed on a leader.
    ///
    /// # Errors
    /// The errors of [`Builder::build`] and [`Cluster::start`].
    pub async fn start(self) -> Result<Cluster, ClusterError> {
        let cluster = self.build()?;
        cluster.start().await?;
        Ok(cluster)
    }
}

/// Gives the members their ports. Free ports stay reserved until the second value is dropped.
pub(crate) fn place(nodes: usize, ports: Ports) -> Result<(Vec<MemberSettings>, Vec<ReservedPort>), ClusterError> {
    match ports {
        Ports::From { client, peer } => Ok((members_from(nodes, client, peer), Vec::new())),
        Ports::Auto => {
            let reserved = ports::reserve(nodes * 2)?;
            let pairs = (1..).zip(reserved.chunks_exact(2));
            let members = pairs.map(|(id, pair)| member_on(id, pair[0].number(), pair[1].number())).collect();
            Ok((members, reserved))
        }
    }
}
