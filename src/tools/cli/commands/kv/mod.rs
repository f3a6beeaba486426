//! `ringfence kv` and its subcommands `put`, `get`, `delete`, `txn`, `compact` and `advance`.
//! `kv list`, `kv history` and `kv restore` have files of their own.

mod common;
mod history;
mod holds;
pub mod list;
mod restore;
mod sweep;
pub mod txn_json;
pub mod txn_syntax;

use std::io::IsTerminal;
use std::path::Path;

use ringfence_client::{DeleteOptions, DeleteResult, GetOptions, Op, OpResult, PutOptions, PutResult, Txn, TxnResult};

pub use self::common::bytes_of;
use self::common::{no_key, odd_answer};
use crate::args::kv::{DeleteArgs, GetArgs, KvCommand, PutArgs, TxnArgs};
use crate::context::{Context, Done, freshness};
use crate::options::Optional;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::shapes;
use crate::output::{Object, Output, escape};

/// Maximum bytes to read for a value or a transaction. The cluster's own limit is far lower, so
/// oversized input normally gets the cluster's error, which names that limit.
const INPUT_BYTES_MAX: u64 = 64 << 20;

/// Runs a `kv` subcommand.
pub async fn run(context: &Context, command: KvCommand) -> Done {
    match command {
        KvCommand::Put(args) => put(context, args).await,
        KvCommand::Get(args) => get(context, args).await,
        KvCommand::List(args) => list::run(context, args).await,
        KvCommand::Delete(args) => delete(context, args).await,
        KvCommand::History(args) => history::run(context, args).await,
        KvCommand::Restore(args) => restore::run(context, args).await,
        KvCommand::Purge(args) => history::purge(context, args).await,
        KvCommand::Txn(args) => txn(context, args).await,
        KvCommand::Compact { revision } => {
            let newest = context.client.kv().compact(revision).await?;
            let object = || Object::new().field("compacted", revision).field("revision", newest);
            context.finish(object, || format!("compacted up to revision {revision}"))
        }
        KvCommand::Advance { revision } => {
            let newest = context.client.kv().advance(revision).await?;
            context.finish(|| Object::new().field("revision", newest), || format!("the revision is {newest}"))
        }
    }
}

async fn put(context: &Context, args: PutArgs) -> Done {
    let key = bytes_of(&args.key, args.base64)?;
    let value = match (&args.value, &args.file) {
        _ if args.keep_value => Vec::new(),
        (Some(value), _) => bytes_of(value, args.base64)?,
        (None, Some(path)) => read(context.output, path)?,
        (None, None) => read(context.output, Path::new("-"))?,
    };
    let options = PutOptions::new()
        .with_option(args.session, PutOptions::bind_id)
        .with_flag(args.sequential, PutOptions::sequential)
        .with_flag(args.prev, PutOptions::prev)
        .with_flag(args.keep_value, PutOptions::keep_value)
        .with_flag(args.keep_session, PutOptions::keep_session);
    let result = match &args.holds {
        None => context.client.kv_for_single_write().put_with(key, value, options).await?,
        Some(lock) => match holds::apply(context, lock, Op::put_with(key, value, options)).await? {
            OpResult::Put(result) => result,
            _ => return Err(odd_answer()),
        },
    };
    let prev = args.prev;
    context.finish(|| shapes::put(&result, prev), || put_line(&result, args.sequential))
}

/// Formats a put's result. Normally prints the revision. For a sequential put, prints only the
/// resulting key on the first line, so that shell scripts can use it.
fn put_line(result: &PutResult, sequential: bool) -> String {
    let mut line = if sequential { escape(&result.key) } else { format!("revision {}", result.revision) };
    if let Some(prev) = &result.prev {
        line.push_str(&format!("\nreplaced revision {}: {}", prev.mod_revision, escape(&prev.value)));
    }
    line
}

async fn get(context: &Context, args: GetArgs) -> Done {
    let key = bytes_of(&args.key, args.base64)?;
    let options = GetOptions::key(&key).at_revision(args.revision.unwrap_or(0)).freshness(freshness(args.read));
    let range = context.client.kv().get_with(options).await?;
    let Some(kv) = range.kvs.first() else {
        return Err(no_key(&key));
    };
    if context.output.is_json() {
        context.output.object(shapes::key(kv).field("revision", range.revision))?;
    } else {
        context.output.bytes(&kv.value)?;
        if !args.raw {
            context.output.line("")?;
        }
    }
    Ok(exit::DONE)
}

