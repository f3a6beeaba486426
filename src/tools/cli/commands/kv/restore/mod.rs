//! `ringfence kv restore`: sets the keys of a prefix back to a time, a revision or a backup.
//!
//! `plan` works out what would change, from the cluster's answers and the keys that `backup` reads.
//! This file shows the plan and asks for consent. `write` then carries it out.

mod backup;
mod naming;
mod plan;
mod write;

use std::io::BufRead as _;

use bytes::Bytes;
use serde_json::Value;

use self::naming::{NAMED_MAX, listed, names};
use self::plan::{Action, Plan, Step};
use super::common::bytes_of;
use crate::args::kv::RestoreArgs;
use crate::context::{Context, Done};
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, exit, size, wall_time};

/// The bytes of a value that the plan shows. `--json` has the whole values.
const SHOWN_BYTES_MAX: usize = 40;

/// Runs the command.
pub async fn run(context: &Context, args: RestoreArgs) -> Done {
    let prefix = bytes_of(&args.prefix, args.base64)?;
    let plan = Plan::make(context, &prefix, &args).await?;
    if let Some(wall_ms) = args.time {
        context.output.warn(&format!("the plan goes back to {}", wall_time(wall_ms)));
    }
    if !plan.steps.is_empty() {
        let table = Table { header: &["ACTION", "KEY", "NOW", "RESTORED"], row };
        context.output.rows(&plan.steps, object, &table, "")?;
    }
    let lacks = lacks(&plan);
    if !lacks.is_empty() && !args.partial {
        let step = "choose another moment or a backup, or add --partial to restore the other keys";
        return Err(incomplete(&lacks, "nothing was written").next(step));
    }
    let writes: Vec<_> = plan.steps.iter().filter(|step| step.action.writes()).collect();
    let left = plan.steps.iter().filter(|step| matches!(step.action, Action::Leave(_))).count();
    let mut changed = Vec::new();
    if !args.dry_run && !writes.is_empty() {
        if !args.yes {
            confirm(context, &counts(&writes, left, "set back", "delete", "leave")).await?;
            expect_no_new_expiry(context, &prefix, &args, &writes).await?;
        }
        changed = write::apply(context, &writes, args.partial).await?;
    }
    let done: Vec<_> = writes.into_iter().filter(|step| changed.binary_search(&step.key).is_err()).collect();
    let deleted = done.iter().filter(|step| step.action == Action::Delete).count();
    let summary = || {
        Object::new()
            .field("restored", done.len() - deleted)
            .field("deleted", deleted)
            .field("left", left)
            .field("dry_run", args.dry_run)
    };
    context.output.either(summary, || match args.dry_run {
        true => format!("would {}", counts(&done, left, "set back", "delete", "leave")),
        false => counts(&done, left, "set back", "deleted", "left"),
    })?;
    let lacks: Vec<_> = lacks.into_iter().chain(write::changed_keys(&changed)).collect();
    if lacks.is_empty() {
        return Ok(exit::DONE);
    }
    let outcome = if args.dry_run { "nothing was written" } else { "the other keys were restored" };
    Err(incomplete(&lacks, outcome).next("`ringfence kv history PREFIX --prefix` shows what is known of these keys"))
}

fn counts(writes: &[&Step], left: usize, set: &str, delete: &str, leave: &str) -> String {
    let deleted = writes.iter().filter(|step| step.action == Action::Delete).count();
    let keys = if writes.len() - deleted == 1 { "key" } else { "keys" };
    format!("{set} {} {keys}, {delete} {deleted}, {leave} {left} alone", writes.len() - deleted)
}

/// Fails unless the next line of standard input says yes.
async fn confirm(context: &Context, question: &str) -> Result<(), Failure> {
    context.output.warn(&format!("{question}? Answer yes or no"));
    let answer = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        std::io::Read::take(std::io::stdin().lock(), 100).read_line(&mut line).map(|_| line)
    });
    match answer.await {
        Ok(Ok(line)) if matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes") => Ok(()),
        _ => Err(Failure::no("NOT_CONFIRMED", "the answer wasn't yes; nothing was written")
            .next("add --yes to write without a question")),
    }
}

