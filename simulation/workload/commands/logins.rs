//! Users with short logins, beside an admin who changes other users, their roles and passwords.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use ringfence_core::{
    Command, Op, Put, Refusal, SessionId, Span,
    access::{AccessChange, User},
    levels::LEVEL_ACCESS,
    query::{Range, Select, Stats},
};
use ringfence_grpc::watch::Responses;
use ringfence_proto::v1::{self, watch_canceled::Reason, watch_request, watch_response::Response};
use ringfence_service::{Service, ServiceError};
use tokio::time::{Instant, timeout};
use tonic::Code;

use super::{
    only,
    rules::{BYSTANDER, PASSWORD, may_use_below},
    written,
};
use crate::{
    history::{
        Action,
        access::{Fate, Visit},
    },
    workload::worker::Worker,
};

/// This user's passwords and roles change all the time, and it is often deleted.
const FICKLE: &str = "fickle";
/// The keys that the users watch. Other workers write them.
const WATCHED: &str = "r/";
const LONG_LOGIN_S: i64 = 1_000_000;
/// A watch has this many seconds to deliver a change that its server has applied.
const DELIVERY_S: u32 = 3;

pub(in crate::workload) async fn administrator(mut worker: Worker) {
    worker.stop().or(worker.common.enforced.wait()).await;
    for step in 0.. {
        if worker.stopped() {
            return;
        }
        // The first two steps give the user its rights.
        let (name, is_first) = (FICKLE.to_owned(), step < 2);
        let password = Bytes::from_static(if is_first || worker.chance(0.8) { PASSWORD } else { b"another" });
        let change = match if is_first { 3 * step } else { worker.below(10) } {
            0..3 => may_use_below(FICKLE, WATCHED, is_first || worker.chance(0.6)),
            3..7 => AccessChange::PutUser(User { name: name.clone(), password, roles: vec![name] }),
            7 => AccessChange::AddPassword { user: name, password },
            8 => AccessChange::RetirePassword(name),
            _ => AccessChange::DeleteUser(name),
        };
        worker.record(Action::ChangeRules { allows: None }, Command::ChangeAccess(change)).await;
        let pause = worker.time(50.0, 1_000.0);
        worker.stop().sleep(pause).await;
    }
}

/// Keeps a session alive, and writes, as a user who never loses a right.
pub(in crate::workload) async fn bystander(mut worker: Worker) {
    worker.stop().or(worker.common.enforced.wait()).await;
    let mut session = None;
    while !worker.stopped() {
        let (caller, began) = (worker.new_direct_caller(), worker.recorder().now());
        let renewed = caller.ask(move |service| async move { Ok(hold(&service, session).await) }).await;
        if let Ok((held, keeps_rights, fate)) = renewed {
            session = held;
            let (server, ended) = (caller.server, worker.recorder().now());
            let visit = Visit { what: "a renewal", server, began, ended, keeps_rights, fate };
            worker.recorder().add(|history| history.visits.push(visit));
        }
        write(&mut worker).await;
        worker.rest(100.0, 1_500.0).await;
    }
}

/// Renews the session, or opens one. Returns it, whether no change may disturb this, and its fate.
async fn hold(service: &Service, session: Option<SessionId>) -> (Option<SessionId>, bool, Fate) {
    let (is_protected, user) = (protects_bystanders(service), service.as_login(BYSTANDER, PASSWORD, LONG_LOGIN_S));
    let held = match session {
        Some(id) => user.renew(vec![id]).await.map(|ttls| ttls[0].map(|_| id)),
        None => user.open_session(6_000, BYSTANDER.to_owned(), None).await.map(Some),
    };
    (held.clone().unwrap_or(session), is_protected, fate_of(held.as_ref().err()))
}

async fn write(worker: &mut Worker) {
    let (key, value) = (format!("{WATCHED}own"), worker.value());
    let command = only(Op::Put(Put::new(key.clone(), value.clone())));
    let (caller, began) = (worker.new_direct_caller(), worker.recorder().now());
    let call = worker.begin(Action::Put { key, value, session: 0 });
    let wrote = caller.ask(move |service| {
        let (command, user) = (command.clone(), service.as_login(BYSTANDER, PASSWORD, LONG_LOGIN_S));
        async move { Ok((protects_bystanders(&service), user.write(command, None).await)) }
    });
    let (keeps_rights, reply) = match wrote.await {
        Ok(answer) => answer,
        Err(ended) => return call.end(ended),
    };
    let (server, ended, fate) = (caller.server, worker.recorder().now(), fate_of(reply.as_ref().err()));
    worker
        .recorder()
        .add(|history| history.visits.push(Visit { what: "a write", server, began, ended, keeps_rights, fate }));
    call.end(written(reply.map_err(|error| super::ended(&error))));
}

