//! Answers the requests at the head of the queue, and puts events between the replies.

use std::{
    iter::successors,
    task::{Context, Poll},
    time::Duration,
};

use futures::FutureExt as _;
use ringfence_core::{
    Revision, State,
    tree::{Children, Node, parent_of},
};
use ringfence_service::{ServiceError, metrics::Outcome};
use ringfence_zookeeper_wire::{Event, Reply, Request, Response, code, event, op};
use tokio::time::sleep;

use super::{
    Connection,
    queue::{Queue, Slot, Stage},
    unavailable,
};
use crate::{
    acl,
    client::{Closed, Notice},
    limits::NODES_MANY,
    reads::{Answer, Read, View},
};

/// The end of a wait at the head of the queue.
pub enum Waited {
    /// This member has caught up, for all requests up to this number.
    Synced(u64),
    /// The caller's rate allows another request.
    Rested,
    /// A long read has its answer.
    Read(Revision, Answer),
}

impl Connection<'_> {
    /// Fills the output with all replies and events that are ready, as far as it has room.
    pub(super) fn answer(&mut self, context: &mut Context<'_>) -> Result<(), Closed> {
        while !self.is_output_full() {
            if let Some(wait) = &mut self.wait {
                let Poll::Ready(waited) = wait.poll_unpin(context) else { break };
                self.wait = None;
                match waited.map_err(unavailable)? {
                    Waited::Synced(number) => self.synced = number,
                    Waited::Rested => {}
                    Waited::Read(revision, answer) => drop(self.queue.set_head(Stage::Done(revision, answer))),
                }
            }
            #[cfg(madsim)]
            if ringfence_probes::on(ringfence_probes::Bug::ZkReplyOutOfTurn) {
                self.queue.move_read_to_head();
            }
            match self.queue.slots().front().map(|head| (head.op, &head.stage)) {
                Some((_, Stage::Read(_))) => self.read()?,
                Some((op, &Stage::Done(revision, _))) => {
                    #[cfg(madsim)]
                    if ringfence_probes::on(ringfence_probes::Bug::ZkReplyBeforeEvent) {
                        self.seen = self.seen.max(revision);
                        self.reply();
                        continue;
                    }
                    let (state, applied) = self.observed();
                    self.send_events(&state, if op == op::CLOSE_SESSION { applied } else { revision })?;
                    self.reply();
                }
                _ => break,
            }
        }
        if self.is_output_full() {
            return Ok(());
        }
        if self.client.notice_bytes()? > 0 && !self.queue.holds_events() {
            let (state, applied) = self.observed();
            self.send_events(&state, applied)?;
        }
        if self.lease.is_fresh() {
            for xid in self.pings.drain(..) {
                Reply { xid, zxid: self.seen.cast_signed(), result: Ok(Response::Empty) }
                    .encode(&mut self.socket.output);
                self.traffic.sent += 1;
            }
        }
        Ok(())
    }

    /// Returns the applied state. All events up to its revision are in the mailbox.
    fn observed(&self) -> (State, Revision) {
        self.door.replica.between_entries(|state, revision| (state, revision))
    }

    pub(super) fn view<'a>(&'a self, state: &'a State) -> View<'a> {
        View { state, ids: &self.ids, session: (!self.client.read_only).then_some(self.client.session) }
    }

    /// Runs the read at the head of the queue, or starts the wait that it needs.
    fn read(&mut self) -> Result<(), Closed> {
        let Some(Slot { stage: Stage::Read(request), number, op, .. }) = self.queue.slots().front() else {
            return Ok(());
        };
        let service = self.service;
        if let Request::Auth { scheme, credentials } = request {
            let answer = acl::authenticate(&mut self.ids, scheme, credentials).map(|()| Response::Empty);
            self.queue.set_head(Stage::Done(0, answer));
            return Ok(());
        }
        // A missing permission may be too new for this member, so it catches up before it refuses.
        let needs_sync =
            *op == op::SYNC || self.door.settings.linearizable_reads || !service.is_allowed(&Read(request));
        if needs_sync && *number > self.synced && !self.client.read_only {
            let newest = self.queue.newest;
            self.wait = Some(Box::pin(async move { service.catch_up().await.map(|()| Waited::Synced(newest)) }));
            return Ok(());
        }
        let (watched, state, revision) = self.door.replica.between_entries(|state, revision| {
            let watched = service.admit_read(&Read(request)).map(|()| self.change_watches(request, &state, revision));
            (watched, state, revision)
        });
        let view = self.view(&state);
        let answer = match watched {
            Ok(Ok(())) if view.cost(request) < NODES_MANY => view.answer(request),
            Ok(Ok(())) => {
                let (request, ids, session) = (request.clone(), self.ids.clone(), view.session);
                let read = move || Waited::Read(revision, View { state: &state, ids: &ids, session }.answer(&request));
                self.wait = Some(service.read_long(read).boxed());
                self.queue.set_head(Stage::Reading);
                return Ok(());
            }
            // Clients ignore this reply, and would wait for events that never come.
            Ok(Err(_)) if matches!(request, Request::SetWatches(_)) => return Err(Closed::Overflow),
            Ok(Err(code)) => Err(code),
            Err(ServiceError::Bounded { retry_after_ms, .. }) => {
                self.wait =
                    Some(sleep(Duration::from_millis(retry_after_ms.max(1))).map(|()| Ok(Waited::Rested)).boxed());
                return Ok(());
            }
            Err(_) => Err(code::NO_AUTH),
        };
        self.queue.set_head(Stage::Done(revision, answer));
        self.send_events(&state, revision)?;
        self.reply();
        Ok(())
    }

    /// Moves the answer at the head of the queue to the output.
    fn reply(&mut self) {
        let Some(Slot { xid, op, came, stage: Stage::Done(_, result), .. }) = self.queue.pop() else { return };
        let outcome = match result {
            Ok(_) => Outcome::Ok,
            Err(code::SYSTEM | code::READ_ONLY) => Outcome::Failed,
            Err(_) => Outcome::Refused,
        };
        if matches!(result, Err(code::AUTH_FAILED)) {
            (self.input_ended, self.queue) = (true, Queue::default());
        }
        Reply { xid, zxid: self.seen.cast_signed(), result }.encode(&mut self.socket.output);
        self.traffic.reply(op, outcome, came.elapsed());
    }

    /// Moves the events up to a revision to the output. `state` is at least as new.
    fn send_events(&mut self, state: &State, up_to: Revision) -> Result<(), Closed> {
        #[cfg(madsim)]
        if ringfence_probes::on(ringfence_probes::Bug::ZkOwnZxid) {
            self.seen = up_to;
        }
        self.seen = self.seen.max(up_to);
        while let Some(notice) = self.client.next_notice(self.seen)? {
            if self.may_see(&notice, state) {
                Event::encode(notice.kind, &notice.path, &mut self.socket.output);
                self.traffic.sent += 1;
            }
        }
        Ok(())
    }

    /// Checks roles and ACLs. If the node is gone, the nearest ancestor's ACL decides, except for
    /// a one-shot watch, whose read was checked.
    fn may_see(&self, Notice { kind, path, once, .. }: &Notice, state: &State) -> bool {
        let has_role = match *kind {
            event::CHILDREN => self.service.is_allowed(&Children(path)),
            event::DELETED => self.service.is_allowed(&Node(path)) || self.service.is_allowed(&Children(path)),
            _ => self.service.is_allowed(&Node(path)),
        };
        let upwards = successors(Some(&**path), |path| parent_of(path).filter(|_| !once));
        let mut errors =
            upwards.skip(usize::from(*kind == event::DELETED)).map(|path| self.view(state).readable(path).err());
        has_role && errors.find(|error| *error != Some(code::NO_NODE)).flatten().is_none()
    }
}
