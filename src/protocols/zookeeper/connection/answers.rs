//! Answers the requests at the head of the queue, and puts events between the replies.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::FutureExt as _;
use ringfence_core::{
    Revision, State,
    tree::{Children, Node, permission},
};
#[cfg(madsim)]
use ringfence_probes::plant;
use ringfence_replica::tunable;
use ringfence_service::{
    ReplyRoom, Service, ServiceError,
    metrics::{Outcome, ZOOKEEPER},
};
use ringfence_zookeeper_wire::{Event, Reply, Request, Response, code, event, op};
use tokio::time::sleep;

use super::{
    Connection, Waited,
    queue::{Queue, Slot, Stage},
    unavailable,
};
use crate::{
    client::{Closed, Notice},
    limits::NODES_MANY,
    reads::{Answer, PATH_BYTES_MAX, Read, View, path_bytes},
    refusals::{Limit, Refused},
    traffic::method,
};

impl Connection<'_> {
    /// Moves all replies and events that are ready to the output, until the output is full.
    pub(super) fn answer(&mut self, context: &mut Context<'_>) -> Result<(), Closed> {
        // A wait may hold room, which only a reply in the output can lose to other clients.
        while self.wait.is_some() || !self.is_output_full() {
            if !self.follow_user(context)? {
                return Ok(());
            }
            if let Some(wait) = &mut self.wait {
                let Poll::Ready(waited) = wait.poll_unpin(context) else { break };
                self.wait = None;
                match waited.map_err(unavailable)? {
                    Waited::Synced(number) => self.synced = number,
                    Waited::Rested => {}
                    Waited::Read(revision, answer, room) => {
                        self.socket.room = room;
                        self.queue.set_head(Stage::Done(revision, answer));
                    }
                }
            }
            #[cfg(madsim)]
            plant!(ZkReplyOutOfTurn => self.queue.move_read_to_head());
            match self.queue.slots().front().map(|head| (head.op, &head.stage)) {
                Some((_, Stage::Read(_))) => self.read()?,
                Some((op, &Stage::Done(revision, _))) => {
                    #[cfg(madsim)]
                    plant!(ZkReplyBeforeEvent => { self.seen = self.seen.max(revision); self.reply(); continue });
                    let applied = self.observed();
                    self.send_events(if op == op::CLOSE_SESSION { applied } else { revision })?;
                    self.reply();
                }
                _ => break,
            }
        }
        if self.is_output_full() {
            return Ok(());
        }
        if self.client.notice_bytes()? > 0 && !self.queue.holds_events() {
            self.send_events(self.observed())?;
        }
        if self.lease.is_fresh() {
            for xid in self.pings.drain(..) {
                Reply { xid, zxid: self.seen.cast_signed(), result: Ok(Response::Empty) }
                    .encode(&mut self.socket.output);
                self.traffic.sent += 1;
                self.service.meter().count(&ZOOKEEPER, "ping", Outcome::Ok);
                self.traffic.last.note(op::PING, xid, self.seen.cast_signed(), Duration::ZERO);
            }
        }
        Ok(())
    }

    /// Returns the applied revision. All events up to that revision are in the mailbox.
    fn observed(&self) -> Revision {
        self.frontend.replica.between_entries(|_, revision| revision)
    }

    pub(super) fn view<'a>(&'a self, state: &'a State) -> View<'a> {
        View { state, ids: &self.login.ids, session: (!self.client.read_only).then_some(self.client.session) }
    }

    /// Runs the read at the head of the queue, or starts the wait that it needs.
    fn read(&mut self) -> Result<(), Closed> {
        let Some(Slot { stage: Stage::Read(request), number, op, .. }) = self.queue.slots().front() else {
            return Ok(());
        };
        let (service, log, address) = (&self.service, &self.frontend.log, self.client.address);
        if matches!(request, Request::Auth { .. } | Request::Sasl { .. }) {
            return self.log_in(&request.clone());
        }
        // The caller may have a new permission that this member hasn't applied yet. So the member
        // catches up before it refuses.
        let needs_sync =
            *op == op::SYNC || self.frontend.settings.linearizable_reads || !service.is_allowed(&Read(request));
        if needs_sync && *number > self.synced && !self.client.read_only {
            let (newest, service) = (self.queue.newest, service.clone());
            self.wait = Some(Box::pin(async move { service.catch_up().await.map(|()| Waited::Synced(newest)) }));
            return Ok(());
        }
        let admitted = service.admit_read(&Read(request));
        // Clients ignore the reply to `setWatches`. So even if the request is refused, the server
        // restores the watches that the client's roles allow.
        let restores = matches!((request, &admitted), (Request::SetWatches(_), Err(ServiceError::Forbidden { .. })));
        let (changed, state, revision) = self.frontend.replica.between_entries(|state, revision| {
            let changed =
                if admitted.is_ok() || restores { self.change_watches(request, &state, revision) } else { Ok(()) };
            (changed, state, revision)
        });
        // Check the permission again, against access rules that are as new as the state.
        let is_allowed = admitted.is_ok() && service.is_allowed(&Read(request));
        if path_bytes(request) > PATH_BYTES_MAX {
            log.limit(address, &Limit::PathBytes(PATH_BYTES_MAX));
        }
        let view = self.view(&state);
        let answer = match (admitted, changed.map_err(|refused: Refused| log.refused(address, &refused))) {
            // Close the connection if the watches can't be restored. Otherwise the client would
            // wait for events that never come.
            (_, Err(_)) if matches!(request, Request::SetWatches(_)) => return Err(Closed::Overflow),
            (_, Err(code)) => Err(code),
            (Ok(()), _) if is_allowed => {
                let is_short = view.cost(request) < tunable("long-read-keys", NODES_MANY as usize) as u64;
                let Some(Ok((answer, room))) = is_short.then(|| with_room(service, view.answer(request))) else {
                    let (request, ids, session) = (request.clone(), self.login.ids.clone(), view.session);
                    let read = move || View { state: &state, ids: &ids, session }.answer(&request);
                    self.wait = Some(read_in_turn(service.clone(), revision, read).boxed());
                    self.queue.set_head(Stage::Reading);
                    return Ok(());
                };
                self.socket.room = room;
                answer
            }
            (Err(ServiceError::Bounded { retry_after_ms, .. }), _) => {
                self.wait =
                    Some(sleep(Duration::from_millis(retry_after_ms.max(1))).map(|()| Ok(Waited::Rested)).boxed());
                return Ok(());
            }
            _ => Err(code::NO_AUTH),
        };
        self.queue.set_head(Stage::Done(revision, answer));
        self.send_events(revision)?;
        self.reply();
        Ok(())
    }

    /// Answers the login request at the head of the queue, which is an `addAuth` or one step of a
    /// SASL login.
    fn log_in(&mut self, request: &Request) -> Result<(), Closed> {
        let (settings, log, address) = (&self.frontend.settings.logins, &self.frontend.log, self.client.address);
        let level = self.frontend.replica.level();
        let answer = match request {
            // Close without a reply, so that the client tries its other hosts.
            Request::Auth { scheme, credentials } if scheme == "ensemble" && !settings.is_ensemble(credentials) => {
                log.closing(address, "it expects an ensemble that isn't in zookeeper_ensemble_names");
                return Err(Closed::ByClient);
            }
            Request::Auth { scheme, credentials } => match self.login.authenticate(scheme, credentials, settings) {
                Ok(()) => Ok(Response::Empty),
                Err(Refused::Code(code)) => {
                    log.failed_login(
                        address,
                        format_args!("addAuth can't use the scheme {:.50}", format!("{scheme:?}")),
                    );
                    Err(code)
                }
                Err(refused) => Err(log.refused(address, &refused)),
            },
            Request::Sasl { token } => {
                self.login.sasl(token, settings, level).map(Response::Token).map_err(|failure| {
                    log.failed_login(address, failure);
                    code::AUTH_FAILED
                })
            }
            _ => Err(code::UNIMPLEMENTED),
        };
        self.queue.set_head(Stage::Done(0, answer));
        Ok(())
    }

    /// Moves the answer at the head of the queue to the output.
    fn reply(&mut self) {
        let Some(Slot { xid, op, arrived, stage: Stage::Done(_, result), .. }) = self.queue.pop() else { return };
        let outcome = match result {
            Ok(_) => Outcome::Ok,
            Err(code::SYSTEM | code::READ_ONLY) => Outcome::Failed,
            Err(_) => Outcome::Refused,
        };
        if matches!(result, Err(code::AUTH_FAILED)) {
            (self.input_ended, self.queue) = (true, Queue::default());
        }
        if op == op::MULTI_READ
            && matches!(&result, Ok(Response::Multi(parts)) if parts.last() == Some(&Err(code::SYSTEM)))
        {
            self.frontend.log.limit(self.client.address, &Limit::MultiReadBytes);
        }
        let zxid = self.seen.cast_signed();
        match result {
            Err(code::AUTH_FAILED) if op == op::SASL => Reply::encode_sasl_failure(xid, zxid, &mut self.socket.output),
            result => Reply { xid, zxid, result }.encode(&mut self.socket.output),
        }
        self.service.meter().count(&ZOOKEEPER, method(op), outcome);
        self.traffic.reply(op, outcome, arrived.elapsed());
        self.traffic.last.note(op, xid, zxid, arrived.elapsed());
    }

    /// Moves the events up to a revision to the output.
    fn send_events(&mut self, up_to: Revision) -> Result<(), Closed> {
        #[cfg(madsim)]
        plant!(ZkOwnZxid => self.seen = up_to);
        self.seen = self.seen.max(up_to);
        while let Some(notice) = self.client.next_notice(self.seen)? {
            if self.may_see(&notice) {
                Event::encode(notice.kind, &notice.path, &mut self.socket.output);
                self.traffic.sent += 1;
            }
        }
        Ok(())
    }

    /// Whether the client may get this event, according to its roles and the ACL that the node had
    /// when it changed.
    fn may_see(&self, Notice { kind, path, acl, .. }: &Notice) -> bool {
        let has_role = match *kind {
            event::CHILDREN => self.service.is_allowed(&Children(path)),
            event::DELETED => self.service.is_allowed(&Node(path)) || self.service.is_allowed(&Children(path)),
            _ => self.service.is_allowed(&Node(path)),
        };
        has_role && acl.allows(&self.login.ids, permission::READ)
    }
}

