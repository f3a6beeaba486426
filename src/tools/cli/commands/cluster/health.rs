//! `ringfence cluster health`: tries the cluster, and explains its members' measurements.

use std::time::Duration;

use ringfence_client::{Client, ClusterStatus, MemberStatus, PeerLink, SessionOptions};

use super::report::Report;
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, aligned, escape};

/// Runs the command.
pub async fn run(context: &Context) -> Done {
    let failure = match write_and_read(&context.client).await.map_err(Failure::from) {
        // A refusal, such as a missing right, says nothing about the cluster.
        Err(refusal) if !matches!(refusal.code, exit::UNAVAILABLE | exit::UNKNOWN) => return Err(refusal),
        tried => tried.err(),
    };
    let mut report = Report::ask(context, failure.is_none()).await?;
    let trial = failure.iter().map(|failure| format!("the trial write and read failed: {}", failure.message));
    report.problems.splice(..0, trial);
    let serves = failure.is_none();
    context.output.either(|| object(serves, &report), || lines(serves, &report))?;
    Ok(if serves { exit::DONE } else { exit::UNAVAILABLE })
}

async fn write_and_read(client: &Client) -> ringfence_client::Result<()> {
    let session = client.open_session(SessionOptions::new().owner("ringfence cluster health")).await?;
    client.sessions().describe(session.id()).await?;
    session.close().await
}

fn is_ready(member: &MemberStatus) -> bool {
    member.not_ready.is_none() && member.leader.is_some() && member.caught_up
}

/// The committed entries that a member hasn't applied.
fn lag(member: &MemberStatus, status: &ClusterStatus) -> Option<u64> {
    let committed = status.members.iter().map(|member| member.committed_index).max()?;
    member.reachable.then(|| committed.saturating_sub(member.applied_index))
}

fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1000.0
}

fn object(serves: bool, Report { status, problems, spare_voters }: &Report) -> Object {
    let link = |link: &PeerLink| {
        Object::new()
            .field("to", link.to)
            .field("round_trip_ms", millis(link.round_trip))
            .field("drops_large", link.drops_large)
    };
    let member = |member: &MemberStatus| {
        Object::new()
            .field("id", member.member.id)
            .field("ready", is_ready(member))
            .field("sync_ms", member.sync_time.map(millis))
            .field("lag_entries", lag(member, status))
            .field("unreached", member.unreached.clone())
            .list("links", member.links.iter().map(link))
    };
    Object::new()
        .field("serves", serves)
        .field("leader", status.leader)
        .list("members", status.members.iter().map(member))
        .field("problems", &problems[..])
        .field("voters_spare", *spare_voters)
}

fn lines(serves: bool, Report { status, problems, spare_voters }: &Report) -> String {
    let time = |time| format!("{:.1} ms", millis(time));
    let row = |from: &MemberStatus| {
        let link = |to: &MemberStatus| match from.links.iter().find(|link| link.to == to.member.id) {
            _ if from.unreached.contains(&to.member.id) => Some("no answer".to_owned()),
            link => link.map(|link| time(link.round_trip) + if link.drops_large { ", drops large" } else { "" }),
        };
        let ready = if is_ready(from) { "yes" } else { "no" };
        let figures = [
            if from.disk_stalled { Some("stalls".to_owned()) } else { from.sync_time.map(time) },
            lag(from, status).map(|lag| lag.to_string()),
        ];
        let cells = figures.into_iter().chain(status.members.iter().map(link));
        [from.member.id.to_string(), ready.to_owned()]
            .into_iter()
            .chain(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())))
            .collect()
    };
    let links: Vec<_> = status.members.iter().map(|to| format!("TO {}", to.member.id)).collect();
    let header: Vec<_> = ["ID", "READY", "SYNC", "LAG"].into_iter().chain(links.iter().map(String::as_str)).collect();
    let verdict = if serves { "serves" } else { "doesn't serve" };
    let leader = status.leader.map_or_else(|| "no leader".to_owned(), |id| format!("leader {id}"));
    let problems: Vec<_> = problems.iter().map(|problem| escape(problem.as_bytes())).collect();
    let table = aligned(&header, status.members.iter().map(row));
    let margin = match spare_voters {
        None => "too few voters work".to_owned(),
        Some(0) => "no voter may fail: one failure stops all writes".to_owned(),
        Some(1) => "1 voter may fail".to_owned(),
        Some(spare) => format!("{spare} voters may fail"),
    };
    format!("the cluster {verdict}: {leader}\n{table}{margin}\n{}", problems.join("\n")).trim_end().to_owned()
}
