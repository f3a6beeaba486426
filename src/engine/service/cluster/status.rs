//! Builds a member's own status for `Cluster.Status`.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use ringfence_consensus::{Alarm, AlarmKind, Member, Membership};
use ringfence_core::{
    State,
    query::{Memory, Stats},
};
use ringfence_metrics::{CERTIFICATES, Port};
use ringfence_proto::v1;
use ringfence_replica::Replica;
use tokio::time::Instant;

pub use super::clocks::Clocks;
use super::{
    alarms,
    readiness::{NotReady, Readiness},
};
use crate::{access::quotas::Bounds, limits::state_bound::StateBound, telemetry::monitors::Monitors};

/// Everything that a member's status is built from. Clones describe the same member.
#[derive(Clone)]
pub struct Account {
    pub cluster_name: String,
    pub node: Arc<dyn Membership>,
    pub replica: Arc<Replica>,
    pub readiness: Readiness,
    /// How much memory the state may take.
    pub bound: StateBound,
    pub bounds: Bounds,
    pub clocks: Clocks,
    pub jobs: Monitors,
    /// When the member's process, or its simulated node, started.
    pub started: Instant,
    /// `host:port` for Redis clients, without and with TLS. Empty if that port is off.
    pub redis_addresses: [String; 2],
}

impl Account {
    pub fn status(&self) -> v1::MemberStatus {
        self.figures().0
    }

    /// Returns this member's status. On the leader it also returns how many log entries each of the
    /// other members is behind.
    fn figures(&self) -> (v1::MemberStatus, BTreeMap<u64, u64>) {
        let status = self.node.status();
        // Read the index and the statistics from the same state, so that equal indexes mean equal
        // hashes.
        let (applied, state) = self.replica.state();
        let stats = state.read(&Stats).unwrap_or_default();
        let members = self.node.members();
        let member_ids = members.iter().map(|member| member.id).collect();
        let known = if members.is_empty() { self.node.founders() } else { members };
        // A member that hasn't been added yet knows only its own id.
        let own = known.into_iter().find(|member| member.id == status.id);
        let own = own.unwrap_or_else(|| Member { id: status.id, ..Member::default() });
        let bound = self.bound.now();
        let started = SystemTime::now() - self.started.elapsed();
        let own_alarms = self.clocks.alarm().into_iter().chain(restore_wait(&state, started));
        let report = v1::MemberStatus {
            member: Some(member(own)),
            reachable: true,
            error: String::new(),
            leader: status.leader.unwrap_or(0),
            term: status.term,
            last_log_index: status.last_log,
            committed_index: status.committed,
            applied_index: applied,
            purged_index: status.purged,
            snapshot_index: status.snapshot,
            revision: stats.revision,
            compacted_revision: stats.compacted,
            keys: stats.keys,
            sessions: stats.sessions,
            queues: stats.queues,
            state_bytes: stats.bytes,
            history_bytes: stats.history_bytes,
            disk_bytes: status.disk_bytes,
            disk_free_bytes: status.disk_free_bytes,
            disk_full: status.disk_full,
            disk_stalled: status.disk_stalled,
            state_hash: stats.hash,
            level: self.node.level(),
            cluster_level: stats.level,
            state_memory_bytes: state.read(&Memory).unwrap_or_default().total(),
            state_bytes_limit: self.bound.own().unwrap_or(0),
            state_bytes_max: bound.map_or(0, |bound| bound.bytes),
            state_bytes_max_of: bound.map_or(0, |bound| bound.member),
            caught_up: Some(self.readiness.is_caught_up()),
            bounded: self.bounds.refused(),
            waits_for: status.waits_for.unwrap_or_default(),
            alarms: status.alarms.into_iter().chain(own_alarms).map(alarms::message).collect(),
            removed: status.removed,
            cut_off: self.node.leadership().cut_off,
            unreached: status.unreached,
            links: status.links,
            sync_us: status.sync_us,
            not_ready: self.readiness.check().err().map(|why| why.to_string()).unwrap_or_default(),
            member_ids,
            redis_address: self.redis_addresses[0].clone(),
            redis_tls_address: self.redis_addresses[1].clone(),
            ..of_process(self.started)
        };
        (report, status.lags)
    }
}

/// Holds a server's `Account`, which exists only once its raft node has started. Clones share one
/// slot.
#[derive(Clone)]
pub struct AccountSlot {
    started: Instant,
    account: Arc<OnceLock<Account>>,
}

impl AccountSlot {
    pub fn new(started: Instant) -> Self {
        Self { started, account: Arc::default() }
    }

    /// Stores the account. Only the first call has an effect.
    pub fn set(&self, account: Account) {
        let _ = self.account.set(account);
    }

    /// Returns the account, or `None` before the node has started.
    pub fn get(&self) -> Option<&Account> {
        self.account.get()
    }

    pub fn status(&self) -> v1::MemberStatus {
        self.figures().0
    }

    /// Returns this member's status. On the leader it also returns how many log entries each of the
    /// other members is behind, by node id.
    pub fn figures(&self) -> (v1::MemberStatus, BTreeMap<u64, u64>) {
        let starting = || {
            let error = "it is starting, and is still reading its data".to_owned();
            let status = v1::MemberStatus { error, caught_up: Some(false), ..of_process(self.started) };
            (status, BTreeMap::new())
        };
        self.account.get().map_or_else(starting, Account::figures)
    }

    /// Checks that the server is ready.
    pub fn check(&self) -> Result<(), NotReady> {
        self.account.get().ok_or(NotReady::NoLeader)?.readiness.check()
    }
}

/// Returns the alarm of a restored cluster that grants no locks yet.
fn restore_wait(state: &State, since: SystemTime) -> Option<Alarm> {
    let left_s = Some(state.restore_wait_ms().div_ceil(1000)).filter(|left_s| *left_s > 0)?;
    let message = format!(
        "new locks and values wait for another {left_s} s, because locks that the backup lacks may still be held. Reads, \
         renewals and releases work"
    );
    Some(Alarm { kind: AlarmKind::Restored, message, since })
}

fn of_process(started: Instant) -> v1::MemberStatus {
    let certificates = CERTIFICATES.now();
    let ends_wall_ms = |port| {
        let own = certificates.iter().filter(|certificate| certificate.port == port);
        own.map(|certificate| certificate.ends_s.saturating_mul(1000)).min().unwrap_or(0)
    };
    v1::MemberStatus {
        client_certificate_ends_wall_ms: ends_wall_ms(Port::Client),
        peer_certificate_ends_wall_ms: ends_wall_ms(Port::Peer),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: ringfence_metrics::build_info::commit().to_owned(),
        uptime_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        ..v1::MemberStatus::default()
    }
}

pub fn id_of(status: &v1::MemberStatus) -> u64 {
    status.member.as_ref().map_or(0, |member| member.node_id)
}

pub fn member(member: Member) -> v1::Member {
    v1::Member {
        node_id: member.id,
        client_address: member.client_address,
        peer_address: member.peer_address,
        voter: member.voter,
    }
}
