//! The persistent cluster that `scripts/cluster` manages.
//!
//! The cluster's directory has one subdirectory for each node (`node1`, `node2`, …), which contains
//! the node's `data`, `log` and `pid`. A new cluster takes its settings from the *editable files*:
//! `node1.toml`, `node2.toml`, … in `cluster/local`, or in a directory that the user chooses. If
//! the user asks for a different size, different ports or TLS, each node instead reads a generated
//! configuration file in its subdirectory. The number of nodes and their addresses are fixed once
//! the cluster is created.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    binary,
    builder::{CLIENT_PORT_FIRST, NODES_MAX, PEER_PORT_FIRST, Ports, REDIS_PORT_FIRST, ZOOKEEPER_PORT_FIRST, place},
    certs::Authority,
    cluster::Cluster,
    error::ClusterError,
    node::{Lifetime, Node},
    ports,
    process::Condition,
    settings::{CLIENT_TLS_CERT, MemberSettings, NodeSettings, members_from},
};

/// The default directory of the editable configuration files.
pub const CONFIGURATION: &str = "cluster/local";
/// The default directory of the cluster. `data_dir` in the editable files is a path inside this
/// directory.
pub const DIRECTORY: &str = ".ringfence";

/// The default number of nodes.
const NODES_DEFAULT: usize = 3;
/// The name of every local cluster.
const CLUSTER: &str = "local";
/// A file in a node's directory that records the addresses with which the node was created.
const FOUNDED: &str = "founded";
/// A file in a node's directory. If the node's configuration was generated, this file holds the
/// directory of the editable files from which the configuration was generated.
const WRITTEN: &str = "written";

/// A file in the cluster's directory that lists the paths of this program and of the server, one on
/// each line. Later runs of `scripts/cluster` read the file.
const PROGRAMS: &str = "programs";

/// The location of the persistent cluster, and of the files from which to create it.
#[derive(Clone, Debug)]
pub struct Place {
    /// The directory for data, logs and pid files.
    pub directory: PathBuf,
    /// The directory of the editable files; [`CONFIGURATION`] by default. If this field is `Some`,
    /// the files must exist, unless the user asks for free ports.
    pub configuration: Option<PathBuf>,
}

impl Place {
    /// Whether a cluster was created here and not wiped. Its nodes needn't run.
    pub fn has_nodes(&self) -> bool {
        self.size() > 0
    }

    /// Opens the existing cluster. A cluster that was never started has no nodes.
    ///
    /// # Errors
    /// If a node's configuration can't be read, or the server's binary isn't found.
    pub fn open(&self) -> Result<Cluster, ClusterError> {
        let binary = binary::find("ringfenced", binary::VARIABLE)?;
        let mut nodes = Vec::new();
        for id in (1..).take(self.size()) {
            let own = self.node_directory(id);
            let config = if self.has_own_file(id) { own.join("config.toml") } else { self.file(id) };
            let settings = NodeSettings::load(&config)?;
            nodes.push(Node::new(settings, config, &own, binary.clone(), Vec::new(), Lifetime::Detached));
        }
        Ok(Cluster::persistent(nodes, self.directory.clone()))
    }

    /// Opens the existing cluster, or creates one with these options. Starts no node.
    ///
    /// # Errors
    /// - If the existing cluster has a different size or different ports, or lacks the requested
    ///   TLS.
    /// - If the files for a new cluster contradict each other or the options.
    /// - The errors of [`Place::open`].
    pub fn open_or_create(
        &self,
        nodes: Option<usize>,
        ports: Option<Ports>,
        tls: bool,
    ) -> Result<Cluster, ClusterError> {
        match (self.size(), nodes) {
            (0, asked) => self.create(asked, ports, tls)?,
            (present, Some(asked)) if present != asked => {
                return Err(ClusterError::OtherSize { directory: self.directory.clone(), present, asked });
            }
            // The cluster runs on automatically chosen ports, which differ from those in the user's
            // files. Applying the files would fail, so skip them.
            _ if ports.is_some() && !self.is_usual() => {}
            _ => self.take_over()?,
        }
        let cluster = self.open()?;
        if tls && cluster.nodes().iter().any(|node| !node.settings().other.contains_key(CLIENT_TLS_CERT)) {
            return Err(ClusterError::WithoutTls { directory: self.directory.clone() });
        }
        Ok(cluster)
    }

