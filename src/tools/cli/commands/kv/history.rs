//! `ringfence kv history`: the versions of one key, and their authors.

use ringfence_client::{Author, KeyVersion};

use super::common::{bytes_of, no_key};
use crate::args::kv::HistoryArgs;
use crate::context::{Context, Done};
use crate::output::{Object, Table, escape, exit, shapes, wall_time};

/// Runs the command.
pub async fn run(context: &Context, args: HistoryArgs) -> Done {
    let key = bytes_of(&args.key, args.base64)?;
    let history = context.reading(args.read).kv().history(&key, args.limit).await?;
    if history.versions.is_empty() {
        let step = format!(
            "if it was deleted up to revision {}, compaction has removed its history; a backup may have it",
            history.compacted
        );
        return Err(if history.compacted > 0 { no_key(&key).next(step) } else { no_key(&key) });
    }
    let table = Table { header: &["REVISION", "VERSION", "WHEN", "BY", "VALUE"], row };
    context.output.rows(&history.versions, object, &table, "")?;
    if history.more {
        context.output.progress("there are older versions; ask for more with --limit");
    }
    Ok(exit::DONE)
}

fn object(version: &KeyVersion) -> Object {
    let author = version.author.as_ref().map(|author| {
        Object::new()
            .field("cause", author.cause.as_str())
            .field("user", author.user.as_deref())
            .field("address", author.address.map(|address| address.to_string()))
            .field("machine_token", author.machine_token)
    });
    shapes::key(&version.kv).field("deleted", version.deleted).field("author", author)
}

fn row(KeyVersion { kv, deleted, author, .. }: &KeyVersion) -> Vec<String> {
    let number = if *deleted { "-".to_owned() } else { kv.version.to_string() };
    let value = if *deleted { "(deleted)".to_owned() } else { escape(&kv.value) };
    let author = author.as_ref().map_or_else(|| "(unknown)".to_owned(), in_words);
    vec![kv.mod_revision.to_string(), number, wall_time(kv.modified_wall_ms), escape(author.as_bytes()), value]
}

fn in_words(author: &Author) -> String {
    let who = match (author.cause.as_str(), &author.user) {
        ("client", Some(user)) => user,
        ("client", None) if author.machine_token => "(machine token)",
        ("client", None) => "(anonymous)",
        ("session_expiry", _) => "(its session expired)",
        ("key_expiry", _) => "(the key expired)",
        (other, _) => return format!("({other})"),
    };
    author.address.map_or_else(|| who.to_owned(), |address| format!("{who} from {address}"))
}
