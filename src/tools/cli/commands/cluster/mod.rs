//! `ringfence cluster`, with the subcommands `status`, `health`, `members`, `add`, `promote`,
//! `remove` and `transfer-leader`.

pub mod health;

use std::time::UNIX_EPOCH;

use ringfence_client::{Alarm, ClusterStatus, Member, MemberStatus, Members};

use crate::args::cluster::ClusterCommand;
use crate::cluster_status::{reachable, was_removed};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::{Object, Table, aligned, duration, escape, ms, size, wall_time};

/// How long before its expiry a certificate should be renewed: two weeks.
const CERTIFICATE_NEAR_MS: u64 = 14 * 24 * 3600 * 1000;

/// Runs a cluster command.
pub async fn run(context: &Context, command: ClusterCommand) -> Done {
    let cluster = context.client.cluster();
    let grows = matches!(command, ClusterCommand::Add { .. } | ClusterCommand::Promote { .. });
    let members = match command {
        ClusterCommand::Status => {
            let status = cluster.status(false).await?;
            return context.finish(|| status_object(&status), || status_lines(&status));
        }
        ClusterCommand::Health => return crate::commands::cluster::health::run(context).await,
        ClusterCommand::TransferLeader { id } => {
            let leader = cluster.transfer_leader(id).await?;
            return context.finish(|| Object::new().field("leader", leader), || format!("node {leader} leads"));
        }
        ClusterCommand::Members { read } => context.reading(read).cluster().members().await?,
        ClusterCommand::Add { id, client, peer } => cluster.add_learner(id, &client, &peer).await?,
        ClusterCommand::Promote { id, force } => cluster.promote(id, force).await?,
        ClusterCommand::Remove { id, force } => cluster.remove(id, force).await?,
    };
    print_members(context, &members)?;
    if grows {
        warn_of_unsafe_founders(context).await;
    }
    Ok(exit::DONE)
}

/// After the cluster has grown, warns about each founding member that could bootstrap a second
/// cluster if it lost its disk. Errors in reading the status are ignored, because the membership
/// change has already succeeded.
async fn warn_of_unsafe_founders(context: &Context) {
    let Ok(status) = context.impatient().cluster().status(false).await else { return };
    for member in &status.members {
        for alarm in member.alarms.iter().filter(|alarm| alarm.kind == "unsafe_founding") {
            context.output.warn(&format!("node {}: {}", member.member.id, escape(alarm.message.as_bytes())));
        }
    }
}

fn member_fields(member: &Member) -> Object {
    Object::new()
        .field("id", member.id)
        .field("client_address", member.client_address.as_str())
        .field("peer_address", member.peer_address.as_str())
        .field("voter", member.voter)
}

fn print_members(context: &Context, members: &Members) -> Result<(), crate::output::failure::Failure> {
    let leads = |member: &Member| members.leader == Some(member.id);
    let rows: Vec<(Member, bool)> = members.members.iter().map(|member| (member.clone(), leads(member))).collect();
    let table = Table {
        header: &["ID", "ROLE", "CLIENT ADDRESS", "PEER ADDRESS"],
        row: |(member, leads): &(Member, bool)| {
            vec![
                member.id.to_string(),
                role(*leads, member.voter).to_owned(),
                escape(member.client_address.as_bytes()),
                escape(member.peer_address.as_bytes()),
            ]
        },
    };
    let object = |(member, leads): &(Member, bool)| member_fields(member).field("leads", *leads);
    context.output.rows(&rows, object, &table, "no members")
}

