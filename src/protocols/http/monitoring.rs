//! The read-only monitoring port: `/livez` and `/readyz` for health probes, and `/metrics` in
//! Prometheus' text format.

use std::collections::BTreeMap;

use axum::{Router, extract::State, http::StatusCode, response::IntoResponse, routing::get};
use ringfence_consensus::AlarmKind;
use ringfence_listen::Incoming;
use ringfence_metrics::Text;
use ringfence_proto::{
    problems,
    v1::{FileChecks, MemberStatus},
};
use ringfence_service::{
    alarms,
    members::Members,
    status::{AccountSlot, id_of},
};
use tokio::task::JoinHandle;

/// Serves the port until the task is aborted.
pub fn serve(incoming: Incoming, account: AccountSlot) -> JoinHandle<()> {
    let router = Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .with_state(account);
    tokio::spawn(async move {
        if let Err(error) = axum::serve(incoming, router).await {
            tracing::error!(%error, "the metrics listener has stopped");
        }
    })
}

/// Succeeds while the process runs. A server that can't continue exits by itself.
async fn livez() -> &'static str {
    "ok\n"
}

/// Succeeds if the member is ready: see [`ringfence_service::readiness`].
async fn readyz(State(account): State<AccountSlot>) -> impl IntoResponse {
    match account.check() {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(account): State<AccountSlot>) -> impl IntoResponse {
    let (status, lags) = account.figures();
    let others = match account.get().filter(|_| leads(&status)) {
        Some(account) => Members::new(account.clone()).other_statuses().await,
        None => Vec::new(),
    };
    let checks = account.get().and_then(|account| account.node.file_checks().remove(&id_of(&status)));
    let mut jobs = Text::default();
    if let Some(account) = account.get().filter(|_| status.caught_up()) {
        account.jobs.refresh(&account.replica).await;
        account.jobs.write(&mut jobs);
    }
    let mut process = Text::of_full_names();
    ringfence_metrics::process::write(&mut process);
    let checks = checks.map(checks_text).unwrap_or_default();
    let all = [text(&status, &lags, &others), checks, jobs.finish(), process.finish()];
    ([("content-type", "text/plain; version=0.0.4")], all.concat())
}

fn checks_text(checks: FileChecks) -> String {
    let mut text = Text::default();
    let seconds = |ms: u64| ms as f64 / 1000.0;
    let help = "When this member last read all its files, in seconds since 1970.";
    text.single("files_checked_timestamp_seconds", "gauge", help, seconds(checks.checked_wall_ms));
    let help = "The time between two checks of the files; 0 if they are off.";
    text.single("scrub_interval_seconds", "gauge", help, seconds(checks.interval_ms));
    text.single("damage_findings_total", "counter", "Times that this member has found damaged files.", checks.findings);
    text.single("damage_repairs_total", "counter", "Times that it has repaired them.", checks.repairs);
    text.finish()
}

fn leads(status: &MemberStatus) -> bool {
    status.member.as_ref().is_some_and(|member| member.node_id != 0 && member.node_id == status.leader)
}

/// Formats this member's metrics for Prometheus. The leader adds its view of the other members.
///
/// A starting member omits the values that it doesn't know yet. If the member reported values that
/// are too low, Prometheus would mistake the drop for a counter reset, and would count the
/// following rise as new events.
fn text(status: &MemberStatus, lags: &BTreeMap<u64, u64>, others: &[MemberStatus]) -> String {
    let read = |value: u64| status.reachable.then_some(value);
    let applied = |value: u64| status.caught_up().then_some(value);
    let figures = [
        ("leader", "Node id of the leader, 0 while none is known.", Some(status.leader)),
        ("is_leader", "1 while this member leads.", Some(u64::from(leads(status)))),
        ("raft_term", "Raft's term.", read(status.term)),
        ("raft_last_log_index", "Index of the last log entry on disk.", read(status.last_log_index)),
        ("raft_committed_index", "Index of the last entry known to be committed.", applied(status.committed_index)),
        ("raft_applied_index", "Index of the last entry that was applied.", applied(status.applied_index)),
        ("raft_purged_index", "Index of the last entry that was purged.", read(status.purged_index)),
        ("raft_snapshot_index", "Index of the last entry in the newest snapshot.", read(status.snapshot_index)),
        ("revision", "The newest revision.", applied(status.revision)),
        ("compacted_revision", "The revision up to which history is compacted.", applied(status.compacted_revision)),
        ("keys", "Live keys, claims included.", applied(status.keys)),
        ("sessions", "Sessions.", applied(status.sessions)),
        ("queues", "Locks and elections with at least one claim.", applied(status.queues)),
        (
            "history_bytes",
            "Estimated memory of the changes after the compacted revision.",
            applied(status.history_bytes),
        ),
        ("state_bytes", "Bytes of keys and values, all versions kept.", applied(status.state_bytes)),
        ("state_memory_bytes", "Estimated memory of keys, claims and sessions.", applied(status.state_memory_bytes)),
        (
            "state_memory_bytes_max",
            "Memory limit for keys, claims and sessions: the lowest of all members.",
            (status.state_bytes_max > 0).then_some(status.state_bytes_max),
        ),
        ("disk_bytes", "Bytes on disk, of log and snapshots.", read(status.disk_bytes)),
        ("disk_free_bytes", "Bytes free on the disk.", read(status.disk_free_bytes)),
        ("disk_full", "1 while the disk is full and this member takes no writes.", read(u64::from(status.disk_full))),
        (
            "disk_stalled",
            "1 while the disk stalls, and a moment longer: this member doesn't lead.",
            read(u64::from(status.disk_stalled)),
        ),
        (
            "recovering",
            "1 while this member takes no part: the cluster isn't founded, or the member lost its disk or is quarantined.",
            read(u64::from(!status.waits_for.is_empty())),
        ),
        ("removed", "1 once the cluster has removed this member.", read(u64::from(status.removed))),
        ("uptime_milliseconds", "The same as ringfence_uptime_seconds, in milliseconds.", Some(status.uptime_ms)),
    ];
    let mut text = Text::default();
    for (name, help, value) in figures {
        let Some(value) = value else { continue };
        text.single(name, "gauge", help, value);
    }
    text.single("uptime_seconds", "gauge", "Time since the server was started.", status.uptime_ms as f64 / 1000.0);
    text.family("build_info", "gauge", "Always 1; the labels are this member's version and commit.");
    text.sample("build_info", &[("version", &status.version), ("commit", &status.commit)], 1);
    text.family("alarm", "gauge", "1 while this member raises an alarm of this kind, else 0.");
    for kind in AlarmKind::ALL.into_iter().filter(|_| status.reachable) {
        text.sample("alarm", &[("kind", kind.name())], u64::from(alarms::has(status, kind)));
    }
    text.family("peer_reachable", "gauge", "0 while this member's calls to another one keep failing, else 1.");
    for id in status.member_ids.iter().filter(|id| **id != id_of(status) && !status.removed) {
        text.sample("peer_reachable", &[("member", &id.to_string())], u64::from(!status.unreached.contains(id)));
    }
    text.family("follower_lag_entries", "gauge", "On the leader, how many entries of its log another member lacks.");
    for (id, lag) in lags {
        text.sample("follower_lag_entries", &[("member", &id.to_string())], *lag);
    }
    text.family("member_reachable", "gauge", "On the leader, 1 for another member that answers it, else 0.");
    for other in others {
        text.sample("member_reachable", &[("member", &id_of(other).to_string())], u64::from(other.reachable));
    }
    if leads(status) {
        write_voters(&mut text, &[others, std::slice::from_ref(status)].concat());
    }
    ringfence_metrics::write(&mut text);
    text.finish()
}

fn write_voters(text: &mut Text, statuses: &[MemberStatus]) {
    let voters = statuses.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter)).count();
    let spare = problems::spare_voters(statuses).unwrap_or(0);
    for (name, help, count) in [
        ("voters", "On the leader, the members that vote.", voters),
        ("learners", "On the leader, the members that don't vote.", statuses.len() - voters),
        ("voters_spare", "On the leader, how many more voters may fail before writes stop.", spare),
    ] {
        text.single(name, "gauge", help, count as u64);
    }
}

