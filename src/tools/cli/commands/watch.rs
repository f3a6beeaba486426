//! `ringfence watch`: prints changes as they happen.

use std::time::Duration;

use ringfence_client::{Event, EventKind, KeyValue, WatchItem, WatchOptions, Watcher};

use super::kv::bytes_of;
use crate::args::watch::WatchArgs;
use crate::context::{Context, Done};
use crate::options::Optional;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::shapes;
use crate::output::{Object, Output, escape, while_read};

/// Interval between progress lines while no key changes.
const PROGRESS: Duration = Duration::from_secs(10);

/// Prints events until `--count` is reached or standard output is closed.
pub async fn run(context: &Context, args: WatchArgs) -> Done {
    while_read(print(context, args)).await.map(|()| exit::DONE)
}

async fn print(context: &Context, args: WatchArgs) -> Result<(), Failure> {
    let watcher = context.client.watch(options(&args)?).await?;
    context.reporting_outages(follow(context, args, watcher)).await
}

async fn follow(context: &Context, args: WatchArgs, mut watcher: Watcher) -> Result<(), Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0
        && let Some(item) = watcher.next().await
    {
        match item? {
            WatchItem::Events(events) => {
                for event in &events {
                    if left == 0 {
                        break;
                    }
                    event_line(context.output, event, args.prev)?;
                    left -= 1;
                }
            }
            WatchItem::Snapshot { first, complete, revision, kvs } => {
                snapshot_lines(context.output, first, complete, revision, &kvs)?;
            }
            WatchItem::Progress(revision) if args.progress => marker(context.output, "progress", revision)?,
            _ => {}
        }
    }
    Ok(())
}

fn options(args: &WatchArgs) -> Result<WatchOptions, Failure> {
    let key = bytes_of(&args.prefix, args.base64)?;
    let options = if args.key { WatchOptions::key(key) } else { WatchOptions::prefix(key) };
    Ok(options
        .with_option(args.from, WatchOptions::from_revision)
        .with_flag(args.snapshot, WatchOptions::snapshot)
        .with_flag(args.no_put, WatchOptions::no_put)
        .with_flag(args.no_delete, WatchOptions::no_delete)
        .with_flag(args.prev, WatchOptions::prev)
        .with_option(args.progress.then_some(PROGRESS), WatchOptions::progress))
}

fn event_line(output: Output, event: &Event, with_prev: bool) -> Result<(), Failure> {
    let kv = &event.kv;
    let deleted = event.kind == EventKind::Delete;
    if output.is_json() {
        let object =
            Object::new().field("event", if deleted { "delete" } else { "put" }).field("revision", kv.mod_revision);
        let object = if deleted { object.bytes("key", &kv.key) } else { shapes::key_fields(object, kv) };
        let object = if with_prev { object.field("prev", shapes::prev(event.prev.as_ref())) } else { object };
        return output.object(object);
    }
    let was = event.prev.as_ref().map(|prev| format!("  (was {})", escape(&prev.value))).unwrap_or_default();
    if deleted {
        return output.line(&format!("{} delete    {}{was}", kv.mod_revision, escape(&kv.key)));
    }
    output.line(&format!("{} put       {}  {}{was}", kv.mod_revision, escape(&kv.key), escape(&kv.value)))
}

fn snapshot_lines(output: Output, first: bool, complete: bool, revision: u64, kvs: &[KeyValue]) -> Result<(), Failure> {
    if first {
        marker(output, "snapshot_start", revision)?;
    }
    for kv in kvs {
        let object = || shapes::key_fields(Object::new().field("event", "snapshot").field("revision", revision), kv);
        output.either(object, || format!("{revision} has       {}  {}", escape(&kv.key), escape(&kv.value)))?;
    }
    if complete {
        marker(output, "snapshot_end", revision)?;
    }
    Ok(())
}

/// Prints a snapshot boundary or a progress line. Text output omits the start of a snapshot.
fn marker(output: Output, event: &str, revision: u64) -> Result<(), Failure> {
    if output.is_json() {
        return output.object(Object::new().field("event", event).field("revision", revision));
    }
    match event {
        "snapshot_start" => Ok(()),
        "snapshot_end" => output.line(&format!("{revision} follows")),
        other => output.line(&format!("{revision} {other}")),
    }
}
