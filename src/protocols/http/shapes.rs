//! The JSON types of responses. They have the fields that `ringfence --json` prints and
//! `docs/cli-json.md` lists. Fields are never renamed.

use base64::{Engine, engine::general_purpose::STANDARD};
use ringfence_core::{
    ClaimView, KeyVersion, Mode, SessionId,
    query::{QueueSummary, SessionView},
};
use ringfence_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// Bytes as a string, if they are valid UTF-8. Otherwise this is `None`, and the matching
/// `…_base64` field holds the bytes.
type Text = Option<String>;

fn text(bytes: &[u8]) -> (Text, Text) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

/// The name of a key.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct KeyName {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Text,
}

impl From<&[u8]> for KeyName {
    fn from(key: &[u8]) -> Self {
        let (key, key_base64) = text(key);
        Self { key, key_base64 }
    }
}

/// A key prefix.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Prefix {
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix_base64: Text,
}

impl From<&[u8]> for Prefix {
    fn from(prefix: &[u8]) -> Self {
        let (prefix, prefix_base64) = text(prefix);
        Self { prefix, prefix_base64 }
    }
}

/// A key.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Key {
    #[serde(flatten)]
    name: KeyName,
    /// The value; absent if the request asked only for keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Text,
    create_revision: u64,
    mod_revision: u64,
    version: u64,
    session: Option<String>,
    modified_wall_ms: u64,
    /// Whether the key is a claim of a lock or an election.
    claim: bool,
}

impl From<&KeyVersion> for Key {
    fn from(version: &KeyVersion) -> Self {
        let (value, value_base64) = text(&version.value);
        Self {
            name: version.key.as_ref().into(),
            value,
            value_base64,
            create_revision: version.create_revision,
            mod_revision: version.mod_revision,
            version: version.version,
            session: version.session.map(|session| session.to_string()),
            modified_wall_ms: version.wall_ms,
            claim: version.claim,
        }
    }
}

impl Key {
    /// Drops the value.
    #[must_use]
    pub fn without_value(self) -> Self {
        Self { value: None, value_base64: None, ..self }
    }
}

/// A claim of a lock or an election.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Claim {
    #[serde(flatten)]
    name: Name,
    /// The fencing token.
    token: u64,
    session: String,
    session_owner: String,
    /// `exclusive`, `shared` or `semaphore`.
    mode: &'static str,
    permits: Option<u32>,
    /// True if the claim owns the lock, false if it waits.
    owner: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Text,
    claimed_wall_ms: u64,
    granted_wall_ms: Option<u64>,
    mod_revision: u64,
    #[serde(flatten)]
    key: KeyName,
}

impl From<&ClaimView> for Claim {
    fn from(claim: &ClaimView) -> Self {
        let (value, value_base64) = text(&claim.value);
        Self {
            name: claim.name.as_ref().into(),
            token: claim.token,
            session: claim.session.to_string(),
            session_owner: claim.session_owner.clone(),
            mode: mode_name(claim.mode),
            permits: if let Mode::Semaphore(permits) = claim.mode { Some(permits) } else { None },
            owner: claim.owner,
            value,
            value_base64,
            claimed_wall_ms: claim.claimed_wall_ms,
            granted_wall_ms: (claim.granted_wall_ms > 0).then_some(claim.granted_wall_ms),
            mod_revision: claim.mod_revision,
            key: claim.key.as_ref().into(),
        }
    }
}

pub(crate) fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Exclusive => "exclusive",
        Mode::Shared => "shared",
        Mode::Semaphore(_) => "semaphore",
    }
}

/// The name of a lock or an election.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Name {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_base64: Text,
}

impl From<&[u8]> for Name {
    fn from(name: &[u8]) -> Self {
        let (name, name_base64) = text(name);
        Self { name, name_base64 }
    }
}

/// A lock or an election, with its oldest owner.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Lock {
    #[serde(flatten)]
    name: Name,
    /// The number of owners.
    owners: u64,
    /// The number of waiters.
    waiting: u64,
    /// The claim of the oldest owner.
    owner: Claim,
}

impl From<&QueueSummary> for Lock {
    fn from(queue: &QueueSummary) -> Self {
        let (owners, waiting) = (queue.owners, queue.waiting);
        Self { name: queue.name.as_ref().into(), owners, waiting, owner: (&queue.owner).into() }
    }
}

/// A session.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Session {
    session: String,
    owner: String,
    ttl_ms: u64,
    remaining_ms: u64,
    opened_wall_ms: u64,
    /// How many keys and claims are bound to the session.
    keys: u64,
}

impl From<&SessionView> for Session {
    fn from(session: &SessionView) -> Self {
        Self {
            session: session.id.to_string(),
            owner: session.owner.clone(),
            ttl_ms: session.ttl_ms,
            remaining_ms: session.remaining_ms,
            opened_wall_ms: session.opened_wall_ms,
            keys: session.keys.len() as u64,
        }
    }
}

/// A session that was just opened or renewed, with its TTL.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Alive {
    session: String,
    ttl_ms: u64,
}

impl Alive {
    /// Describes a session that was just opened or renewed.
    pub fn new(session: SessionId, ttl_ms: u64) -> Self {
        Self { session: session.to_string(), ttl_ms }
    }
}

/// A member, with the status that it reports.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Member {
    id: u64,
    client_address: String,
    peer_address: String,
    voter: bool,
    reachable: bool,
    /// Why the member isn't reachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(flatten)]
    figures: Option<Figures>,
}

