//! Exports metrics under etcd's names, so that alerts and dashboards written for etcd keep working.
//!
//! Each metric is a real measurement of this member. etcd metrics that have no counterpart in
//! Ringfence are omitted, rather than shown as a meaningless zero.

use axum::{extract::State, http::header::CONTENT_TYPE, response::IntoResponse};
use prost_reflect::{MethodDescriptor, ServiceDescriptor};
use ringfence_service::{
    members::Members,
    metrics::{CODES, ETCD, LOG_SYNC, Method, Text, process, writes_failed},
};

use crate::{
    gateway::{schema::descriptors, state::Gateway},
    version::{CLUSTER_VERSION, VERSION},
};

pub async fn metrics(State(gateway): State<Gateway>) -> impl IntoResponse {
    let mut text = Text::of_full_names();
    write_status(&mut text, &gateway.frontend.members);
    write_disk(&mut text);
    write_calls(&mut text);
    process::write(&mut text);
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text.finish())
}

fn write_status(text: &mut Text, members: &Members) {
    let status = members.own_status();
    let (id, is_voter) = status.member.as_ref().map_or((0, false), |member| (member.node_id, member.voter));
    for (name, label, value) in [
        ("etcd_server_version", "server_version", VERSION),
        ("etcd_cluster_version", "cluster_version", CLUSTER_VERSION.trim_end_matches(".0")),
        ("etcd_server_id", "server_id", &format!("{id:x}")),
    ] {
        text.family(name, "gauge", "Always 1; the label has the value.");
        text.sample(name, &[(label, value)], 1);
    }
    for (name, kind, help, value) in [
        ("etcd_server_has_leader", "gauge", "1 while a leader is known.", u64::from(status.leader != 0)),
        ("etcd_server_is_leader", "gauge", "1 while this member leads.", u64::from(status.leader == id)),
        ("etcd_server_is_learner", "gauge", "1 while this member has no vote.", u64::from(!is_voter)),
        (
            "etcd_server_leader_changes_seen_total",
            "counter",
            "Raft's term, which grows with every election.",
            status.term,
        ),
        // These two are gauges in etcd too, although their names end in `_total`.
        (
            "etcd_server_proposals_committed_total",
            "gauge",
            "Entries of the log that are committed.",
            status.committed_index,
        ),
        ("etcd_server_proposals_applied_total", "gauge", "Entries of the log that are applied.", status.applied_index),
        (
            "etcd_server_proposals_failed_total",
            "counter",
            "Writes of this member's clients that failed without a reply from the state machine.",
            writes_failed(),
        ),
        ("etcd_server_quota_backend_bytes", "gauge", "Memory that the state may take.", status.state_bytes_max),
        ("etcd_mvcc_db_total_size_in_bytes", "gauge", "Memory that the state takes.", status.state_memory_bytes),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "gauge",
            "Memory that the state takes. It never needs defragmentation.",
            status.state_memory_bytes,
        ),
        ("etcd_debugging_mvcc_keys_total", "gauge", "Keys.", status.keys),
        ("etcd_debugging_mvcc_current_revision", "gauge", "The newest revision.", status.revision),
        (
            "etcd_debugging_mvcc_compact_revision",
            "gauge",
            "The revision up to which history is compacted.",
            status.compacted_revision,
        ),
    ] {
        text.single(name, kind, help, value);
    }
}

/// etcd syncs a change twice: to its WAL, and later to its database. Here a change waits only for
/// one log sync, so both metrics report that sync.
fn write_disk(text: &mut Text) {
    for name in ["etcd_disk_wal_fsync_duration_seconds", "etcd_disk_backend_commit_duration_seconds"] {
        text.family(name, "histogram", "Writing a batch to the log and syncing it.");
        text.histogram(name, &[], &LOG_SYNC);
    }
}

/// Writes the counts of etcd's gRPC calls. Methods that were never called are listed with 0,
/// because Prometheus' `rate()` misses the first increment of a new series.
fn write_calls(text: &mut Text) {
    let services: Vec<_> = descriptors().services().collect();
    let methods: Vec<MethodStats> =
        services.iter().flat_map(ServiceDescriptor::methods).map(MethodStats::new).collect();
    let name = "grpc_server_started_total";
    text.family(name, "counter", "Calls that have begun. Unary ones are counted at their end.");
    for stats in &methods {
        text.sample(name, &stats.labels(), stats.ended().iter().sum::<u64>() + stats.calls.map_or(0, Method::open));
    }
    let name = "grpc_server_handled_total";
    text.family(name, "counter", "Calls that have ended, by their code.");
    for stats in &methods {
        for (code, count) in CODES.iter().zip(stats.ended()) {
            text.sample(name, &[&[("grpc_code", *code)], &stats.labels()[..]].concat(), count);
        }
    }
    let name = "grpc_server_handling_seconds";
    text.family(name, "histogram", "From a call to the end of its answer.");
    for stats in &methods {
        if let Some(calls) = stats.calls {
            text.histogram(name, &stats.labels(), calls.times());
        }
    }
}

/// A method of etcd's API, with its call statistics.
struct MethodStats {
    method: MethodDescriptor,
    service: ServiceDescriptor,
    calls: Option<&'static Method>,
}

impl MethodStats {
    fn new(method: MethodDescriptor) -> Self {
        let service = method.parent_service().clone();
        let calls = ETCD.of(&format!("{}/{}", service.name(), method.name()));
        Self { method, service, calls }
    }

    fn labels(&self) -> [(&str, &str); 3] {
        let kind = match (self.method.is_client_streaming(), self.method.is_server_streaming()) {
            (false, false) => "unary",
            (true, false) => "client_stream",
            (false, true) => "server_stream",
            (true, true) => "bidi_stream",
        };
        [("grpc_method", self.method.name()), ("grpc_service", self.service.full_name()), ("grpc_type", kind)]
    }

    fn ended(&self) -> [u64; CODES.len()] {
        self.calls.map_or([0; CODES.len()], Method::ended_by_code)
    }
}