fn protects_bystanders(service: &Service) -> bool {
    service.look(&Stats).is_ok_and(|(stats, _)| stats.level >= LEVEL_ACCESS)
}

fn fate_of(error: Option<&ServiceError>) -> Fate {
    match error {
        None => Fate::Served,
        Some(
            error @ (ServiceError::Forbidden { .. }
            | ServiceError::Unidentified(_)
            | ServiceError::Refused(Refusal::RulesChanged { .. } | Refusal::SessionForeign(_))),
        ) => Fate::Refused(error.to_string()),
        Some(_) => Fate::Interrupted,
    }
}

/// Watches with a login that expires during the watch, or has expired before it.
pub(in crate::workload) async fn visitor(mut worker: Worker) {
    worker.stop().or(worker.common.enforced.wait()).await;
    while !worker.stopped() {
        let user = if worker.chance(0.5) { BYSTANDER } else { FICKLE };
        let life_s = if worker.chance(0.2) { -5 } else { 1 };
        let (mut caller, began) = (worker.new_direct_caller(), worker.recorder().now());
        caller.patience = Duration::from_secs(10);
        let watched = caller.ask(move |service| async move { Ok(watch(&service, user, life_s).await) }).await;
        if let Ok((has_begun, fate)) = watched {
            let (server, ended, keeps_rights) =
                (caller.server, worker.recorder().now(), has_begun && user == BYSTANDER);
            let visit = Visit { what: "a watch", server, began, ended, keeps_rights, fate };
            worker.recorder().add(|history| history.visits.push(visit));
        }
        worker.rest(50.0, 500.0).await;
    }
}

/// Returns whether the watch began, and its fate.
async fn watch(service: &Service, user: &str, life_s: i64) -> (bool, Fate) {
    let create = v1::WatchCreate { watch_id: 1, key: WATCHED.into(), prefix: true, ..Default::default() };
    let request = v1::WatchRequest { request: Some(watch_request::Request::Create(create)) };
    let requests = stream::iter([Ok(request)]).chain(stream::pending()).boxed();
    let responses = ringfence_grpc::watch::serve(service.as_login(user, PASSWORD, life_s), requests);
    let mut watch = Watch { responses, start: None, delivered: BTreeSet::new() };
    let fate = match watch.read_for(3).await {
        Some(fate) => fate,
        None => watch.await_newest(service).await,
    };
    (watch.start.is_some(), fate)
}

struct Watch {
    responses: Responses,
    /// The first revision that it must deliver. `None` until the watch has begun.
    start: Option<u64>,
    delivered: BTreeSet<u64>,
}

impl Watch {
    /// Returns the watch's fate if it ends. Each second has its own timer, so that a pause of the
    /// server uses up only one.
    async fn read_for(&mut self, seconds: u32) -> Option<Fate> {
        for _ in 0..seconds {
            let end = Instant::now() + Duration::from_secs(1);
            while let Ok(message) = timeout(end.saturating_duration_since(Instant::now()), self.responses.next()).await
            {
                match message.map(|message| message.map(|message| message.response)) {
                    Some(Ok(Some(Response::Created(created)))) => self.start = Some(created.start_revision),
                    Some(Ok(Some(Response::Events(part)))) => {
                        self.delivered
                            .extend(part.events.iter().filter_map(|event| Some(event.kv.as_ref()?.mod_revision)));
                    }
                    Some(Ok(Some(Response::Canceled(end)))) => return Some(fate_of_end(end)),
                    Some(Ok(_)) => {}
                    Some(Err(status)) if status.code() == Code::Unauthenticated => {
                        return Some(Fate::Refused(status.message().to_owned()));
                    }
                    Some(Err(_)) | None => return Some(Fate::Interrupted),
                }
            }
        }
        None
    }

    async fn await_newest(&mut self, service: &Service) -> Fate {
        let keys = service.look(&Range::new(Select::Span(Span::Prefix(WATCHED.into()))));
        let Some(start) = self.start else { return Fate::Interrupted };
        let revisions = keys.into_iter().flat_map(|(found, _)| found.keys).map(|key| key.mod_revision);
        let due: BTreeSet<u64> = revisions.filter(|revision| *revision >= start).collect();
        if due.is_subset(&self.delivered) {
            return Fate::Served;
        }
        let fate = self.read_for(DELIVERY_S).await;
        fate.unwrap_or(due.difference(&self.delivered).next().copied().map_or(Fate::Served, Fate::Silent))
    }
}

fn fate_of_end(end: v1::WatchCanceled) -> Fate {
    match end.reason() {
        Reason::Invalid => Fate::Refused(end.message),
        Reason::Unavailable if end.message.contains("token") => Fate::Disguised(end.message),
        _ => Fate::Interrupted,
    }
}
