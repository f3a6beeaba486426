//! Clients that do nothing: connections without calls, and watches that nobody reads.

use std::time::Duration;

use anyhow::Context;
use futures::{StreamExt, TryStreamExt, stream};
use ringfence_cluster::Cluster;
use ringfence_proto::v1::{
    WatchCreate, WatchRequest, WatchResponse, watch_client::WatchClient, watch_request::Request,
};
use tokio::time::sleep;
use tonic::{
    Streaming,
    transport::{Channel, Endpoint},
};

use super::{
    kinds::Size,
    load::{Load, leader},
};
use crate::raw::bytes;

/// The number of concurrent connection attempts.
const CONNECTING: usize = 64;
/// The number of bytes that a server can send to a client that doesn't read: HTTP/2's initial
/// window.
const WINDOW_BYTES: u32 = 65_535;
/// The prefix of the watched keys.
const WATCHED: &str = "overload/watched/";

/// Opens idle connections to the leader.
pub async fn connections(cluster: &Cluster, size: Size) -> anyhow::Result<Load> {
    let leader = leader(cluster).await?;
    let connections: Vec<Channel> = stream::iter(0..size.count)
        .map(|_| connect(&leader))
        .buffer_unordered(CONNECTING)
        .try_collect()
        .await
        .context("connect")?;
    sleep(size.lasts).await;
    Ok(Load { done: connections.len() as u64, refused: 0 })
}

/// Opens watches at the leader, each on its own connection. Then writes the watched keys, but never
/// reads the events.
pub async fn watchers(cluster: &Cluster, size: Size) -> anyhow::Result<Load> {
    let leader = leader(cluster).await?;
    let watchers: Vec<Streaming<WatchResponse>> = stream::iter(0..size.count)
        .map(|_| watch(&leader))
        .buffer_unordered(CONNECTING)
        .try_collect()
        .await
        .context("watch")?;
    let load = Load::writes(cluster, WATCHED, Size { count: 64, ..size }).await?;
    drop(watchers);
    Ok(load)
}

async fn connect(address: &str) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?.initial_stream_window_size(WINDOW_BYTES);
    Ok(endpoint.connect_timeout(Duration::from_secs(20)).connect().await?)
}

async fn watch(address: &str) -> anyhow::Result<Streaming<WatchResponse>> {
    let create = WatchCreate { watch_id: 1, key: bytes(WATCHED), prefix: true, ..Default::default() };
    let request = WatchRequest { request: Some(Request::Create(create)) };
    let requests = stream::once(async { request }).chain(stream::pending());
    Ok(WatchClient::new(connect(address).await?).watch(requests).await?.into_inner())
}
