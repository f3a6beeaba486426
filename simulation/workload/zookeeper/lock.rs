//! A worker that runs ZooKeeper's lock recipe, as Curator does.

use std::time::Duration;

use ringfence_probes::{
    hit,
    hooks::{Happening, happened},
};

use super::{
    client::{Client, Session},
    marks,
};
use crate::{
    history::zookeeper::{Answer, Change, Message, ReadKind, Request},
    workload::worker::Worker,
};

const LOCK: &str = "/lock";
/// A waiter lists the queue again after this time, so that the checkers notice a lost event.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// One attempt to take the lock.
#[derive(Default)]
struct Attempt {
    /// The prefix of the node's name. After a lost reply, the client finds its node by this prefix.
    name: String,
    has_owned: bool,
}

pub(in crate::workload) async fn locker(mut worker: Worker) {
    let (mut session, mut attempt) = (Session::default(), Attempt::default());
    while !worker.stopped() {
        let Some(mut client) = session.connect_anywhere(&mut worker).await else { continue };
        while step(&mut worker, &mut client, &mut attempt).await.is_some() && !worker.stopped() && worker.chance(0.95) {
        }
        client.leave(&mut worker).await;
    }
}

/// Lists the queue. Depending on the result, either joins the queue, waits for the predecessor, or
/// holds and releases the lock.
async fn step(worker: &mut Worker, client: &mut Client<'_>, attempt: &mut Attempt) -> Option<()> {
    let create = |path, is_queued| Request::Write(vec![Change::Create { path, data: worker.value(), is_queued }]);
    let list = Request::Read { kind: ReadKind::Children, path: LOCK.to_owned(), watch: false };
    let Answer::Children(mut queue) = client.call(list).await? else {
        return client.call(create(LOCK.to_owned(), false)).await.map(drop);
    };
    let zxid = client.last_zxid();
    queue.sort_by_key(|node| node.split_once('-').map(|(_, number)| number.to_owned()));
    let Some(place) = queue.iter().position(|node| node.split('-').next() == Some(&attempt.name)) else {
        *attempt = Attempt { name: worker.value(), has_owned: false };
        return client.send(vec![create(format!("{LOCK}/{}-", attempt.name), true)]).await;
    };
    let path = format!("{LOCK}/{}", queue[place.saturating_sub(1)]);
    let read = Request::Read { kind: ReadKind::Data, path: path.clone(), watch: place > 0 };
    let Answer::Node { stat, .. } = client.call(read).await? else { return Some(()) };
    if place > 0 {
        return client.listen(WAIT_MAX, |message| matches!(message, Message::Event(..))).await;
    }
    if !std::mem::replace(&mut attempt.has_owned, true) {
        hit(marks::OWNED);
        happened(Happening::ClientGranted);
        client.record(Message::Owns { path: path.clone(), czxid: stat.czxid, zxid });
    }
    client.listen(worker.time(10.0, 2_000.0), |_| false).await?;
    client.send(vec![Request::Write(vec![Change::Delete { path }])]).await
}
