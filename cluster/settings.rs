//! A node's configuration file, as this crate writes and reads it.
//!
//! The server defines and validates the settings. A test makes sure that the server's parser
//! accepts the files that this crate writes.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::error::ClusterError;

/// The setting for the health and metrics port.
pub const METRICS_LISTEN: &str = "metrics_listen";

/// The setting for the port for ZooKeeper's clients.
pub const ZOOKEEPER_LISTEN: &str = "zookeeper_listen";
/// The setting for the TLS port for ZooKeeper's clients.
pub const ZOOKEEPER_TLS_LISTEN: &str = "zookeeper_tls_listen";
/// The setting for the port for Redis' clients.
pub const REDIS_LISTEN: &str = "redis_listen";
/// The setting for the TLS port for Redis' clients.
pub const REDIS_TLS_LISTEN: &str = "redis_tls_listen";

/// The setting for the client port's certificate. Without it, that port has no TLS.
pub const CLIENT_TLS_CERT: &str = "client_tls_cert";
/// The setting for the CAs that may sign client certificates. In this crate's clusters, the same CA
/// also signs the nodes' certificates.
pub const CLIENT_TLS_CA: &str = "client_tls_ca";

/// An entry in the member list of a node's configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSettings {
    /// The node id, 1 or higher.
    pub id: u64,
    /// `host:port` for clients.
    pub client_address: String,
    /// `host:port` for connections from other members.
    pub peer_address: String,
}

/// The contents of one node's configuration file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeSettings {
    /// The cluster's name; members of another cluster are refused.
    pub cluster: String,
    /// This node's id among the members.
    pub node_id: u64,
    /// The directory for the log and snapshots, relative to the server's working directory.
    pub data_dir: PathBuf,
    /// Address and port to listen on for clients.
    pub client_listen: String,
    /// The address advertised to clients.
    #[serde(default)]
    pub client_address: String,
    /// Address and port to listen on for members.
    pub peer_listen: String,
    /// The address advertised to members.
    #[serde(default)]
    pub peer_address: String,
    /// Whether this node waits to be added to a running cluster, instead of bootstrapping a new
    /// one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub join: bool,
    /// All other settings in the file.
    #[serde(flatten)]
    pub other: toml::Table,
    /// The cluster's founding members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberSettings>,
}

impl NodeSettings {
    /// Configures the node to serve Redis' clients on this port of the loopback address.
    pub fn serve_redis(&mut self, port: u16) {
        self.other.insert(REDIS_LISTEN.to_owned(), format!("127.0.0.1:{port}").into());
    }

    /// Moves the ports for ZooKeeper's and Redis' clients to TLS.
    pub(crate) fn move_protocols_to_tls(&mut self) {
        for (plain, tls) in [(ZOOKEEPER_LISTEN, ZOOKEEPER_TLS_LISTEN), (REDIS_LISTEN, REDIS_TLS_LISTEN)] {
            if let Some(address) = self.other.remove(plain) {
                self.other.insert(tls.to_owned(), address);
            }
        }
    }

    /// Configures the node to serve ZooKeeper's clients on this port of the loopback address.
    pub fn serve_zookeeper(&mut self, port: u16) {
        self.other.insert(ZOOKEEPER_LISTEN.to_owned(), format!("127.0.0.1:{port}").into());
    }

    /// Returns the settings of each node in a cluster of these members. The nodes listen on the
    /// loopback address, and keep their data under `directory`.
    pub fn of_members(cluster: &str, members: &[MemberSettings], directory: &Path) -> Vec<Self> {
        let of_member = |member: &MemberSettings| Self {
            cluster: cluster.to_owned(),
            node_id: member.id,
            data_dir: directory.join(format!("node{}", member.id)).join("data"),
            client_listen: member.client_address.clone(),
            client_address: member.client_address.clone(),
            peer_listen: member.peer_address.clone(),
            peer_address: member.peer_address.clone(),
            join: false,
            other: toml::Table::new(),
            members: members.to_vec(),
        };
        members.iter().map(of_member).collect()
    }

    /// Reads a node's configuration file.
    ///
    /// # Errors
    /// If it can't be read, or isn't a node's configuration.
    pub fn load(path: &Path) -> Result<Self, ClusterError> {
        let wrong = |message: String| ClusterError::Settings { path: path.to_owned(), message };
        let bytes = fs::read(path).map_err(|error| ClusterError::io("read", path, error))?;
        let text = ringfence_input::text(&bytes).map_err(|why| wrong(format!("it {why}")))?;
        if text.trim().is_empty() {
            return Err(wrong("it is empty".to_owned()));
        }
        let mut read: Self = toml::from_str(&text).map_err(|error| wrong(error.message().to_owned()))?;
        // Fill in missing addresses as the server does.
        let own = read.members.iter().find(|member| member.id == read.node_id);
        for (address, listen, own) in [
            (&mut read.client_address, &read.client_listen, own.map(|own| &own.client_address)),
            (&mut read.peer_address, &read.peer_listen, own.map(|own| &own.peer_address)),
        ] {
            if address.is_empty() {
                own.unwrap_or(listen).clone_into(address);
            }
        }
        Ok(read)
    }

    /// Writes a node's configuration file.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn save(&self, path: &Path) -> Result<(), ClusterError> {
        let text = toml::to_string(self)
            .map_err(|error| ClusterError::Settings { path: path.to_owned(), message: error.to_string() })?;
        fs::write(path, text).map_err(|error| ClusterError::io("write", path, error))
    }
}

/// Returns `count` members on consecutive ports of the loopback address. Ids start at 1. Node `i`
/// listens on `client + i - 1` for clients and on `peer + i - 1` for members.
pub fn members_from(count: usize, client: u16, peer: u16) -> Vec<MemberSettings> {
    (0..)
        .zip(1..)
        .take(count)
        .map(|(step, id)| member_on(id, client.saturating_add(step), peer.saturating_add(step)))
        .collect()
}

/// A member on two ports of the loopback address.
pub fn member_on(id: u64, client: u16, peer: u16) -> MemberSettings {
    MemberSettings { id, client_address: format!("127.0.0.1:{client}"), peer_address: format!("127.0.0.1:{peer}") }
}
