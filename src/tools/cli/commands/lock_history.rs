//! `ringfence lock history`.

use ringfence_client::{Client, Error};
use ringfence_proto::v1::{LockHistoryRequest, LockHistoryResponse, Period, RecordedHold};
use serde_json::Value;

use super::lock_keys::{is_redis, is_zookeeper, suggest_spelling};
use crate::args::lock::HistoryArgs;
use crate::context::{Context, Done};
use crate::output::failure::Failure;
use crate::output::{Object, escape, exit, session_hex, wall_time};

/// A member never returns more holds in one response.
const PAGE: u32 = 1000;

/// A wider cell, such as a ZooKeeper node's path, pushes only its own line to the right.
const COLUMN_CHARS_MAX: usize = 40;

const REDIS: &str = "Redis' locks aren't recorded, nor are their expiries. `ringfence lock show` shows the key and its \
                     remaining time, and `ringfence kv history` its versions.";

/// Runs the command.
pub async fn run(context: &Context, args: HistoryArgs) -> Done {
    if args.name.as_deref() == Some("") && !args.prefix {
        return Err(Failure::usage("the name is empty").next("leave it out to list the lost holds of all locks"));
    }
    let mut history = fetch(&context.client, &args).await;
    // During an upgrade, only some members have the call.
    if matches!(history, Err(Error::Protocol { .. })) {
        for client in context.endpoints.0.iter().filter_map(|endpoint| context.impatient_at(endpoint.clone())) {
            if let Ok(found) = fetch(&client, &args).await {
                history = Ok(found);
                break;
            }
        }
    }
    let history = history?;
    if (args.prefix || args.failed) && history.outcomes_since_wall_ms == 0 {
        let message = "--prefix and --failed need feature level 6";
        return Err(Failure::new(exit::REFUSED, "LEVEL_TOO_LOW", message).next("upgrade all members"));
    }
    let name = args.name.as_deref().unwrap_or_default();
    if history.holds.is_empty() && !args.prefix {
        suggest_spelling(context, name);
    }
    context.finish(|| object(&history), || table(&history, name) + &notes(&history, &args).join("\n"))
}

/// Returns the newest holds, oldest first.
async fn fetch(client: &Client, args: &HistoryArgs) -> Result<LockHistoryResponse, Error> {
    let locks = client.locks();
    let after = |holds: &[RecordedHold]| LockHistoryRequest {
        name: args.name.clone().unwrap_or_default().into(),
        prefix: args.prefix,
        lost: args.lost,
        failed: args.failed,
        since_wall_ms: args.since.unwrap_or(0),
        limit: PAGE.min(args.limit - holds.len() as u32),
        before: holds.last().cloned(),
    };
    let mut history = locks.history_as_sent(after(&[])).await?;
    while history.more && history.holds.len() < args.limit as usize {
        let page = locks.history_as_sent(after(&history.holds)).await?;
        history.more = page.more;
        history.holds.extend(page.holds);
    }
    history.holds.reverse();
    Ok(history)
}

fn object(history: &LockHistoryResponse) -> Object {
    let period = |it: &Period| Object::new().field("from_wall_ms", it.from_wall_ms).field("to_wall_ms", it.to_wall_ms);
    let text = |text: &str| if text.is_empty() { Value::Null } else { text.into() };
    let time = |wall_ms: u64| (wall_ms > 0).then_some(wall_ms);
    let hold = |hold: &RecordedHold| {
        Object::new()
            .bytes("name", &hold.name)
            .field("token", hold.token)
            .field("holder", hold.holder.as_str())
            .field("user", text(&hold.user))
            .field("session", session_hex(hold.session_id))
            .field("session_owner", hold.session_owner.as_str())
            .field("ttl_ms", hold.ttl_ms)
            .field("from_wall_ms", hold.granted_wall_ms)
            .field("to_wall_ms", time(hold.ended_wall_ms))
            .field("duration_ms", time(hold.ended_wall_ms).map(|end| end.saturating_sub(hold.granted_wall_ms)))
            .field("ended", text(&hold.ended))
            .field("lost", hold.lost)
            .field("outcome", hold.verdict())
            .field("exit_code", hold.outcome.and_then(|outcome| outcome.exit_code()))
            .field("signal", hold.outcome.and_then(|outcome| outcome.signal()))
            .field("by", text(&hold.by))
            .field("reason", text(&hold.reason))
            .field("outage", hold.outage.as_ref().map(period))
            .field("explanation", hold.explanation.as_str())
    };
    Object::new()
        .list("holds", history.holds.iter().map(hold))
        .field("more", history.more)
        .list("outages", history.outages.iter().map(period))
        .field("lost_since_wall_ms", history.lost_since_wall_ms)
        .field("outcomes_since_wall_ms", time(history.outcomes_since_wall_ms))
        .field("all_since_wall_ms", time(history.all_since_wall_ms))
        .list("gaps", history.gaps.iter().map(period))
        .list("overflows", history.overflows.iter().map(period))
        .field("silent_members", history.silent_members.clone())
        .field("stale", history.stale)
}