fn role(leads: bool, voter: bool) -> &'static str {
    match (leads, voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

fn status_object(status: &ClusterStatus) -> Object {
    Object::new()
        .field("leader", status.leader)
        .field("term", status.term)
        .field("revision", status.revision)
        .field("cluster_id", format!("{:016x}", status.cluster_id))
        .field("answered_by", status.answered_by)
        .field("rescue", status.rescue.clone())
        .list("members", status.members.iter().map(member_object))
}

fn member_object(member: &MemberStatus) -> Object {
    let object = member_fields(&member.member).field("reachable", member.reachable);
    if !member.reachable {
        return object.field("error", member.error.as_str());
    }
    object
        .field("leader", member.leader)
        .field("term", member.term)
        .field("last_log_index", member.last_log_index)
        .field("committed_index", member.committed_index)
        .field("applied_index", member.applied_index)
        .field("purged_index", member.purged_index)
        .field("snapshot_index", member.snapshot_index)
        .field("revision", member.revision)
        .field("compacted_revision", member.compacted_revision)
        .field("keys", member.keys)
        .field("sessions", member.sessions)
        .field("queues", member.queues)
        .field("state_bytes", member.state_bytes)
        .field("state_memory_bytes", member.state_memory_bytes)
        .field("state_bytes_limit", member.state_bytes_limit)
        .field("state_bytes_max", member.state_bytes_max)
        .field("state_bytes_max_of", member.state_bytes_max_of)
        .field("history_bytes", member.history_bytes)
        .field("disk_bytes", member.disk_bytes)
        .field("disk_free_bytes", member.disk_free_bytes)
        .field("disk_full", member.disk_full)
        .field("disk_stalled", member.disk_stalled)
        .field("waits_for", member.waits_for.clone())
        .field("version", member.version.as_str())
        .field("commit", member.commit.clone())
        .field("uptime_ms", ms(member.uptime))
        .field("state_hash", format!("{:016x}", member.state_hash))
        .field("level", member.level)
        .field("cluster_level", member.cluster_level)
        .field("caught_up", member.caught_up)
        .field("bounded", member.bounded.clone())
        .field("client_certificate_ends_wall_ms", member.client_certificate_ends_wall_ms)
        .field("peer_certificate_ends_wall_ms", member.peer_certificate_ends_wall_ms)
        .field("removed", member.removed)
        .field("unreached", member.unreached.clone())
        .list("alarms", member.alarms.iter().map(alarm_object))
}

fn alarm_object(alarm: &Alarm) -> Object {
    Object::new()
        .field("kind", alarm.kind.as_str())
        .field("message", alarm.message.as_str())
        .field("since_wall_ms", alarm.since_wall_ms)
}

fn is_quarantined(member: &MemberStatus) -> bool {
    member.alarms.iter().any(|alarm| alarm.kind == "quarantined")
}

/// Whether the member's state differs from the state of the other members. Such a member serves no
/// linearizable reads, so it never reports that it has caught up.
fn differs(member: &MemberStatus) -> bool {
    is_quarantined(member) || member.alarms.iter().any(|alarm| alarm.kind == "differs")
}

/// The column titles for [`member_row`].
const STATUS_HEADER: &[&str] = &[
    "ID", "ROLE", "ADDRESS", "TERM", "APPLIED", "REVISION", "KEYS", "SESSIONS", "DISK", "VERSION", "UPTIME", "COMMIT",
];

fn status_lines(status: &ClusterStatus) -> String {
    let leader = match (status.leader, status.members.iter().find_map(|member| member.leader)) {
        (Some(id), _) => format!("leader {id}"),
        (None, _) if was_removed(status) => format!("node {} was removed", status.answered_by),
        (None, Some(id)) => format!("no leader here (node {id} leads the others)"),
        (None, None) => "no leader".to_owned(),
    };
    let mut lines = format!(
        "cluster {:016x}: {leader}, term {}, revision {}, {}\n",
        status.cluster_id,
        status.term,
        status.revision,
        reachable(status)
    );
    let rows = status.members.iter().map(|member| member_row(member, status.leader));
    lines.push_str(&aligned(STATUS_HEADER, rows));
    for member in status.members.iter().filter(|member| !member.reachable) {
        lines.push_str(&format!("node {}: {}\n", member.member.id, escape(member.error.as_bytes())));
    }
    status.members.iter().for_each(|member| lines.push_str(&trouble_lines(member, status)));
    if let Some(rescue) = &status.rescue {
        lines.push_str(&format!("{}\n", escape(rescue.as_bytes())));
    }
    lines.push_str(versions_line(&status.members));
    lines.push_str(&state_line(status).unwrap_or_default());
    for member in status.members.iter().filter(|member| member.disk_full) {
        let free = size(member.disk_free_bytes);
        lines.push_str(&format!(
            "node {}: the disk is full ({free} free): it takes no writes until there is room\n",
            member.member.id
        ));
    }
    for member in status.members.iter().filter(|member| member.disk_stalled) {
        lines.push_str(&format!(
            "node {}: the disk stalls: the node won't lead until the disk recovers\n",
            member.member.id
        ));
    }
    let now_wall_ms = UNIX_EPOCH.elapsed().map_or(0, ms);
    status.members.iter().for_each(|member| lines.push_str(&certificate_lines(member, now_wall_ms)));
    for member in &status.members {
        for bounded in &member.bounded {
            lines.push_str(&format!("node {}: quota exceeded by {}\n", member.member.id, escape(bounded.as_bytes())));
        }
    }
    lines.trim_end().to_owned()
}

/// Formats a member's problems: its alarms, the reason why it isn't serving, and any running
/// members that it can't reach.
fn trouble_lines(member: &MemberStatus, status: &ClusterStatus) -> String {
    let alarms = member.alarms.iter().map(|Alarm { kind, message, since_wall_ms, .. }| {
        format!("ALARM {kind}, since {}: {message}", wall_time(*since_wall_ms))
    });
    let absence = match &member.waits_for {
        _ if member.removed => Some("it was removed from the cluster: stop it".to_owned()),
        _ if !member.reachable || member.caught_up || differs(member) => None,
        Some(_) if status.rescue.is_some() => Some("its disk is empty".to_owned()),
        Some(why) => Some(format!("recovering: {why}")),
        None => Some("it has started, and has yet to catch up".to_owned()),
    };
    let unreached = status.members.iter().filter(|to| to.reachable && member.unreached.contains(&to.member.id));
    let links = unreached.map(|to| format!("it can't reach node {} at {}", to.member.id, to.member.peer_address));
    let lines = alarms.chain(absence).chain(links);
    lines.map(|line| format!("node {}: {}\n", member.member.id, escape(line.as_bytes()))).collect()
}

/// Returns a notice if the reachable members differ in version or commit.
fn versions_line(members: &[MemberStatus]) -> &'static str {
    let mut builds = members.iter().filter(|member| member.reachable).map(|member| (&member.version, &member.commit));
    let first = builds.next();
    if builds.any(|build| Some(build) != first) {
        "an upgrade is half done: members run different versions\n"
    } else {
        ""
    }
}

