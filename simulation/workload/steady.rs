//! Callers that stay with one server, and retry nothing. They record every failure, because our own
//! client's retries would hide those of a hiccup.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use ringfence_etcd_proto::etcdserverpb::{PutRequest, RangeRequest};
use ringfence_proto::v1::{self, watch_client::WatchClient};
use tokio::time::sleep;
use tonic::Status;

use super::{kind::Kind, plain::calls::GrpcCaller, redis, worker::Worker, zookeeper};
use crate::history::{
    self, Action, Answer, Ended, Mode, Server,
    tries::Try,
    zookeeper::{Change, Request},
};

/// The longest hiccup, and an election with a split vote.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(3);
const TTL_MS: u64 = 30_000;
const LOCK: &str = "l/steady";

/// Returns one server's callers.
pub(super) fn workers(server: Server) -> [Kind; 6] {
    let caller = GrpcCaller { server, patience: DELAY_MAX };
    [
        once_ready(caller, writer),
        once_ready(caller, reader),
        once_ready(caller, locker),
        once_ready(caller, watcher),
        once_ready(caller, zookeeper_client),
        once_ready(caller, redis_client),
    ]
}

fn once_ready<F: Future<Output = ()> + Send + 'static>(caller: GrpcCaller, work: fn(Worker, GrpcCaller) -> F) -> Kind {
    Kind::new(move |worker| async move {
        while !worker.common.testbed.is_ready(caller.server) {
            sleep(Duration::from_millis(100)).await;
        }
        work(worker, caller).await;
    })
}

/// Makes a call, and records how it ended.
pub(super) async fn try_once<T, E: ToString>(
    recorder: history::Recorder,
    (what, server): (&'static str, Server),
    call: impl Future<Output = Result<T, E>>,
) -> Option<T> {
    let sent = recorder.now();
    let outcome = call.await.map_err(|error| error.to_string());
    let tried = Try { what, server, sent, ended: recorder.now(), failure: outcome.as_ref().err().cloned() };
    recorder.add(|history| history.tries.push(tried));
    outcome.ok()
}

async fn writer(mut worker: Worker, caller: GrpcCaller) {
    while !worker.stopped() {
        let (key, value) = (worker.key(), worker.value());
        let open = worker.begin(Action::Put { key: key.clone(), value: value.clone(), session: 0 });
        let put = caller.ask(PutRequest { key: key.into(), value: value.into(), ..Default::default() });
        if let Some(done) = try_once(worker.recorder().clone(), ("a write", caller.server), put).await {
            open.end(Ended::Ok(Answer::Wrote { revision: done.header.unwrap_or_default().revision.unsigned_abs() }));
        }
        worker.rest(50.0, 800.0).await;
    }
}

async fn reader(mut worker: Worker, caller: GrpcCaller) {
    while !worker.stopped() {
        let question = RangeRequest { key: worker.key().into(), ..Default::default() };
        let read = caller.ask(question);
        try_once(worker.recorder().clone(), ("a read", caller.server), read).await;
        worker.rest(50.0, 800.0).await;
    }
}

async fn locker(mut worker: Worker, caller: GrpcCaller) {
    let (recorder, server) = (worker.recorder().clone(), caller.server);
    while !worker.stopped() {
        let open = caller.ask(v1::SessionOpenRequest { ttl_ms: TTL_MS, owner: "steady".to_owned(), claim: None });
        let Some(opened) = try_once(recorder.clone(), ("a new session", server), open).await else { return };
        let session_id = opened.session_id;
        let acquiring = worker.begin(Action::acquire(LOCK, Mode::Exclusive, session_id));
        let waiter = GrpcCaller { patience: Duration::from_millis(TTL_MS), ..caller };
        let wait = waiter.ask(v1::LockAcquireRequest { name: LOCK.into(), session_id, ..Default::default() });
        if let Some(granted) = try_once(recorder.clone(), ("the wait for a lock", server), wait).await {
            acquiring.end(Ended::Ok(Answer::Token { token: granted.claim.unwrap_or_default().token }));
        }
        worker.rest(100.0, 800.0).await;
        let renewal = caller.ask(v1::SessionRenewRequest { session_ids: vec![session_id], request: 0 });
        try_once(recorder.clone(), ("a renewal", server), renewal).await;
        let closing = worker.begin(Action::CloseSession { session: session_id });
        let close = || caller.ask(v1::SessionCloseRequest { session_id, outcome: None });
        match try_once(recorder.clone(), ("a session's close", server), close()).await {
            Some(_) => closing.end(Ended::Ok(Answer::Done)),
            // The other callers must not wait for the session's end.
            None => drop(close().await),
        }
    }
}

async fn watcher(worker: Worker, caller: GrpcCaller) {
    let watch = async {
        let create = v1::WatchCreate { watch_id: 1, key: "k/".into(), prefix: true, ..Default::default() };
        let request = v1::WatchRequest { request: Some(v1::watch_request::Request::Create(create)) };
        let requests = stream::iter([request]).chain(stream::pending());
        let mut answers = WatchClient::new(caller.channel()?).watch(requests).await?.into_inner();
        while answers.message().await?.is_some() {}
        Err(Status::aborted("the stream has ended"))
    };
    let stop = worker.stop();
    let watched = async { stop.or(watch).await.unwrap_or(Ok(())) };
    try_once(worker.recorder().clone(), ("a watch", caller.server), watched).await;
}

async fn zookeeper_client(mut worker: Worker, GrpcCaller { server, .. }: GrpcCaller) {
    let (recorder, mut session) = (worker.recorder().clone(), zookeeper::client::Session::lasting(TTL_MS));
    let work = async {
        let mut client = session.connect(recorder.clone(), worker.me(), server).await?;
        while !worker.stopped() {
            let create = Change::Create { path: "/steady-".to_owned(), data: worker.value(), is_queued: true };
            let request = if worker.chance(0.5) { Request::Sync } else { Request::Write(vec![create]) };
            client.call(request).await.filter(|answer| *answer == history::zookeeper::Answer::Done)?;
            worker.rest(50.0, 800.0).await;
        }
        client.close().await
    };
    try_once(recorder.clone(), ("a ZooKeeper connection", server), answered(work)).await;
}

async fn redis_client(worker: Worker, GrpcCaller { server, patience }: GrpcCaller) {
    use history::redis::{Command, PREFIX};
    let mut client = redis::client::Client::new(worker, format!("{PREFIX}steady{server}"));
    client.pinned = Some((server, patience));
    while !client.worker.stopped() {
        let command = match client.worker.below(3) {
            0 => Command::Set { holder: client.worker.value(), ttl_ms: TTL_MS, only_if_absent: false },
            1 => Command::Pttl,
            _ => Command::Get,
        };
        try_once(client.worker.recorder().clone(), ("a Redis command", server), answered(client.call(command))).await;
        client.worker.rest(50.0, 800.0).await;
    }
}

async fn answered<T>(call: impl Future<Output = Option<T>>) -> Result<T, &'static str> {
    call.await.ok_or("an error, or no answer")
}