/// Lists the holds by their ends. An outage stands before the holds that it may have ended.
fn table(history: &LockHistoryResponse, name: &str) -> String {
    let with_names = history.holds.iter().any(|hold| hold.name != name);
    let row = |hold: &RecordedHold| {
        let user = if hold.user.is_empty() { String::new() } else { format!(", as {}", hold.user) };
        let mut cells = vec![span(hold.granted_wall_ms, hold.ended_wall_ms)];
        cells.extend(with_names.then(|| escape(&hold.name)));
        cells.push(format!("token {}", hold.token));
        cells.extend([hold.holder.clone() + &user, hold.explanation.clone()].map(|text| escape(text.as_bytes())));
        cells
    };
    let outage_line = |outage: &Period| {
        let seconds = (outage.to_wall_ms / 1000).saturating_sub(outage.from_wall_ms / 1000);
        format!(
            "{}  outage: the cluster committed nothing for {seconds} s\n",
            span(outage.from_wall_ms, outage.to_wall_ms)
        )
    };
    let is_shown = |outage: &&Period| {
        (name.is_empty() && !history.more)
            || history.holds.iter().any(|hold| hold.outage == Some(**outage) || lasts_into(hold, outage))
    };
    let mut outages = history.outages.iter().filter(is_shown).peekable();
    let mut lines = String::new();
    for (hold, line) in history.holds.iter().zip(padded(history.holds.iter().map(row).collect())) {
        let wall_ms = hold.ended_wall_ms.max(hold.granted_wall_ms);
        while let Some(outage) = outages.next_if(|it| it.from_wall_ms <= wall_ms || hold.outage.as_ref() == Some(it)) {
            lines += &outage_line(outage);
        }
        lines += &format!("{line}\n");
    }
    lines.extend(outages.map(outage_line));
    lines
}

/// Joins each row's cells, and aligns the narrow ones.
fn padded(rows: Vec<Vec<String>>) -> Vec<String> {
    let width = |column: usize| {
        let widths = rows.iter().map(|row| row[column].chars().count());
        widths.filter(|width| *width <= COLUMN_CHARS_MAX).max().unwrap_or(0)
    };
    let widths = Vec::from_iter((0..rows.first().map_or(0, Vec::len)).map(width));
    let line = |row: &Vec<String>| {
        let cells = Vec::from_iter(row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}")));
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

fn lasts_into(hold: &RecordedHold, outage: &Period) -> bool {
    hold.granted_wall_ms <= outage.to_wall_ms && (hold.ended.is_empty() || hold.ended_wall_ms >= outage.from_wall_ms)
}

/// Says what the list may lack.
fn notes(history: &LockHistoryResponse, args: &HistoryArgs) -> Vec<String> {
    let name = args.name.as_deref().unwrap_or_default();
    let mut notes = Vec::new();
    if is_redis(name) {
        notes.push(REDIS.to_owned());
        if history.holds.is_empty() {
            return notes;
        }
    }
    if history.holds.is_empty() {
        let hint = if args.prefix || name.is_empty() { "" } else { " --prefix includes the names that begin so." };
        notes.push(format!("No such hold is on record.{hint}"));
    }
    if history.more {
        notes.push(format!("These are the newest {} holds; --limit shows more.", history.holds.len()));
    }
    let since = moment(history.lost_since_wall_ms);
    let has_other_names = !args.prefix && history.holds.iter().any(|hold| hold.name != name);
    let is_of_nodes = !name.is_empty() && (is_zookeeper(name) || has_other_names);
    let wants_outcomes = !is_of_nodes && (args.failed || history.all_since_wall_ms > 0);
    let lacks_outcomes =
        wants_outcomes && history.outcomes_since_wall_ms > history.lost_since_wall_ms.max(args.since.unwrap_or(0));
    notes.push(match history.all_since_wall_ms {
        _ if is_of_nodes => format!(
            "The record begins at {since}. It has the lost nodes that you may read, recent \
             nodes of closed sessions, and none that a client deleted. Times are in UTC."
        ),
        all if args.prefix && all > 0 => format!(
            "Lost holds and outcomes are on record since {since}. Of the other holds, each lock's last 100 are, since \
             {}. Times are in UTC.",
            moment(all)
        ),
        all if all <= history.lost_since_wall_ms => {
            let verb = if lacks_outcomes { "has all lost holds" } else { "is complete" };
            format!("The record {verb} since {since}. Times are in UTC.")
        }
        all => format!(
            "Lost holds and outcomes are on record since {since}, and the other holds since {}. Times are in UTC.",
            moment(all)
        ),
    });
    if lacks_outcomes {
        let since = moment(history.outcomes_since_wall_ms);
        notes.push(format!(
            "Before {since}, outcomes may be missing: the cluster was older, or has dropped those of its busiest jobs."
        ));
    }
    for (periods, why) in [
        (&history.gaps, "no member that answered has a record of that time"),
        (&history.overflows, "more holds were lost than a member keeps"),
    ] {
        notes.extend(periods.iter().map(|it| format!("Gap from {}: {why}.", span(it.from_wall_ms, it.to_wall_ms))));
    }
    notes.extend(history.silent_members.iter().map(|id| format!("Node {id} didn't add its record.")));
    if name.is_empty() && history.holds.is_empty() {
        notes.push("Redis' locks aren't recorded.".to_owned());
    }
    if history.stale {
        notes.push("The member that answered has no leader now, so the newest holds may be missing.".to_owned());
    }
    notes
}

fn moment(wall_ms: u64) -> String {
    wall_time(wall_ms).replace('T', " ").replace('Z', "")
}

/// Formats two times, and leaves out the second date if it is the same. An end of 0 is "now".
fn span(from_wall_ms: u64, to_wall_ms: u64) -> String {
    let from = moment(from_wall_ms);
    let to = if to_wall_ms == 0 { "now".to_owned() } else { moment(to_wall_ms) };
    let time = to.split_once(' ').filter(|(date, _)| from.starts_with(date)).map_or(&*to, |(_, time)| time);
    format!("{from} to {time}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_widens_no_other_line() {
        let long = "n".repeat(200);
        let rows = ["a", "abc", &long].map(|name| vec![name.to_owned(), "end".to_owned()]);
        assert_eq!(padded(rows.into()), ["a    end", "abc  end", &format!("{long}  end")]);
    }
}