    /// Records the paths of this program and of the server, for later calls of `scripts/cluster`.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn note_programs(&self) -> Result<(), ClusterError> {
        if !self.has_nodes() {
            return Ok(());
        }
        let note = self.directory.join(PROGRAMS);
        let server = binary::find("ringfenced", binary::VARIABLE)?;
        let write = || {
            let programs = [std::env::current_exe()?, std::path::absolute(server)?];
            let lines = programs.iter().flat_map(|program| [program.as_os_str().as_encoded_bytes(), b"\n"]);
            fs::write(&note, lines.flatten().copied().collect::<Vec<u8>>())
        };
        write().map_err(|error| ClusterError::io("write", &note, error))
    }

    /// Kills the running nodes, and deletes their directories. Other files stay.
    ///
    /// # Errors
    /// If a process can't be ended or a file can't be deleted.
    pub async fn wipe(&self) -> Result<(), ClusterError> {
        if self.has_nodes() {
            self.open()?.kill_all().await?;
        }
        for id in (1..).take(self.size()) {
            let own = self.node_directory(id);
            fs::remove_dir_all(&own).map_err(|error| ClusterError::io("delete", &own, error))?;
        }
        // Ignore errors: the file is missing if the cluster was never started.
        let _ = fs::remove_file(self.directory.join(PROGRAMS));
        // Ignore errors: the removal fails if the directory contains other files, which is
        // intended.
        let _ = fs::remove_dir(&self.directory);
        Ok(())
    }

    /// Checks that the ports of all stopped nodes are free.
    ///
    /// # Errors
    /// [`ClusterError::PortInUse`].
    pub fn check_ports(cluster: &Cluster) -> Result<(), ClusterError> {
        for node in cluster.nodes().iter().filter(|node| node.condition() == Condition::Gone) {
            let protocols = node.zookeeper_address().into_iter().chain(node.redis_address());
            for address in [node.client_address(), node.peer_address()].into_iter().chain(protocols) {
                let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
                if port.is_some_and(|port| !ports::is_free(port)) {
                    return Err(ClusterError::PortInUse { id: node.id(), address: address.to_owned() });
                }
            }
        }
        Ok(())
    }

    /// Writes the files of a new cluster.
    pub(crate) fn create(&self, asked: Option<usize>, ports: Option<Ports>, tls: bool) -> Result<(), ClusterError> {
        let nodes = self.planned(asked, ports)?;
        if let Some(own) = nodes.iter().find(|node| tls && node.other.contains_key(CLIENT_TLS_CERT)) {
            let message = format!("{CLIENT_TLS_CERT} is there already; leave --tls out");
            return Err(ClusterError::Settings { path: self.file(own.node_id), message });
        }
        let authority = tls.then(|| Authority::for_cluster(&self.directory, nodes.len())).transpose()?;
        for mut settings in nodes {
            if let Some(authority) = &authority {
                authority.configure(&mut settings);
            }
            let own = self.node_directory(settings.node_id);
            fs::create_dir_all(&own).map_err(|error| ClusterError::io("create", &own, error))?;
            // If possible, let the node read its editable file directly rather than a copy, so that
            // edits apply at the next start.
            let written = NodeSettings::load(&self.file(settings.node_id)).ok();
            let in_place = self.is_usual() && written.as_ref() == Some(&settings);
            if !in_place {
                settings.save(&own.join("config.toml"))?;
                if written.is_some_and(|written| written.members == settings.members) {
                    self.note_written(&own)?;
                }
            }
            let founded = own.join(FOUNDED);
            fs::write(&founded, addresses(&settings)).map_err(|error| ClusterError::io("write", &founded, error))?;
        }
        Ok(())
    }

    /// Returns the settings of a new cluster's nodes. They come from the editable files, unless the
    /// user asks for a different size or different ports.
    fn planned(&self, asked: Option<usize>, ports: Option<Ports>) -> Result<Vec<NodeSettings>, ClusterError> {
        let written = self.written(ports.is_none())?;
        let usual = members_from(NODES_DEFAULT, CLIENT_PORT_FIRST, PEER_PORT_FIRST);
        let configuration = || self.configuration().to_owned();
        let members = match (ports, asked) {
            (Some(ports), asked) => {
                let count = if written.is_empty() { NODES_DEFAULT } else { written.len() };
                place(asked.unwrap_or(count), ports)?.0
            }
            (None, asked) if !written.is_empty() && asked.is_none_or(|asked| asked == written.len()) => {
                return Ok(written);
            }
            // The user may ask for a different size only if the files use the default ports.
            (None, Some(asked)) if !written.is_empty() && written.iter().any(|node| node.members != usual) => {
                return Err(ClusterError::OtherFiles { configuration: configuration(), written: written.len(), asked });
            }
            (None, asked) => members_from(asked.unwrap_or(NODES_DEFAULT), CLIENT_PORT_FIRST, PEER_PORT_FIRST),
        };
        let mut nodes = NodeSettings::of_members(CLUSTER, &members, &self.directory);
        if let Some(like) = written.first() {
            for node in &mut nodes {
                node.other.clone_from(&like.other);
                node.other.retain(|key, _| !key.ends_with("_listen") && !key.contains("_tls_"));
            }
        }
        let protocols: Vec<(u16, u16)> = match ports {
            Some(_) => free_ports_beside(&members)?.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect(),
            None => (ZOOKEEPER_PORT_FIRST..).zip(REDIS_PORT_FIRST..).take(nodes.len()).collect(),
        };
        for (node, (zookeeper, redis)) in nodes.iter_mut().zip(protocols) {
            node.serve_zookeeper(zookeeper);
            node.serve_redis(redis);
        }
        Ok(nodes)
    }

    /// Reads the editable files for a new cluster, and points each node's `data_dir` into the
    /// cluster's directory. Missing files are an error only if `needed` is true and the user chose
    /// the directory of the files.
    fn written(&self, needed: bool) -> Result<Vec<NodeSettings>, ClusterError> {
        let mut written = Vec::new();
        for id in (1..).take(NODES_MAX) {
            let file = self.file(id);
            if !file.exists() && (id > 1 || self.configuration.is_none() || !needed) {
                break;
            }
            let mut settings = NodeSettings::load(&file)?;
            let data = self.node_directory(id).join("data");
            let wrong = |message: String| Err(ClusterError::Settings { path: file.clone(), message });
            if settings.node_id != id {
                return wrong(format!("node_id is {}; the file's name says {id}", settings.node_id));
            }
            if ![&data, &node_directory(Path::new(DIRECTORY), id).join("data")].contains(&&settings.data_dir) {
                let given = settings.data_dir.display();
                return wrong(format!("data_dir is {given}; the local cluster has all data in {}", data.display()));
            }
            settings.data_dir = data;
            written.push(settings);
        }
        Ok(written)
    }

    /// Updates an existing cluster with the user's changes to the editable files. Fails if an
    /// address has changed.
    pub(crate) fn take_over(&self) -> Result<(), ClusterError> {
        for id in (1..).take(self.size()) {
            let own = self.node_directory(id);
            let in_place = !self.has_own_file(id);
            let Some(file) = self.editable_file(id) else { continue };
            let mut now = NodeSettings::load(&file)?;
            let founded = match fs::read_to_string(own.join(FOUNDED)) {
                Ok(founded) => founded,
                // A cluster created by an earlier version has no `founded` file. Read its addresses
                // from the configuration that it was created with.
                Err(_) if in_place => addresses(&NodeSettings::load(&file_in(Path::new(CONFIGURATION), id))?),
                Err(_) => addresses(&NodeSettings::load(&own.join("config.toml"))?),
            };
            if founded != addresses(&now) {
                return Err(ClusterError::OtherPorts {
                    directory: self.directory.clone(),
                    founded,
                    configuration: file,
                    written: addresses(&now),
                });
            }
            let config = own.join("config.toml");
            if !in_place {
                let before = NodeSettings::load(&config)?;
                // Keep the member list, because the cluster's size may differ from the number of
                // editable files.
                now.members = before.members;
                // If the cluster was created with `--tls`, keep its ZooKeeper and Redis ports on
                // TLS.
                if before.other.contains_key(CLIENT_TLS_CERT) && !now.other.contains_key(CLIENT_TLS_CERT) {
                    now.move_protocols_to_tls();
                }
                for (key, file) in before.other.into_iter().filter(|(key, _)| key.contains("_tls_")) {
                    now.other.entry(key).or_insert(file);
                }
            }
            if !in_place || !self.is_usual() {
                now.data_dir = own.join("data");
                now.save(&config)?;
            }
            if self.configuration.is_some() && self.has_own_file(id) {
                self.note_written(&own)?;
            }
        }
        Ok(())
    }

    /// Returns the path of the editable file from which a node takes its settings, or `None` if the
    /// settings don't come from an editable file.
    fn editable_file(&self, id: u64) -> Option<PathBuf> {
        if self.configuration.is_some() || !self.has_own_file(id) {
            return Some(self.file(id));
        }
        let written = fs::read_to_string(self.node_directory(id).join(WRITTEN)).ok()?;
        Some(file_in(Path::new(&written), id)).filter(|file| file.exists())
    }

    /// Records which editable files a node's configuration was generated from, so that changes to
    /// those files apply at the next start.
    fn note_written(&self, own: &Path) -> Result<(), ClusterError> {
        let note = own.join(WRITTEN);
        std::path::absolute(self.configuration())
            .and_then(|written| fs::write(&note, written.as_os_str().as_encoded_bytes()))
            .map_err(|error| ClusterError::io("write", &note, error))
    }

    /// Whether the editable files are in the default directory.
    fn is_usual(&self) -> bool {
        self.configuration() == Path::new(CONFIGURATION)
    }

    fn configuration(&self) -> &Path {
        self.configuration.as_deref().unwrap_or(Path::new(CONFIGURATION))
    }

    /// The path of a node's editable file.
    fn file(&self, id: u64) -> PathBuf {
        file_in(self.configuration(), id)
    }

    fn has_own_file(&self, id: u64) -> bool {
        self.node_directory(id).join("config.toml").exists()
    }

    /// The number of nodes in the existing cluster.
    pub(crate) fn size(&self) -> usize {
        (1..).take(NODES_MAX).take_while(|id| self.node_directory(*id).is_dir()).count()
    }

    fn node_directory(&self, id: u64) -> PathBuf {
        node_directory(&self.directory, id)
    }
}

/// Finds at least two free ports for each member. Excludes the members' client and peer ports,
/// which are still unbound but will be needed when the members start.
fn free_ports_beside(members: &[MemberSettings]) -> Result<Vec<u16>, ClusterError> {
    let taken = || members.iter().flat_map(|member| [&member.client_address, &member.peer_address]);
    let free = ports::reserve(4 * members.len())?.into_iter().map(|port| port.number());
    Ok(free.filter(|port| !taken().any(|address| address.ends_with(&format!(":{port}")))).collect())
}

/// The addresses at which clients and other members reach a node.
fn addresses(settings: &NodeSettings) -> String {
    format!("{} and {}", settings.client_address, settings.peer_address)
}

fn file_in(configuration: &Path, id: u64) -> PathBuf {
    configuration.join(format!("node{id}.toml"))
}

fn node_directory(directory: &Path, id: u64) -> PathBuf {
    directory.join(format!("node{id}"))
}
