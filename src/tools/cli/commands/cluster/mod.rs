//! `ringfence cluster`, with the subcommands `status`, `health`, `top`, `members`, `add`,
//! `promote`, `remove` and `transfer-leader`.

mod file_checks;
pub mod health;
mod report;
mod top;

use ringfence_client::{Alarm, ClusterStatus, Member, MemberStatus, Members};
use ringfence_proto::v1::FileChecks;

use self::report::Report;
use crate::args::cluster::ClusterCommand;
use crate::cluster_status::{reachable, was_removed};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::{Object, Table, aligned, duration, escape, ms, size};

/// Runs a cluster command.
pub async fn run(context: &Context, command: ClusterCommand) -> Done {
    let cluster = context.client.cluster();
    let grows = matches!(command, ClusterCommand::Add { .. } | ClusterCommand::Promote { .. });
    let members = match command {
        ClusterCommand::Status => {
            let Report { status, problems, .. } = Report::ask(context, false).await?;
            // Earlier versions lack this call.
            let checks = context.impatient().cluster().file_checks().await.unwrap_or_default();
            return context.finish(
                || status_object(&status, &checks).field("problems", &problems[..]),
                || status_lines(&status, &problems, &checks),
            );
        }
        ClusterCommand::Health => return crate::commands::cluster::health::run(context).await,
        ClusterCommand::Top(args) => return top::run(context, &args).await,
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

fn status_object(status: &ClusterStatus, checks: &[FileChecks]) -> Object {
    Object::new()
        .field("leader", status.leader)
        .field("term", status.term)
        .field("revision", status.revision)
        .field("cluster_name", status.cluster_name.as_str())
        .field("cluster_id", format!("{:016x}", status.cluster_id))
        .field("answered_by", status.answered_by)
        .field("rescue", status.rescue.clone())
        .list("members", status.members.iter().map(|member| member_object(member, checks)))
}

fn member_object(member: &MemberStatus, checks: &[FileChecks]) -> Object {
    let object = member_fields(&member.member).field("reachable", member.reachable);
    if !member.reachable {
        return object.field("error", member.error.as_str());
    }
    let checks = checks.iter().find(|checks| checks.node_id == member.member.id);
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
        .field("files_checked_wall_ms", checks.map(|checks| checks.checked_wall_ms))
        .field("damage_findings", checks.map(|checks| checks.findings))
        .field("damage_repairs", checks.map(|checks| checks.repairs))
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

/// The column titles for [`member_row`].
const STATUS_HEADER: &[&str] = &[
    "ID", "ROLE", "ADDRESS", "TERM", "APPLIED", "REVISION", "KEYS", "SESSIONS", "DISK", "VERSION", "UPTIME", "COMMIT",
];

fn status_lines(status: &ClusterStatus, problems: &[String], checks: &[FileChecks]) -> String {
    let leader = match (status.leader, status.members.iter().find_map(|member| member.leader)) {
        (Some(id), _) => format!("leader {id}"),
        (None, _) if was_removed(status) => format!("node {} was removed", status.answered_by),
        (None, Some(id)) => format!("no leader here (node {id} leads the others)"),
        (None, None) => "no leader".to_owned(),
    };
    let mut lines = format!(
        "cluster {} ({:016x}): {leader}, term {}, revision {}, {}\n",
        escape(status.cluster_name.as_bytes()),
        status.cluster_id,
        status.term,
        status.revision,
        reachable(status)
    );
    let rows = status.members.iter().map(|member| member_row(member, status.leader));
    lines.push_str(&aligned(STATUS_HEADER, rows));
    problems.iter().for_each(|problem| lines.push_str(&format!("{}\n", escape(problem.as_bytes()))));
    lines.push_str(&file_checks::line(checks, std::time::UNIX_EPOCH.elapsed().map_or(0, ms)));
    lines.push_str(&state_line(status).unwrap_or_default());
    for member in &status.members {
        for bounded in &member.bounded {
            lines.push_str(&format!("node {}: quota exceeded by {}\n", member.member.id, escape(bounded.as_bytes())));
        }
    }
    lines.trim_end().to_owned()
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
    fn a_quarantined_member_is_not_shown_as_a_learner() {
        let (mut member, mut alarm) = (MemberStatus::default(), Alarm::default());
        alarm.kind = "quarantined".to_owned();
        (member.reachable, member.alarms) = (true, vec![alarm]);
        assert_eq!(member_row(&member, None)[1], "quarantined");
    }
}
