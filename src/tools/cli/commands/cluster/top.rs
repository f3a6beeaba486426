//! `ringfence cluster top`: the busiest callers of the last minute.

use std::io::IsTerminal as _;
use std::time::Duration;

use ringfence_proto::v1::{CallCount, CallerLoad, CallerOrder, ClusterTopResponse, PrefixCount};

use crate::args::cluster::{TopArgs, TopSort};
use crate::context::{Context, Done};
use crate::output::{Object, aligned, escape, failure::Failure, size};

const REFRESH: Duration = Duration::from_secs(2);
/// The table shows at most this many of a caller's calls, and as many prefixes.
const DETAILS_MAX: usize = 2;
/// After the busiest call or prefix, the table shows only those with at least this share.
const PERCENT_MIN: u64 = 10;
const HEADER: [&str; 10] =
    ["USER", "ADDRESS", "REQUESTS", "REFUSED", "IN", "OUT", "WATCHES", "SESSIONS", "CALLS", "PREFIXES"];

pub async fn run(context: &Context, args: &TopArgs) -> Done {
    let order = match args.sort {
        TopSort::Requests => CallerOrder::Requests,
        TopSort::Refusals => CallerOrder::Refusals,
        TopSort::Bytes => CallerOrder::Bytes,
        TopSort::Watches => CallerOrder::Watches,
        TopSort::Sessions => CallerOrder::Sessions,
    };
    let cluster = context.client.cluster();
    let top = cluster.top(order, args.limit).await?;
    if args.once || context.output.is_json() || !std::io::stdout().is_terminal() {
        return context.finish(|| object(&top), || text(&top));
    }
    let mut screen = text(&top);
    loop {
        context.output.screen(&screen)?;
        tokio::time::sleep(REFRESH).await;
        screen = match cluster.top(order, args.limit).await {
            Ok(top) => text(&top),
            Err(error @ ringfence_client::Error::Unavailable { .. }) => {
                format!("{}\nTrying again.", Failure::from(error).message)
            }
            Err(error) => return Err(error.into()),
        };
    }
}

fn object(top: &ClusterTopResponse) -> Object {
    Object::new()
        .list("callers", top.callers.iter().map(caller_object))
        .field("more", top.more)
        .field("window_ms", top.window_ms)
        .field("requests", top.requests)
        .field("missed_requests_max", top.missed_requests_max)
        .field("silent_members", &top.silent_members[..])
        .field("older_members", &top.older_members[..])
}

fn caller_object(load: &CallerLoad) -> Object {
    let call = |CallCount { protocol, method, requests }: &CallCount| {
        Object::new().field("protocol", protocol.as_str()).field("method", method.as_str()).field("requests", *requests)
    };
    let prefix = |count: &PrefixCount| Object::new().bytes("prefix", &count.prefix).field("requests", count.requests);
    Object::new()
        .field("identity", load.identity.as_str())
        .field("user", Some(load.user.as_str()).filter(|user| !user.is_empty()))
        .field("address", load.address.as_str())
        .field("requests", load.requests)
        .field("refusals", load.refusals)
        .field("bytes_in", load.bytes_in)
        .field("bytes_out", load.bytes_out)
        .field("watches", load.watches)
        .field("sessions", load.sessions)
        .field("members", &load.members[..])
        .list("calls", load.calls.iter().map(call))
        .list("prefixes", load.prefixes.iter().map(prefix))
}

fn text(top: &ClusterTopResponse) -> String {
    let mut lines = vec![format!("Requests in the last {} s: {}", top.window_ms.div_ceil(1000), top.requests)];
    for id in &top.silent_members {
        lines.push(format!("Node {id} didn't answer, so its callers are missing."));
    }
    for id in &top.older_members {
        lines.push(format!("Node {id} runs an older version, so its callers are missing."));
    }
    if top.missed_requests_max > 0 {
        let missed = top.missed_requests_max;
        lines.push(format!("There are too many callers to count exactly. Each may have sent up to {missed} more."));
    }
    if !top.callers.is_empty() {
        lines.push(format!("\n{}", aligned(&HEADER, top.callers.iter().map(row)).trim_end()));
    }
    if top.more {
        lines.push("Quieter callers aren't shown.".to_owned());
    }
    lines.join("\n")
}

fn row(load: &CallerLoad) -> Vec<String> {
    let user = match load.identity.as_str() {
        "user" => load.user.clone(),
        "machine" => "(machine token)".to_owned(),
        "rejected" => "(bad credentials)".to_owned(),
        other => format!("({other})"),
    };
    let calls = load.calls.iter().map(|call| (format!("{} {}", call.protocol, call.method), call.requests));
    let prefixes = load.prefixes.iter().map(|count| (format!("{}*", escape(&count.prefix)), count.requests));
    vec![
        escape(user.as_bytes()),
        load.address.clone(),
        load.requests.to_string(),
        load.refusals.to_string(),
        size(load.bytes_in),
        size(load.bytes_out),
        load.watches.to_string(),
        load.sessions.to_string(),
        shares(&calls.collect::<Vec<_>>()),
        shares(&prefixes.collect::<Vec<_>>()),
    ]
}

/// Names the first of these counts, with their shares of all unless there is only one.
fn shares(counts: &[(String, u64)]) -> String {
    let total = counts.iter().map(|(_, count)| count).sum::<u64>().max(1);
    let percent = |count: u64| (100 * count + total / 2) / total;
    match counts {
        [] => "-".to_owned(),
        [(name, _)] => name.clone(),
        [first, rest @ ..] => {
            let shown = [first].into_iter().chain(rest.iter().filter(|(_, count)| percent(*count) >= PERCENT_MIN));
            let words: Vec<_> =
                shown.take(DETAILS_MAX).map(|(name, count)| format!("{name} {}%", percent(*count))).collect();
            words.join(", ")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_names_what_is_missing_and_escapes_callers_words() {
        let prefix = |prefix: &'static str, requests| PrefixCount { prefix: prefix.into(), requests };
        let caller = CallerLoad {
            identity: "user".to_owned(),
            user: "eve\x1b[2J".to_owned(),
            address: "10.0.0.7".to_owned(),
            requests: 100,
            bytes_out: 2048,
            prefixes: vec![prefix("a\n/", 95), prefix("", 5)],
            ..CallerLoad::default()
        };
        let top = ClusterTopResponse {
            callers: vec![caller],
            more: true,
            window_ms: 57_200,
            requests: 900,
            missed_requests_max: 4,
            silent_members: vec![2],
            older_members: vec![3],
            header: None,
        };
        let expected = r"Requests in the last 58 s: 900
Node 2 didn't answer, so its callers are missing.
Node 3 runs an older version, so its callers are missing.
There are too many callers to count exactly. Each may have sent up to 4 more.

USER          ADDRESS   REQUESTS  REFUSED  IN  OUT     WATCHES  SESSIONS  CALLS  PREFIXES
eve\u{1b}[2J  10.0.0.7  100       0        0B  2.0KiB  0        0         -      a\n/* 95%
Quieter callers aren't shown.";
        assert_eq!(text(&top), expected);
    }
}