/// Reads on another thread. An answer that finds no room is dropped, and read again once there is
/// room, so that a waiting connection holds none.
async fn read_in_turn(
    service: Arc<Service>,
    revision: Revision,
    read: impl FnOnce() -> Answer + Clone + Send + 'static,
) -> Result<Waited, ServiceError> {
    let first = service.read_long(read.clone());
    let bytes = match with_room(&service, first.await?) {
        Ok((answer, room)) => return Ok(Waited::Read(revision, answer, room)),
        Err(bytes) => bytes,
    };
    let room = service.reply_room(bytes).await?;
    Ok(Waited::Read(revision, service.read_long(read).await?, room))
}

/// Takes the room that an answer needs, or returns the answer's size if it must wait.
fn with_room(service: &Service, answer: Answer) -> Result<(Answer, Option<ReplyRoom>), usize> {
    let bytes = answer.as_ref().map_or(0, wire_bytes);
    service.try_reply_room(bytes).map(|room| (answer, room)).map_err(|_| bytes)
}

/// The size of a response's data and names.
fn wire_bytes(response: &Response) -> usize {
    match response {
        Response::Data(Some(data), _) => data.len(),
        Response::Children(names) | Response::Children2(names, _) => names.iter().map(|name| 4 + name.len()).sum(),
        Response::Multi(parts) => parts.iter().flatten().map(|(_, part)| wire_bytes(part)).sum(),
        _ => 0,
    }
}
