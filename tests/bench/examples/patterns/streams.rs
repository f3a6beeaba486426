//! Measures how many events per second are appended, and how many a consumer handles.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use ringfence_harness::wait::until;
use ringfence_patterns::{Event, Expected, Streams};
use serde_json::json;

use crate::bench::Bench;

pub async fn measure(bench: &Bench) -> Result<()> {
    let store = |name: &str, round: usize| Streams::at(&bench.client, format!("{name}/{round}"));
    let single = async |round| append(&store("single", round), 32, bench.size(300, 5), 1).await;
    bench.median("events of 256 bytes a second, one an append, 32 writers", "at least 1000", single).await?;
    let batches = async |round| append(&store("batches", round), 1, bench.size(100, 2), 100).await;
    bench.median("events of 256 bytes a second, 100 an append, one writer", "at least 1000", batches).await?;
    let reactions = async |round| react(&store("reactions", round), bench.size(1000, 50)).await;
    bench.median("events a second that one consumer answers with a reaction", "", reactions).await
}

/// Lets each writer append to a stream of its own. Returns the number of events per second.
async fn append(streams: &Streams, writers: u64, appends: u64, batch: u64) -> Result<f64> {
    let (events, began) = (vec![Event::new("Added", json!("x".repeat(254))); batch as usize], Instant::now());
    let write = async |writer: u64| {
        for done in 0..appends {
            streams.append(&writer.to_string(), Expected::Version(done * batch), events.clone()).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..writers).map(write)).await?;
    let seconds = began.elapsed().as_secs_f64();
    let stored: u64 = streams.list().await?.values().map(|versions| versions.end()).sum();
    ensure!(stored == writers * appends * batch, "{stored} events are stored");
    Ok(stored as f64 / seconds)
}

async fn react(streams: &Streams, events: u64) -> Result<f64> {
    append(streams, 1, events / 50, 50).await?;
    let began = Instant::now();
    let consumer = streams.react("packing", |event, mut then| async move {
        if event.kind() == "Added" {
            then.append("parcels", Event::new("Packed", event.json()));
        }
        Ok(then)
    });
    until("all reactions", async || match streams.version("parcels").await {
        Ok(version) if version == events => Ok(()),
        other => Err(other),
    })
    .await;
    let seconds = began.elapsed().as_secs_f64();
    consumer.stop().await;
    Ok(events as f64 / seconds)
}