/// Fails if a key has got an expiry while the question waited. That changes no revision, so the
/// writes' comparisons would miss it.
async fn expect_no_new_expiry(
    context: &Context,
    prefix: &[u8],
    args: &RestoreArgs,
    writes: &[&Step],
) -> Result<(), Failure> {
    if !writes.iter().any(|step| step.key.starts_with(b"redis/")) {
        return Ok(());
    }
    let left = Plan::make(context, prefix, args)
        .await?
        .steps
        .into_iter()
        .filter(|step| matches!(step.action, Action::Leave(_)));
    let is_written = |key: &Bytes| writes.binary_search_by(|step| step.key.cmp(key)).is_ok();
    match write::changed_keys(&Vec::from_iter(left.map(|step| step.key).filter(is_written))) {
        Some(changed) => {
            Err(Failure::no("KEYS_CHANGED", format!("{changed}; nothing was written")).next("run the command again"))
        }
        None => Ok(()),
    }
}

/// Says what keeps the plan from being whole.
fn lacks(plan: &Plan) -> Vec<String> {
    let keys = |action| names(plan.steps.iter().filter(|step| step.action == action).map(|step| &step.key[..]));
    let mut lacks = Vec::new();
    if plan.complete_since_wall_ms > 0 {
        let since = wall_time(plan.complete_since_wall_ms);
        lacks.push(format!(
            "the record is complete only since {since}, so keys that were deleted earlier may be missing"
        ));
    }
    lacks.extend(keys(Action::Unknown).map(|keys| format!("no member has that moment's version of {keys}")));
    let ranges =
        plan.lost.iter().take(NAMED_MAX).map(|(first, last)| format!("`{}` to `{}`", escape(first), escape(last)));
    if let Some(ranges) = listed(ranges.collect(), plan.lost.len()) {
        lacks.push(format!("the record has dropped deleted keys from {ranges}"));
    }
    if !lacks.is_empty() {
        lacks.extend(plan.silent_members.iter().map(|id| format!("member {id} didn't add its record")));
    }
    lacks.extend(keys(Action::Node).map(|keys| format!("only ZooKeeper's clients can write the nodes {keys}")));
    lacks
}

fn incomplete(lacks: &[String], outcome: &str) -> Failure {
    Failure::new(exit::REFUSED, "INCOMPLETE", format!("{}; {outcome}", lacks.join("; ")))
}

fn object(step: &Step) -> Object {
    let with = |object: Object, name, value: Option<&[u8]>| match value {
        Some(value) => object.bytes(name, value),
        None => object.field(name, Value::Null),
    };
    let kind = if let Action::Leave(kind) = &step.action { Some(kind.as_str()) } else { None };
    let object = Object::new().field("action", step.action.name()).bytes("key", &step.key).field("kind", kind);
    let object = with(object.field("mod_revision", step.mod_revision), "value", step.now.as_deref());
    with(object, "restored_value", step.restored.as_deref())
}

fn row(step: &Step) -> Vec<String> {
    let shown = |value: &[u8]| match value.split_at_checked(SHOWN_BYTES_MAX) {
        Some((start, [_, ..])) => format!("{}... ({})", escape(start), size(value.len() as u64)),
        _ => escape(value),
    };
    let restored = match &step.action {
        Action::Leave(kind) => match kind.as_str() {
            "claim" => "(claim of a lock or an election)".to_owned(),
            "session" => "(has a session)".to_owned(),
            "expiry" => "(has an expiry)".to_owned(),
            "once" => "(record of `once`)".to_owned(),
            other => format!("({other})"),
        },
        Action::Unknown => "(not kept)".to_owned(),
        Action::Node => "(ZooKeeper's node)".to_owned(),
        Action::Put | Action::Delete => step.restored.as_deref().map_or_else(|| "(absent)".to_owned(), shown),
    };
    let absent = || if step.mod_revision == 0 { "(absent)" } else { "-" }.to_owned();
    vec![step.action.name().to_owned(), escape(&step.key), step.now.as_deref().map_or_else(absent, shown), restored]
}