#[cfg(test)]
mod tests {
    use ringfence_proto::v1::Member;

    use super::*;

    #[test]
    fn metrics_have_help_type_and_value_each() {
        let known = MemberStatus { reachable: true, caught_up: Some(true), ..MemberStatus::default() };
        let other = MemberStatus {
            member: Some(Member { node_id: 2, ..Member::default() }),
            reachable: false,
            ..MemberStatus::default()
        };
        let status = MemberStatus { leader: 3, revision: 7, ..known };
        let text = text(&status, &BTreeMap::from([(2, 5)]), &[other]);
        assert!(text.contains("# TYPE ringfence_revision gauge\nringfence_revision 7\n"), "{text}");
        assert!(text.contains("\nringfence_is_leader 0\n"), "{text}");
        assert!(text.contains("\nringfence_follower_lag_entries{member=\"2\"} 5\n"), "{text}");
        assert!(text.contains("\nringfence_member_reachable{member=\"2\"} 0\n"), "{text}");
    }

    #[test]
    fn alarms_and_broken_links_have_a_sample_each() {
        let alarm = ringfence_proto::v1::Alarm { kind: "differs".to_owned(), ..Default::default() };
        let status = MemberStatus {
            reachable: true,
            alarms: vec![alarm],
            member_ids: vec![2, 3],
            unreached: vec![3],
            uptime_ms: 1500,
            ..MemberStatus::default()
        };
        let text = text(&status, &BTreeMap::new(), &[]);
        for sample in [
            r#"alarm{kind="differs"} 1"#,
            r#"alarm{kind="quarantined"} 0"#,
            r#"peer_reachable{member="2"} 1"#,
            r#"peer_reachable{member="3"} 0"#,
            "uptime_seconds 1.5",
        ] {
            assert!(text.contains(&format!("\nringfence_{sample}\n")), "{sample}: {text}");
        }
    }

    #[test]
    fn a_starting_member_omits_the_figures_it_does_not_know() {
        let reported =
            |status: &MemberStatus, name| text(status, &BTreeMap::new(), &[]).contains(&format!("\nringfence_{name} "));
        let starting = MemberStatus { caught_up: Some(false), ..MemberStatus::default() };
        assert!(reported(&starting, "leader") && reported(&starting, "uptime_milliseconds"));
        assert!(
            !reported(&starting, "raft_term")
                && !reported(&starting, "revision")
                && !reported(&starting, "disk_free_bytes")
        );
        let behind = MemberStatus { reachable: true, ..starting };
        assert!(reported(&behind, "raft_term") && !reported(&behind, "revision") && !reported(&behind, "keys"));
        assert!(reported(&MemberStatus { caught_up: Some(true), ..behind }, "revision"));
    }
}