async fn delete(context: &Context, args: DeleteArgs) -> Done {
    let key = bytes_of(&args.key, args.base64)?;
    let (options, span) = match &args.to {
        Some(end) => {
            let end = bytes_of(end, args.base64)?;
            (DeleteOptions::range(&key, &end), Some((key, end)))
        }
        None if args.prefix => (DeleteOptions::prefix(&key), Some((key.clone(), list::prefix_end(&key)))),
        None => (DeleteOptions::key(&key), None),
    };
    let options = if args.prev { options.prev() } else { options };
    let deleted = match &args.holds {
        None => context.client.kv_for_single_write().delete_with(options).await.map_err(Failure::from),
        Some(lock) => match holds::apply(context, lock, Op::delete_with(options)).await {
            Ok(OpResult::Delete(result)) => Ok(result),
            Ok(_) => Err(odd_answer()),
            Err(failure) => Err(failure),
        },
    };
    let (result, claims_left) = match (deleted, span) {
        (Err(failure), Some(span)) if sweep::overcomes(&failure, &span, args.in_parts) => {
            sweep::sweep(context, span, &args).await.map_err(sweep::suggest_parts)?
        }
        (Err(failure), Some(_)) => return Err(sweep::suggest_parts(failure)),
        (deleted, _) => (deleted?, 0),
    };
    let object = || shapes::delete(&result, args.prev).field("claims_left", claims_left);
    context.finish(object, || match claims_left {
        0 => delete_line(&result),
        1 => format!("{}\nleft a claim of a lock or an election", delete_line(&result)),
        left => format!("{}\nleft {left} claims of locks or elections", delete_line(&result)),
    })
}

fn delete_line(result: &DeleteResult) -> String {
    let mut line = format!("deleted {}", result.deleted);
    for kv in &result.prev {
        line.push_str(&format!("\n{}  {}", escape(&kv.key), escape(&kv.value)));
    }
    line
}

async fn txn(context: &Context, args: TxnArgs) -> Done {
    let given = !(args.compare.is_empty() && args.then.is_empty() && args.otherwise.is_empty());
    let txn = if given {
        txn_syntax::txn(&args.compare, &args.then, &args.otherwise)
            .map_err(|error| Failure::usage(error.to_string()).next("`ringfence help kv txn` shows the syntax"))?
    } else {
        let bytes = read(context.output, args.file.as_deref().unwrap_or(Path::new("-")))?;
        let text = ringfence_input::text(&bytes).map_err(|why| {
            Failure::usage(format!("the transaction {why}")).next("write binary data as `key_base64`, `value_base64`")
        })?;
        txn_json::txn(&text).map_err(|error| Failure::usage(error.to_string()).next("docs/cli.md shows the format"))?
    };
    let result = context.client.kv_for_single_write().txn(txn.clone()).await?;
    context.output.either(|| shapes::txn(&result), || txn_lines(&result))?;
    let cut = cut_results(&txn, &result, "");
    if !cut.is_empty() {
        let message = format!("the transaction has run, but its answer has no room for {}", cut.join(", "));
        let step = format!(
            "`ringfence kv list PREFIX --revision {}` lists the keys after it, and one revision less those before its \
             writes",
            result.revision
        );
        return Err(Failure::new(exit::REFUSED, "INCOMPLETE", message).next(step));
    }
    Ok(if result.succeeded { exit::DONE } else { exit::NO })
}

/// Describes each result that lacks keys which its operation has asked for. `outer` numbers the
/// enclosing transactions.
fn cut_results(txn: &Txn, result: &TxnResult, outer: &str) -> Vec<String> {
    let mut cut = Vec::new();
    for (number, pair) in (1..).zip(txn.branch(result.succeeded).iter().zip(&result.results)) {
        let (shown, all) = match pair {
            (Op::Range(asked), OpResult::Range(range)) if range.more => {
                let shown = u32::try_from(range.kvs.len()).unwrap_or(u32::MAX);
                if shown > 0 && *asked == asked.clone().limit(shown) {
                    continue;
                }
                (range.kvs.len(), range.count)
            }
            (Op::Delete(asked), OpResult::Delete(delete)) if *asked == asked.clone().prev() => {
                (delete.prev.len(), delete.deleted)
            }
            (Op::Txn(inner), OpResult::Txn(result)) => {
                cut.extend(cut_results(inner, result, &format!("{outer}{number}.")));
                continue;
            }
            _ => continue,
        };
        if let missing @ 1.. = all.saturating_sub(shown as u64) {
            cut.push(format!("{missing} of the {all} keys of operation {outer}{number}"));
        }
    }
    cut
}

fn txn_lines(result: &TxnResult) -> String {
    let held = if result.succeeded { "all comparisons hold" } else { "a comparison doesn't hold" };
    let mut lines = vec![format!("{held}; revision {}", result.revision)];
    result_lines(result, &mut lines);
    lines.join("\n")
}

fn result_lines(result: &TxnResult, lines: &mut Vec<String>) {
    for result in &result.results {
        match result {
            OpResult::Put(put) => lines.push(format!("put {}", escape(&put.key))),
            OpResult::Delete(delete) => lines.push(delete_line(delete)),
            OpResult::Range(range) if range.kvs.is_empty() => lines.push(format!("found {}", range.count)),
            OpResult::Range(range) => {
                lines.extend(range.kvs.iter().map(|kv| format!("{}  {}", escape(&kv.key), escape(&kv.value))));
            }
            OpResult::Txn(inner) => result_lines(inner, lines),
            _ => {}
        }
    }
}

/// Reads a whole file; `-` is standard input.
fn read(output: Output, path: &Path) -> Result<Vec<u8>, Failure> {
    if path == Path::new("-") && std::io::stdin().is_terminal() {
        output.progress("reading standard input, to its end (Ctrl-D)");
    }
    ringfence_input::read(path, INPUT_BYTES_MAX).map_err(|error| Failure::io(&path.display().to_string(), &error))
}
