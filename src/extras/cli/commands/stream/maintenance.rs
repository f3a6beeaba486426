//! `ringfence stream list`, `trim`, `lag` and `reset`.

use ringfence_patterns::{Lag, Position, Streams, check_id};

use super::lines::position_text;
use crate::args::stream::{ResetArgs, TrimArgs};
use crate::context::Context;
use crate::errors::to_failure;
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, wall_time};

pub async fn list(context: &Context, name: String) -> Result<(), Failure> {
    type Row = (String, [u64; 3]);
    let all = Streams::at(&context.client, name).list().await.map_err(to_failure)?.into_iter();
    let all: Vec<Row> =
        all.map(|(name, has)| (name, [*has.start(), *has.end(), has.end() - has.start() + 1])).collect();
    let object = |(name, [first, last, events]): &Row| {
        Object::new()
            .field("stream", name.as_str())
            .field("first", *first)
            .field("last", *last)
            .field("events", *events)
    };
    let row =
        |(name, numbers): &Row| [escape(name.as_bytes())].into_iter().chain(numbers.map(|it| it.to_string())).collect();
    context.output.rows(
        &all,
        object,
        &Table { header: &["STREAM", "FIRST", "LAST", "EVENTS"], row },
        "the store has no stream",
    )
}

pub async fn trim(context: &Context, args: TrimArgs) -> Result<(), Failure> {
    args.stream.iter().try_for_each(|stream| check_id("stream", stream)).map_err(to_failure)?;
    let streams = Streams::at(&context.client, &args.name);
    let mut all = streams.list().await.map_err(to_failure)?;
    all.retain(|name, _| args.stream.as_ref().is_none_or(|only| only == name));
    if all.is_empty() {
        let which = args.stream.map(|name| format!(" {name:?}")).unwrap_or_default();
        let message = format!("the store {:?} has no stream{which}", args.name);
        return Err(Failure::no("NOT_FOUND", message).next("`ringfence stream list` shows a store's streams"));
    }
    let (mut wanted, mut deleted) = (0, 0);
    for (name, versions) in all {
        let through = versions.end().saturating_sub(args.keep.unwrap_or(1)).min(args.through.unwrap_or(u64::MAX));
        if versions.contains(&through) {
            wanted += through - versions.start() + 1;
            deleted += streams.trim(&name, through).await.map_err(to_failure)?;
        }
    }
    let held = wanted.saturating_sub(deleted);
    if held > 0
        && let Some((slowest, _)) =
            streams.consumers().await.map_err(to_failure)?.into_iter().min_by_key(|(_, position)| *position)
    {
        context.output.warn(&format!("kept {} that the consumer {slowest:?} hasn't passed", events(held)));
    }
    let object = || Object::new().field("deleted", deleted).field("held", held);
    context.output.either(object, || format!("deleted {}", events(deleted)))
}

pub async fn lag(context: &Context, name: String, only: Option<String>) -> Result<(), Failure> {
    type Row = (String, Lag, usize);
    let (streams, mut all) = (Streams::at(&context.client, name), Vec::new());
    for (consumer, lag) in streams.lag().await.map_err(to_failure)? {
        if only.as_ref().is_none_or(|only| *only == consumer) {
            let parked = streams.parked(&consumer).await.map_err(to_failure)?.len();
            all.push((consumer, lag, parked));
        }
    }
    if let Some(consumer) = only.filter(|_| all.is_empty()) {
        return Err(unknown(&consumer).next("leave the name out to list all consumers"));
    }
    let object = |(consumer, lag, parked): &Row| {
        let object = Object::new().field("consumer", consumer.as_str()).field("stream", lag.stream.as_deref());
        let object = object.field("lag", lag.events).field("oldest_wall_ms", lag.oldest_wall_ms);
        object.field("after", lag.after.map(position_text)).field("parked", *parked).field("attempts", lag.attempts)
    };
    let row = |(consumer, lag, parked): &Row| {
        let (events, parked) = (Some(lag.events.to_string()), Some(parked.to_string()));
        let (oldest, after) = (lag.oldest_wall_ms.map(wall_time), lag.after.map(position_text));
        let cells =
            [Some(consumer.clone()), lag.stream.clone(), events, oldest, after, parked, Some(lag.attempts.to_string())];
        cells.map(|cell| escape(cell.as_deref().unwrap_or("-").as_bytes())).into()
    };
    let table = Table { header: &["CONSUMER", "STREAM", "LAG", "OLDEST", "AFTER", "PARKED", "ATTEMPTS"], row };
    context.output.rows(&all, object, &table, "the store has no consumer")
}

pub async fn reset(context: &Context, args: ResetArgs) -> Result<(), Failure> {
    let (streams, consumer) = (Streams::at(&context.client, args.name), args.consumer.as_str());
    let object = Object::new().field("consumer", consumer).field("removed", args.remove);
    if args.remove {
        streams.remove_consumer(consumer).await.map_err(to_failure)?;
        return context.output.either(|| object, || format!("removed the consumer {consumer}"));
    }
    let lag = async || streams.lag().await.map(|mut all| all.remove(consumer));
    let before = lag().await.map_err(to_failure)?.map(|lag| lag.events);
    // A mistyped name would hold up retention for ever.
    if before.is_none() && !args.create {
        return Err(unknown(consumer).next("check the name with `ringfence stream lag`, or add --create"));
    }
    let to = match args.after {
        Some(after) => Position { index: after.index + 1, ..after },
        None if args.to_end => streams.end().await.map_err(to_failure)?,
        None => Position::default(),
    };
    streams.reset_consumer(consumer, to).await.map_err(to_failure)?;
    let Lag { events: now, stream: only, .. } = lag().await.map_err(to_failure)?.unwrap_or_default();
    let mut trimmed = streams.trimmed_since(to).await.map_err(to_failure)?;
    trimmed.retain(|stream, _| only.as_ref().is_none_or(|only| only == stream));
    if let Some((stream, first)) = trimmed.first_key_value() {
        let verb = if args.after.is_some() { "may miss" } else { "will miss" };
        let others = if trimmed.len() > 1 { format!(" (1 of {} such streams)", trimmed.len()) } else { String::new() };
        context.output.warn(&format!(
            "{consumer} {verb} deleted events: the stream {stream:?} was trimmed, and begins at version {first}{others}"
        ));
    }
    let object = object.field("trimmed_streams", trimmed.len());
    let instead = before.map(|before| format!(", instead of {before}")).unwrap_or_default();
    let line = || format!("{consumer} has {} to handle{instead}", events(now));
    context.output.either(|| object.field("lag", now).field("lag_before", before), line)
}

fn unknown(consumer: &str) -> Failure {
    Failure::no("NOT_FOUND", format!("there is no consumer {consumer:?}"))
}

fn events(count: u64) -> String {
    format!("{count} event{}", if count == 1 { "" } else { "s" })
}
