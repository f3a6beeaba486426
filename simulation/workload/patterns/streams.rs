//! Appends to a few streams and runs two consumers, while events and history are deleted.

use std::time::Duration;

use ringfence_patterns::{Consumer, Error, Event, Expected, Result, Streams};
use ringfence_probes::hit;

use super::process::Process;
use crate::{
    history::patterns::{NAME, Note},
    workload::Stop,
};

pub(super) const CONFLICT: &str = "append lost the race for a version";
pub(super) const TRIMMED: &str = "retention deleted events";
pub(super) const POISONED: &str = "event was appended that must be parked";

pub(super) async fn run(process: Process) {
    let streams = Streams::at(&process.client, NAME).ttl(process.ttl()).within(Duration::from_secs(60)).park_after(10);
    let exit = Stop::new();
    let consumers = ["a", "b"].map(|name| copy(&process, &streams, name, exit.clone()));
    let work = async {
        while !process.calm.stopped() {
            process.pause(2500).await;
            match act(&process, &streams, &consumers).await {
                Err(Error::Conflict { .. }) => hit(CONFLICT),
                Ok(()) | Err(Error::Client(_)) => {}
                Err(error) => panic!("a call to the streams failed: {error}"),
            }
        }
    };
    exit.or(process.live(30_000, work)).await;
    futures::future::join_all(consumers.map(Consumer::stop)).await;
}

fn copy(process: &Process, streams: &Streams, name: &'static str, exit: Stop) -> Consumer {
    let process = process.clone();
    streams.react(name, move |event, mut then| {
        // Sometimes exit the process between two events, where other faults rarely strike.
        if process.mishap(60) {
            exit.stop();
        }
        let process = process.clone();
        async move {
            if event.stream().starts_with("in-") {
                if event.kind() == "Poison" || process.mishap(30) {
                    return Err("the handler fails".into());
                }
                process.calm.or(process.pause(100)).await;
                then.append(format!("out-{name}"), Event::new("Copy", event.json()));
            }
            Ok(then)
        }
    })
}

async fn act(process: &Process, streams: &Streams, consumers: &[Consumer]) -> Result<()> {
    let stream = format!("in-{}", process.draw(3));
    let expected = match process.draw(10) {
        0 => {
            process.compact().await;
            return Ok(());
        }
        1 => {
            for consumer in consumers {
                consumer.ready().await?;
            }
            if streams.retain(process.draw(3)).await? > 0 {
                hit(TRIMMED);
            }
            return Ok(());
        }
        2 => Expected::New,
        3..6 => Expected::Version(streams.version(&stream).await?),
        _ => Expected::Any,
    };
    process.pause(300).await;
    let numbers: Vec<u64> = (0..=process.draw(3)).map(|_| process.unique()).collect();
    let mut events: Vec<Event> = numbers.iter().map(|number| Event::new("Added", number)).collect();
    // Append at most one poison event (an event that the consumers fail to process) in a world,
    // since each blocks the consumers for seconds.
    if stream == "in-0" && matches!(expected, Expected::Version(version) if version == process.setting("poison", 6)) {
        events[0] = Event::new("Poison", numbers[0]);
        hit(POISONED);
    }
    let version = streams.append(&stream, expected, events).await?;
    process.note(Note::Appended { stream, version, data: numbers[numbers.len() - 1] });
    Ok(())
}
