//! Workers that publish messages, and subscribe to them.

use ringfence_probes::hit;
use tokio::time::timeout;

use super::{client::Client, marks, wire::Socket};
use crate::{
    history::{
        Server,
        redis::{CHANNEL, Command, Subscription},
    },
    workload::worker::Worker,
};

pub(in crate::workload) async fn publisher(worker: Worker) {
    let mut client = Client::new(worker, CHANNEL.to_owned());
    while client.pause(500.0).await {
        let burst = (0..=client.worker.below(3)).map(|_| Command::Publish { message: client.worker.value() }).collect();
        client.pipeline(burst).await;
    }
}

pub(in crate::workload) async fn subscriber(mut worker: Worker) {
    while !worker.stopped() {
        let (server, life) = (worker.any_server().unwrap_or(1), worker.time(500.0, 30_000.0));
        worker.stop().or(timeout(life, listen(&worker, server))).await;
        worker.rest(20.0, 500.0).await;
    }
}

/// Records a subscription's messages until its connection ends.
async fn listen(worker: &Worker, server: Server) -> Option<()> {
    let mut socket = Socket::open(server).await?;
    socket.subscribe().await?;
    let recorder = worker.recorder();
    let subscription = Subscription { client: worker.me(), server, from: recorder.now(), messages: Vec::new() };
    let recorded = recorder.push(|history| &mut history.redis.subscriptions, subscription);
    loop {
        let message = socket.message().await?;
        hit(marks::MESSAGE);
        recorded.update(|subscription, now| subscription.messages.push((now, message)));
    }
}