/// The status that a reachable member reports.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Figures {
    leader: Option<u64>,
    term: u64,
    last_log_index: u64,
    committed_index: u64,
    applied_index: u64,
    purged_index: u64,
    snapshot_index: u64,
    revision: u64,
    compacted_revision: u64,
    keys: u64,
    sessions: u64,
    queues: u64,
    state_bytes: u64,
    state_memory_bytes: u64,
    state_bytes_limit: u64,
    state_bytes_max: u64,
    state_bytes_max_of: Option<u64>,
    history_bytes: u64,
    disk_bytes: u64,
    disk_free_bytes: u64,
    disk_full: bool,
    disk_stalled: bool,
    /// Why the member isn't participating in the cluster yet.
    waits_for: Option<String>,
    version: String,
    /// The commit that the member was built from; empty if it is unknown.
    commit: String,
    uptime_ms: u64,
    state_hash: String,
    level: u32,
    cluster_level: u32,
    caught_up: bool,
    /// Whether the cluster has removed this member.
    removed: bool,
    /// The ids of the members that this member keeps failing to reach.
    unreached: Vec<u64>,
    alarms: Vec<Alarm>,
    links: Vec<PeerLink>,
    /// Why the member isn't ready, as its `/readyz` says.
    not_ready: Option<String>,
}

/// A member's last measurement of its link to another member.
#[derive(Clone, Debug, Serialize, JsonSchema)]
struct PeerLink {
    to: u64,
    round_trip_us: u64,
    /// Whether large messages keep failing while small ones pass.
    drops_large: bool,
}

/// A fault that a member has found, and that an operator must look at.
#[derive(Clone, Debug, Serialize, JsonSchema)]
struct Alarm {
    /// `quarantined`, `differs`, `other_instance`, `unsafe_founding`, `log_reverted`, `damaged`,
    /// `repaired` or `nothing_commits`.
    kind: String,
    /// Describes the fault and how to fix it.
    message: String,
    since_wall_ms: u64,
}

fn known(id: u64) -> Option<u64> {
    (id > 0).then_some(id)
}

impl From<&v1::MemberStatus> for Member {
    fn from(status: &v1::MemberStatus) -> Self {
        let member = status.member.clone().unwrap_or_default();
        Self {
            id: member.node_id,
            client_address: member.client_address,
            peer_address: member.peer_address,
            voter: member.voter,
            reachable: status.reachable,
            error: (!status.reachable).then(|| status.error.clone()),
            figures: status.reachable.then(|| status.into()),
        }
    }
}

impl From<&v1::MemberStatus> for Figures {
    fn from(status: &v1::MemberStatus) -> Self {
        let alarms = status.alarms.iter().cloned();
        Self {
            leader: known(status.leader),
            term: status.term,
            last_log_index: status.last_log_index,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            purged_index: status.purged_index,
            snapshot_index: status.snapshot_index,
            revision: status.revision,
            compacted_revision: status.compacted_revision,
            keys: status.keys,
            sessions: status.sessions,
            queues: status.queues,
            state_bytes: status.state_bytes,
            state_memory_bytes: status.state_memory_bytes,
            state_bytes_limit: status.state_bytes_limit,
            state_bytes_max: status.state_bytes_max,
            state_bytes_max_of: known(status.state_bytes_max_of),
            history_bytes: status.history_bytes,
            disk_bytes: status.disk_bytes,
            disk_free_bytes: status.disk_free_bytes,
            disk_full: status.disk_full,
            disk_stalled: status.disk_stalled,
            waits_for: (!status.waits_for.is_empty()).then(|| status.waits_for.clone()),
            version: status.version.clone(),
            uptime_ms: status.uptime_ms,
            state_hash: format!("{:016x}", status.state_hash),
            level: status.level,
            commit: status.commit.clone(),
            cluster_level: status.cluster_level,
            caught_up: status.caught_up(),
            removed: status.removed,
            unreached: status.unreached.clone(),
            links: status
                .links
                .iter()
                .map(|&v1::PeerLink { to, round_trip_us, drops_large }| PeerLink { to, round_trip_us, drops_large })
                .collect(),
            not_ready: (!status.not_ready.is_empty()).then(|| status.not_ready.clone()),
            alarms: alarms
                .map(|v1::Alarm { kind, message, since_wall_ms }| Alarm { kind, message, since_wall_ms })
                .collect(),
        }
    }
}

/// The cluster's status, as its members report it.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Cluster {
    /// The leader, as far as the answering member knows.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// The newest revision on the answering member.
    pub revision: u64,
    /// The cluster's id.
    pub cluster_id: String,
    /// The answering member.
    pub answered_by: u64,
    /// All members, sorted by id.
    pub members: Vec<Member>,
    /// How to rescue the data, if a majority of the voters has lost its data.
    pub rescue: Option<String>,
}

/// The client that wrote a version, or the reason why the cluster did.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Author {
    /// `client`, `session_expiry`, `key_expiry` or `cleanup`.
    cause: &'static str,
    /// The client's user; null if anonymous.
    user: Option<String>,
    /// The IP address from which the client connected.
    address: Option<String>,
    /// Whether the client had a member's machine token.
    machine_token: bool,
}

impl From<&ringfence_core::Author> for Author {
    fn from(author: &ringfence_core::Author) -> Self {
        let writer = author.writer().cloned().unwrap_or_default();
        Self {
            cause: author.cause(),
            user: Some(writer.user).filter(|user| !user.is_empty()),
            address: writer.address.map(|address| address.to_string()),
            machine_token: writer.is_machine,
        }
    }
}