/// Lists a member's certificates that have expired, or soon will.
fn certificate_lines(member: &MemberStatus, now_wall_ms: u64) -> String {
    let ports = [("client", member.client_certificate_ends_wall_ms), ("peer", member.peer_certificate_ends_wall_ms)];
    let lines = ports.into_iter().filter_map(|(port, ends_wall_ms)| {
        let ends_wall_ms = ends_wall_ms?;
        let what = match ends_wall_ms.saturating_sub(now_wall_ms) {
            0 => "expired: new connections are refused until it is renewed",
            1..CERTIFICATE_NEAR_MS => "expires soon: renew it",
            _ => return None,
        };
        let (id, at) = (member.member.id, wall_time(ends_wall_ms));
        Some(format!("node {id}: the certificate of its {port} port, valid until {at}, {what}\n"))
    });
    lines.collect()
}

/// Describes how full the state is. Uses the leader's figures if available, and otherwise those of
/// any member that reports a limit.
fn state_line(status: &ClusterStatus) -> Option<String> {
    let knowing = || status.members.iter().filter(|member| member.state_bytes_max > 0);
    let leader = knowing().find(|member| Some(member.member.id) == status.leader);
    let member = leader.or_else(|| knowing().next())?;
    let (taken, most) = (member.state_memory_bytes, member.state_bytes_max);
    let whose = member.state_bytes_max_of.map_or_else(String::new, |id| format!(", the limit of node {id}"));
    // Report the state as full once it is within 1/64 of the limit, because large writes are
    // already refused at that point.
    let full =
        if taken >= most - most / 64 { ": it is full, and takes no more keys until some are deleted" } else { "" };
    Some(format!("the state takes {} of memory, of at most {}{whose}{full}\n", size(taken), size(most)))
}

fn member_row(member: &MemberStatus, leader: Option<u64>) -> Vec<String> {
    let id = member.member.id;
    let address = escape(member.member.client_address.as_bytes());
    if !member.reachable {
        let mut row = vec![id.to_string(), "unreachable".to_owned(), address];
        row.resize(STATUS_HEADER.len(), "-".to_owned());
        return row;
    }
    let uptime = duration(member.uptime.as_secs().saturating_mul(1000));
    let role = match member.removed {
        true => "removed",
        false if is_quarantined(member) => "quarantined",
        false => role(leader == Some(id) || member.leader == Some(id) && leader.is_none(), member.member.voter),
    };
    vec![
        id.to_string(),
        role.to_owned(),
        address,
        member.term.to_string(),
        format!("{}/{}", member.applied_index, member.committed_index),
        member.revision.to_string(),
        member.keys.to_string(),
        member.sessions.to_string(),
        size(member.disk_bytes),
        member.version.clone(),
        uptime,
        escape(member.commit.as_deref().unwrap_or("-").as_bytes()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diverged_member_is_not_reported_as_recovering() {
        let (mut status, mut member, mut alarm) = (ClusterStatus::default(), MemberStatus::default(), Alarm::default());
        (alarm.kind, alarm.message) = ("quarantined".to_owned(), "move its directory".to_owned());
        (member.member.id, member.reachable, member.alarms) = (3, true, vec![alarm]);
        member.waits_for = Some("an operator".to_owned());
        status.members = vec![member];
        let lines = status_lines(&status);
        assert!(
            lines.contains("node 3: ALARM quarantined, since ") && lines.ends_with(": move its directory"),
            "{lines}"
        );
        assert!(!lines.contains("recovering") && !lines.contains("learner"), "{lines}");
        (status.members[0].alarms[0].kind, status.members[0].waits_for) = ("differs".to_owned(), None);
        let lines = status_lines(&status);
        assert!(lines.contains("ALARM differs") && !lines.contains("catch up"), "{lines}");
    }

    #[test]
    fn members_that_answer_are_compared_by_version_and_commit() {
        let member = |version: &str, commit: &str| {
            let mut member = MemberStatus::default();
            (member.reachable, member.version, member.commit) = (true, version.to_owned(), Some(commit.to_owned()));
            member
        };
        let differs = |other| !versions_line(&[member("0.2.0", "abc"), other]).is_empty();
        assert!(differs(member("0.1.0", "abc")) && differs(member("0.2.0", "def")));
        assert!(!differs(member("0.2.0", "abc")) && !differs(MemberStatus::default()));
    }
}
