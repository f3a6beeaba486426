//! `ringfence kv history` and `kv purge`: the past versions of keys, and their authors.

use ringfence_client::{Client, Error};
use ringfence_proto::v1::{
    Author, KeyChange, KeyChangesRequest, KeyChangesResponse, KeyPurgeRequest, KeyValue, KeyVersion, Period,
};
use serde_json::Value;

use super::common::{bytes_of, no_key, on_any_member};
use crate::args::kv::{HistoryArgs, PurgeArgs};
use crate::context::{Context, Done, freshness};
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, exit, session_or_null, wall_time};

/// A member never returns more changes in one response. It is also the default limit for one key.
const PAGE: u32 = 1000;

/// Runs `kv history`.
pub async fn run(context: &Context, args: HistoryArgs) -> Done {
    let mut left = args.limit.unwrap_or(if args.prefix { u32::MAX } else { PAGE });
    let mut request = KeyChangesRequest {
        key: bytes_of(&args.key, args.base64)?.into(),
        prefix: args.prefix,
        since_wall_ms: args.since.unwrap_or(0),
        until_wall_ms: args.until.map_or(0, |until| until.max(1)),
        limit: left.min(PAGE),
        ..KeyChangesRequest::default()
    };
    if args.since.zip(args.until).is_some_and(|(since, until)| since > until) {
        return Err(Failure::usage("--since is later than --until"));
    }
    let is_plain = !args.prefix && args.since.is_none() && args.until.is_none();
    let (client, mut page) = first_page(context, &args, &request, is_plain).await?;
    warn_of_gaps(context, &page);
    if page.changes.is_empty() && is_plain {
        let step = "it may have had a session or an expiry, or the record may have dropped it; a backup may have it";
        return Err(if page.gaps.is_empty() { no_key(&request.key) } else { no_key(&request.key).next(step) });
    }
    let header: &[&str] = &["REVISION", "VERSION", "WHEN", "BY", "VALUE"];
    let header_with_keys: &[&str] = &["REVISION", "KEY", "VERSION", "WHEN", "BY", "VALUE"];
    let mut table =
        if args.prefix { Table { header: header_with_keys, row: row_with_key } } else { Table { header, row } };
    loop {
        context.output.rows(&page.changes, object, &table, "no changes")?;
        left = left.saturating_sub(page.changes.len() as u32);
        let Some(last) = page.changes.last().filter(|_| page.more) else { return Ok(exit::DONE) };
        if left == 0 {
            context.output.progress("there are older versions; ask for more with --limit");
            return Ok(exit::DONE);
        }
        let last = parts(last).0;
        request = KeyChangesRequest {
            limit: left.min(PAGE),
            after_revision: last.mod_revision,
            after_key: last.key,
            ..request
        };
        page = client.kv().changes_as_sent(request.clone()).await?;
        table.header = &[];
    }
}

/// Returns the first page, and the client that got it. If no member has the lasting record yet, a
/// key's history since the last compaction will do.
async fn first_page(
    context: &Context,
    args: &HistoryArgs,
    request: &KeyChangesRequest,
    is_plain: bool,
) -> Result<(Client, KeyChangesResponse), Failure> {
    let ask =
        async |client: &Client| client.with_freshness(freshness(args.read)).kv().changes_as_sent(request.clone()).await;
    match on_any_member(context, ask).await {
        Ok((client, page)) => Ok((client.with_freshness(freshness(args.read)), page)),
        Err(failure) if failure.reason == "LEVEL_TOO_LOW" && is_plain => {
            let client = context.reading(args.read);
            let history = client.kv().history_as_sent(&request.key, request.limit).await?;
            if history.more {
                context.output.progress("there are older versions");
            }
            let change = |version| KeyChange { version: Some(version), value_lost: false };
            let changes = history.versions.into_iter().map(change).collect();
            Ok((client, KeyChangesResponse { changes, ..KeyChangesResponse::default() }))
        }
        Err(failure) => Err(failure),
    }
}

