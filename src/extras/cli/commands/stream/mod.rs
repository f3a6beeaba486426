//! `ringfence stream`: appends, reads and follows events, and manages parked events.

mod consumer;
mod lines;
mod maintenance;

use std::path::Path;
use std::time::Duration;

use ringfence_patterns::{Error, Event, Expected, Follower, Parked, Position, RecordedEvent, Streams, check_id};
use serde::Deserialize;
use serde_json::value::RawValue;

use self::lines::{columns, json, position_text};
use crate::args::stream::{AppendArgs, FollowArgs, ParkedArgs, ReadArgs, StreamCommand};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::options::Optional;
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, Table, escape, while_read};

/// Maximum size of an input file. It is above the limit for an append, even in UTF-16.
const FILE_BYTES_MAX: u64 = 4 << 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs a `stream` subcommand.
pub async fn run(context: &Context, command: StreamCommand) -> Done {
    match command {
        StreamCommand::Append(args) => append(context, args).await?,
        StreamCommand::Read(args) => read(context, args).await?,
        StreamCommand::Parked(args) => parked(context, args).await?,
        StreamCommand::List { name } => maintenance::list(context, name).await?,
        StreamCommand::Trim(args) => maintenance::trim(context, args).await?,
        StreamCommand::Lag { name, consumer } => maintenance::lag(context, name, consumer).await?,
        StreamCommand::Reset(args) => maintenance::reset(context, args).await?,
        StreamCommand::Follow(args) => {
            args.stream.iter().try_for_each(|stream| check_id("stream", stream)).map_err(to_failure)?;
            match args.consumer.clone() {
                Some(name) => consumer::run(context, name, args).await?,
                None => while_read(follow(context, args)).await?,
            }
        }
    }
    Ok(exit::DONE)
}

fn events_in(file: &Path) -> Result<Vec<Event>, Failure> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Line {
        kind: String,
        data: Option<Box<RawValue>>,
    }
    let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    let bytes = ringfence_input::read(file, FILE_BYTES_MAX).map_err(|error| Failure::io(&name, &error))?;
    let text = ringfence_input::text(&bytes).map_err(|why| Failure::usage(format!("{name} {why}")))?;
    let lines = serde_json::Deserializer::from_str(&text).into_iter::<Line>();
    let event = |line: Line| Event::new(line.kind, line.data.as_deref().map_or("null", RawValue::get));
    lines.map(|line| line.map(event)).collect::<Result<_, _>>().map_err(|why| {
        Failure::usage(format!("{name}: {why}")).next(r#"write one event a line, such as {"kind":"Added","data":5}"#)
    })
}

async fn append(context: &Context, args: AppendArgs) -> Result<(), Failure> {
    let events = match &args.file {
        Some(file) => events_in(file)?,
        None => vec![Event::new(args.kind.unwrap_or_default(), args.data.unwrap_or_default())],
    };
    let (streams, expected) =
        (Streams::at(&context.client, args.name), args.expect.map_or(Expected::Any, Expected::Version));
    let version = streams.append(&args.stream, expected, events).await.map_err(|error| match error {
        Error::Conflict { message } => Failure::no("CONFLICT", message).next("read the stream again, and decide again"),
        other => to_failure(other),
    })?;
    let object = || Object::new().field("stream", args.stream.as_str()).field("version", version);
    context.output.either(object, || version.to_string())
}

async fn read(context: &Context, args: ReadArgs) -> Result<(), Failure> {
    let streams = Streams::at(&context.client, args.name);
    let last = streams.version(&args.stream).await.map_err(to_failure)?.min(args.to.unwrap_or(u64::MAX));
    let mut next = args.from.unwrap_or(1).max(1);
    while next <= last {
        let events = streams.read(&args.stream, next).await.map_err(to_failure)?;
        // Fail if events are missing: a state computed from only some of the events would be
        // silently wrong.
        let found = events.first().map(RecordedEvent::version);
        if found != Some(next) {
            let message = format!("version {next} of the stream {:?} was deleted", args.stream);
            let step = format!("continue from a state that you saved, with --from {}", found.unwrap_or(last + 1));
            return Err(Failure::no("NOT_FOUND", message).next(step));
        }
        for event in &events {
            if event.version() != next || next > last {
                break;
            }
            context.output.line(&if context.output.is_json() { json(Object::new(), event) } else { columns(event) })?;
            next += 1;
        }
    }
    Ok(())
}

async fn follow(context: &Context, args: FollowArgs) -> Result<(), Failure> {
    let from = args.after.map(|after| Position { index: after.index + 1, ..after });
    let follower = Streams::at(&context.client, args.name).follow(from.unwrap_or_default());
    let mut follower = follower.with_option(args.stream, Follower::only);
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        let events = match follower.next_events().await {
            Ok(events) => events,
            // Retry only if the cluster has answered before. Otherwise a wrong address is more
            // likely than an outage.
            Err(error) if error.is_transient() && context.is_answered().await => {
                context.output.warn(&format!("waiting for the cluster: {error}"));
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error @ Error::NotFound { .. }) => {
                let step = "continue from a later state that you saved, or leave --after out to take what is left";
                return Err(to_failure(error).next(step));
            }
            Err(error) => return Err(to_failure(error)),
        };
        context.note_answer();
        for (position, event) in events {
            if left == 0 {
                break;
            }
            let position = position_text(position);
            let skip = format!("correct the record, or skip it with --after {position}");
            let event = event.map_err(|error| to_failure(error).next(skip))?;
            context.output.line(&match context.output.is_json() {
                true => json(Object::new().field("position", position), &event),
                false => format!("{position}\t{}\t{}", escape(event.stream().as_bytes()), columns(&event)),
            })?;
            left -= 1;
        }
    }
    Ok(())
}

async fn parked(context: &Context, args: ParkedArgs) -> Result<(), Failure> {
    let (streams, consumer) = (Streams::at(&context.client, args.name), args.consumer.as_str());
    let mut events = streams.parked(consumer).await.map_err(to_failure)?;
    if events.is_empty() && !streams.consumers().await.map_err(to_failure)?.contains_key(consumer) {
        return Err(to_failure(Error::NotFound { message: format!("there is no consumer {consumer:?}") }));
    }
    if let Some(missing) = args.positions.iter().find(|wanted| events.iter().all(|event| event.position != **wanted)) {
        let message = format!("no event is parked at {}", position_text(*missing));
        return Err(Failure::no("NOT_FOUND", message).next("list the parked events, and copy a position"));
    }
    events.retain(|event| args.positions.is_empty() || args.positions.contains(&event.position));
    for event in &events {
        if args.retry {
            streams.redeliver(consumer, event.position).await.map_err(to_failure)?;
        } else if args.dismiss {
            streams.dismiss(consumer, event.position).await.map_err(to_failure)?;
        }
    }
    let object = |event: &Parked| {
        Object::new()
            .field("position", position_text(event.position))
            .field("key", event.key.as_str())
            .field("record", event.record.as_str())
            .field("why", event.why.as_str())
    };
    let row = |event: &Parked| {
        vec![position_text(event.position), escape(event.key.as_bytes()), escape(event.why.as_bytes())]
    };
    context.output.rows(&events, object, &Table { header: &["POSITION", "KEY", "WHY"], row }, "no event is parked")?;
    if args.retry && !events.is_empty() {
        context.output.warn("the consumer will handle these again; each stays listed until that succeeds");
    } else if args.dismiss {
        context.output.warn("these events were dismissed");
    }
    Ok(())
}
