//! Applies simulated network faults to messages.

use std::{future::Future, pin::Pin, time::Duration};

use madsim::{task::JoinHandle, time::sleep};

use crate::{
    delays::{repaired, sleep_unless_repaired},
    hooks::{Delivery, Happening, Message, ask, fate, happened},
};

/// Sends a message (see [`Message`]) through `call`, and returns the result that the sender sees. A
/// delayed message is still delivered if the sender stops waiting or crashes. The sender gets
/// `lost` if the message is lost.
pub async fn pass<T, F>(kind: &'static str, to: u64, from_server: bool, lost: T, call: impl Fn() -> F) -> T
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    match fate(Message { kind, from: u64::from(from_server), to }) {
        Delivery::Deliver => call().await,
        Delivery::Delay(late) => {
            let call = call();
            let sent = spawn(async move {
                sleep(late).await;
                call.await
            });
            match sent.await {
                Ok(answer) => answer,
                Err(_) => std::future::pending().await,
            }
        }
        Delivery::Twice(late) => {
            let again = call();
            spawn(async move {
                sleep(late).await;
                drop(again.await);
            });
            call().await
        }
        Delivery::Lose => lost,
        Delivery::LoseAnswer => {
            let call = call();
            spawn(async move { drop(call.await) });
            std::future::pending().await
        }
        Delivery::Sever => {
            drop(call().await);
            lost
        }
        Delivery::Stray(late) => {
            let call = call();
            spawn(async move {
                sleep(late).await;
                drop(call.await);
            });
            lost
        }
        Delivery::Hang => std::future::pending().await,
    }
}

/// Boxes `work`, so that rustc doesn't compile madsim's task code again for each kind of message.
fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    madsim::task::spawn(Box::pin(work) as Pin<Box<dyn Future<Output = T> + Send>>)
}

/// Applies faults to a message on an ordered stream. Sleeps for the message's delay, or while the
/// message hangs. Returns false if the stream breaks at this message.
pub async fn pass_in_order(kind: &'static str, to: u64, bytes: usize) -> bool {
    let time = ask(|world| world.send_time(to, bytes));
    // madsim rounds shorter sleeps up.
    if time.as_millis() > 0 {
        sleep(time).await;
    }
    let message = Message { kind, from: 1, to };
    let mut drawn = fate(message);
    // TCP resends a chunk over a repaired link. Entries go on hanging, to test their short timeout.
    while matches!(drawn, Delivery::Hang) && kind == "snapshot" {
        repaired().await;
        drawn = fate(message);
    }
    match drawn {
        Delivery::Deliver => true,
        Delivery::Delay(late) | Delivery::Twice(late) => {
            sleep(late).await;
            true
        }
        Delivery::Lose | Delivery::LoseAnswer | Delivery::Sever | Delivery::Stray(_) => false,
        Delivery::Hang => std::future::pending().await,
    }
}

/// Sleeps for the current server's simulated delay in applying committed entries.
pub async fn wait_to_apply() {
    pause(ask(|world| world.apply_time())).await;
    ask(|world| world.applies());
}

/// Waits for as long as the confirmation of a read takes to reach the current node.
pub async fn wait_for_confirmation() {
    pause(ask(|world| world.confirm_time())).await;
}

/// Pauses between two parts of a large revision, as flow control would on a real connection.
pub async fn wait_between_parts() {
    happened(Happening::PartSent);
    pause(ask(|world| world.part_gap())).await;
}

/// The chunks at the start of each snapshot that the simulation can slow down.
pub const SLOW_CHUNKS: u32 = 8;

/// Pauses before a snapshot's chunk with this number, as a slow link would.
pub async fn wait_for_chunk(number: usize) {
    if number < SLOW_CHUNKS as usize {
        pause(ask(|world| world.snapshot_gap())).await;
    }
}

/// Returns true if a message to this address arrives, and its answer comes back.
#[must_use]
pub fn reaches(kind: &'static str, address: &str) -> bool {
    matches!(
        fate(Message { kind, from: 1, to: server_at(address) }),
        Delivery::Deliver | Delivery::Delay(_) | Delivery::Twice(_)
    )
}

/// Returns the id of the server at a simulated address (`http://10.0.0.<id>:<port>`, with or
/// without the scheme), or 0 for any other address.
#[must_use]
pub fn server_at(address: &str) -> u64 {
    let host = address.rsplit('/').next().and_then(|host| host.split(':').next());
    host.and_then(|host| host.strip_prefix("10.0.0.")).and_then(|id| id.parse().ok()).unwrap_or_default()
}

/// Sleeps, but sets no timer for a time of zero.
async fn pause(time: Duration) {
    if !time.is_zero() {
        sleep_unless_repaired(time).await;
    }
}
