//! Helpers that the tests of several folders share.

use std::{
    fmt::Debug,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use ringfence_client::{Client, Credentials, ImportedNode, NodeAclEntry};
use ringfence_etcd::proto::etcdserverpb::{SnapshotRequest, maintenance_client::MaintenanceClient};
use ringfence_harness::{TestCluster, cli::Cli};
use ringfence_proto::v1::ClusterAddLearnerRequest;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{net::TcpListener, process::Child};
use tonic::{Request, Status, codec};

pub const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/released/628441e/cluster.backup");

pub fn send_signal(pid: impl TryInto<i32, Error: Debug>, signal: Signal) {
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

pub fn terminate(child: &Child) {
    send_signal(child.id().unwrap(), Signal::TERM);
}

pub fn with_header<T>(name: &'static str, value: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(name, value.parse().unwrap());
    request
}

/// Writes a file, and returns its path as an argument for a command.
pub fn write_file(directory: &Path, name: &str, text: &str) -> String {
    let file = directory.join(name);
    fs::write(&file, text).unwrap();
    file.display().to_string()
}

pub fn open_acl() -> Vec<NodeAclEntry> {
    vec![NodeAclEntry { permissions: 31, scheme: "world".to_owned(), id: "anyone".to_owned() }]
}

/// An empty ZooKeeper node that anyone may change.
pub fn node(path: impl Into<String>) -> ImportedNode {
    ImportedNode { path: path.into(), acl: open_acl(), ..ImportedNode::default() }
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Encodes a text as Windows PowerShell does.
pub fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

pub fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// All files below a directory.
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files(&path)) } else { found.push(path) }
    }
    found
}

/// Switches roles on, and adds users. Each user has the password `secret` and a role of its own.
pub async fn roles_on(cluster: &TestCluster, users: &[(&str, &[&str])]) -> Cli {
    let admin = Cli::of(cluster).at_home(cluster.directory());
    let file = write_file(cluster.directory(), "password", "secret");
    admin.text(&["access", "on", "--admin", "alice", "--password-file", &file]).await;
    for (user, rights) in users {
        let role = user.replace(' ', "-");
        admin.text(&[&["role", "put", &role], *rights].concat()).await;
        admin.text(&["user", "add", user, "--role", &role, "--password-file", &file]).await;
    }
    admin
}

/// Saves a snapshot to `file`, as `etcdctl snapshot save` does.
pub async fn save_as_etcdctl(cluster: &TestCluster, file: &Path) {
    let mut maintenance = MaintenanceClient::connect(cluster.endpoints().remove(0)).await.unwrap();
    let mut parts = maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let mut file = File::create(file).unwrap();
    while let Some(part) = parts.message().await.unwrap() {
        file.write_all(&part.blob).unwrap();
    }
}

pub fn add_learner_request(cluster: &TestCluster, id: u64) -> ClusterAddLearnerRequest {
    let node = cluster.node(id);
    let (client_address, peer_address) = (node.client_address().to_owned(), node.peer_address().to_owned());
    ClusterAddLearnerRequest { node_id: id, client_address, peer_address }
}

/// Adds a user with the role of the same name, and returns a client that is logged in as that user.
pub async fn new_user(cluster: &TestCluster, name: &str) -> Client {
    let access = cluster.client().await.access();
    access.add_user(name, Some("secret"), &[name.to_owned()]).await.unwrap();
    let token = access.login(name, "secret", Duration::ZERO).await.unwrap();
    cluster.client_builder().credentials(Credentials::token(token)).build().unwrap()
}

/// A codec that passes message bytes through unchanged.
#[derive(Clone, Copy, Default)]
pub struct Verbatim;

impl codec::Codec for Verbatim {
    type Encode = bytes::Bytes;
    type Decode = bytes::Bytes;
    type Encoder = Self;
    type Decoder = Self;
    fn encoder(&mut self) -> Self {
        Self
    }
    fn decoder(&mut self) -> Self {
        Self
    }
}

impl codec::Encoder for Verbatim {
    type Item = bytes::Bytes;
    type Error = Status;
    fn encode(&mut self, item: bytes::Bytes, buffer: &mut codec::EncodeBuf<'_>) -> Result<(), Status> {
        bytes::BufMut::put(buffer, item);
        Ok(())
    }
}

impl codec::Decoder for Verbatim {
    type Item = bytes::Bytes;
    type Error = Status;
    fn decode(&mut self, buffer: &mut codec::DecodeBuf<'_>) -> Result<Option<bytes::Bytes>, Status> {
        let length = bytes::Buf::remaining(buffer);
        Ok(Some(bytes::Buf::copy_to_bytes(buffer, length)))
    }
}