fn warn_of_gaps(context: &Context, page: &KeyChangesResponse) {
    let in_words = |gap: &Period| match gap.from_wall_ms {
        0 => format!("up to {}", wall_time(gap.to_wall_ms)),
        from => format!("from {} to {}", wall_time(from), wall_time(gap.to_wall_ms)),
    };
    let mut notes = Vec::new();
    if !page.gaps.is_empty() {
        notes.push(format!("changes may be missing {}", page.gaps.iter().map(in_words).collect::<Vec<_>>().join(", ")));
        notes.extend(page.silent_members.iter().map(|id| format!("member {id} didn't add its record")));
    }
    notes.extend(page.partial.then(|| "this lists only the keys that you may read".to_owned()));
    if !notes.is_empty() {
        let gap =
            |gap: &Period| Object::new().field("from_wall_ms", gap.from_wall_ms).field("to_wall_ms", gap.to_wall_ms);
        let details = Object::new()
            .list("gaps", page.gaps.iter().map(gap))
            .field("partial", page.partial)
            .field("silent_members", page.silent_members.clone());
        context.output.warn_with(&notes.join("; "), details);
    }
}

fn parts(change: &KeyChange) -> (KeyValue, bool, Option<Author>) {
    let KeyVersion { kv, deleted, author } = change.version.clone().unwrap_or_default();
    (kv.unwrap_or_default(), deleted, author)
}

fn object(change: &KeyChange) -> Object {
    let (kv, deleted, author) = parts(change);
    let text = |text: String| Some(text).filter(|text| !text.is_empty());
    let author = author.map(|author| {
        Object::new()
            .field("cause", author.cause)
            .field("user", text(author.user))
            .field("address", text(author.address))
            .field("machine_token", author.machine_token)
    });
    let object = Object::new().bytes("key", &kv.key);
    let object = if change.value_lost { object.field("value", Value::Null) } else { object.bytes("value", &kv.value) };
    object
        .field("create_revision", kv.create_revision)
        .field("mod_revision", kv.mod_revision)
        .field("version", kv.version)
        .field("session", session_or_null(kv.session_id))
        .field("modified_wall_ms", kv.modified_wall_ms)
        .field("claim", kv.claim)
        .field("deleted", deleted)
        .field("author", author)
}

fn row(change: &KeyChange) -> Vec<String> {
    let (kv, deleted, author) = parts(change);
    let number = if deleted { "-".to_owned() } else { kv.version.to_string() };
    let value = match (deleted, change.value_lost) {
        (true, _) => "(deleted)".to_owned(),
        (false, true) => "(not kept)".to_owned(),
        (false, false) => escape(&kv.value),
    };
    let author = author.as_ref().map_or_else(|| "(unknown)".to_owned(), in_words);
    vec![kv.mod_revision.to_string(), number, wall_time(kv.modified_wall_ms), escape(author.as_bytes()), value]
}

fn row_with_key(change: &KeyChange) -> Vec<String> {
    let mut cells = row(change);
    cells.insert(1, escape(&parts(change).0.key));
    cells
}

fn in_words(author: &Author) -> String {
    let who = match author.cause.as_str() {
        "client" if !author.user.is_empty() => &author.user,
        "client" if author.machine_token => "(machine token)",
        "client" => "(anonymous)",
        "session_expiry" => "(its session expired)",
        "key_expiry" => "(the key expired)",
        other => return format!("({other})"),
    };
    if author.address.is_empty() { who.to_owned() } else { format!("{who} from {}", author.address) }
}

/// Runs `kv purge`.
pub async fn purge(context: &Context, args: PurgeArgs) -> Done {
    let request = KeyPurgeRequest { key: bytes_of(&args.key, args.base64)?.into(), prefix: args.prefix };
    let ask = async |client: &Client| -> Result<_, Error> { client.kv().purge_as_sent(request.clone()).await };
    let (_, done) = on_any_member(context, ask).await?;
    let object = || {
        Object::new()
            .field("compacted", (done.compacted_revision > 0).then_some(done.compacted_revision))
            .field("current_keys", done.current_keys)
            .field("pending_members", done.pending_members.clone())
    };
    context.finish(object, || {
        let mut lines = vec!["purged the earlier values".to_owned()];
        if done.compacted_revision > 0 {
            lines.push(format!("compacted the history up to revision {}", done.compacted_revision));
        }
        match done.current_keys {
            0 => {}
            1 => lines.push("1 key exists, and keeps its current value".to_owned()),
            keys => lines.push(format!("{keys} keys exist, and keep their current values")),
        }
        let pending = |id| format!("member {id} hasn't confirmed it, and purges when it next reaches another member");
        lines.extend(done.pending_members.iter().map(pending));
        lines.join("\n")
    })
}
