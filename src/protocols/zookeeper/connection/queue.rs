//! A connection's unanswered requests, and the rule by which writes overtake waiting reads.

#[cfg(madsim)]
#[path = "mistakes.rs"]
mod mistakes;

use std::collections::{BTreeSet, VecDeque};

use ringfence_core::{Command, Reply, Revision};
use ringfence_replica::tunable;
use ringfence_service::ServiceError;
use ringfence_zookeeper_wire::{Create, Malformed, Request, code, op};
use tokio::time::Instant;

use crate::{
    limits::{GROUP_BYTES_MAX, GROUP_REQUESTS_MAX, QUEUE_BYTES_MAX, QUEUE_REQUESTS_MAX},
    quotas::{Check, Verdict},
    reads::Answer,
    writes::{self, Form, Writer},
};

/// An unanswered request.
pub struct Slot {
    pub xid: i32,
    pub op: i32,
    /// The request's position on its connection, counting from 1.
    pub number: u64,
    pub arrived: Instant,
    pub stage: Stage,
    bytes: usize,
}

pub enum Stage {
    /// Any request but a write. It runs when it reaches the head of the queue.
    Read(Request),
    /// A long read that has taken its copy of the state and runs on another thread.
    Reading,
    /// A write that waits to be proposed with the next group.
    Write(Request),
    /// A write in flight.
    Sent(Form),
    /// The answer is ready. Also holds a revision that this member has applied.
    Done(Revision, Answer),
}

#[derive(Default)]
pub struct Queue {
    slots: VecDeque<Slot>,
    bytes: usize,
    /// The number of the newest request.
    pub newest: u64,
    /// The number of the newest write.
    newest_write: u64,
    /// The number of the newest write that was sent to the log.
    newest_sent: u64,
}

impl Queue {
    pub fn slots(&self) -> &VecDeque<Slot> {
        &self.slots
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_full(&self) -> bool {
        self.slots.len() >= tunable("zookeeper-queue-requests", QUEUE_REQUESTS_MAX) || self.bytes >= QUEUE_BYTES_MAX
    }

    /// Whether new events must be held back. They must if the next reply may have an older revision
    /// than the applied state, because that reply has to be sent before the newer events.
    pub fn holds_events(&self) -> bool {
        self.slots.front().is_some_and(|head| head.number <= self.newest_sent || matches!(head.stage, Stage::Reading))
    }

    pub fn push(&mut self, xid: i32, request: Result<Request, Malformed>, arrived: Instant, read_only: bool) {
        self.newest += 1;
        let op = request.as_ref().map_or(op::ERROR, Request::op);
        let bytes = size_of::<Slot>() + request.as_ref().map_or(0, Request::heap_bytes);
        let stage = match request {
            Err(_) => Stage::Done(0, Err(code::MARSHALLING)),
            Ok(request) if read_only && (op == op::SYNC || writes::is_write(&request)) => {
                Stage::Done(0, Err(code::READ_ONLY))
            }
            Ok(request) if writes::is_write(&request) => {
                self.newest_write = self.newest;
                Stage::Write(request)
            }
            Ok(request) => Stage::Read(request),
        };
        self.bytes += bytes;
        self.slots.push_back(Slot { xid, op, number: self.newest, arrived, stage, bytes });
    }

    /// Replaces the stage of the first request, and returns the previous stage.
    pub fn set_head(&mut self, stage: Stage) -> Option<Stage> {
        self.slots.front_mut().map(|head| std::mem::replace(&mut head.stage, stage))
    }

    pub fn pop(&mut self) -> Option<Slot> {
        let slot = self.slots.pop_front()?;
        self.bytes -= slot.bytes;
        if self.slots.is_empty() {
            self.slots.shrink_to(GROUP_REQUESTS_MAX);
        }
        Some(slot)
    }

    /// Takes up to `count` writes, which [`Self::count_ready`] has counted. Invalid writes are
    /// answered here, and not returned.
    pub fn next_group(&mut self, count: usize, writer: &mut Writer<'_>, quotas: &mut Check<'_>) -> Vec<Command> {
        let (mut commands, mut bytes) = (Vec::with_capacity(count), 0);
        for slot in self.slots.iter_mut().filter(|slot| matches!(slot.stage, Stage::Write(_))).take(count) {
            #[cfg(madsim)]
            ringfence_probes::plant!(ZkLocalSequence => slot.number_locally());
            let Stage::Write(write) = &slot.stage else { continue };
            let over_quota = match quotas.next(write) {
                Verdict::Fits => None,
                Verdict::Exceeds(index, limit) => Some((index, limit)),
                Verdict::Later => break,
            };
            self.newest_sent = slot.number;
            match std::mem::replace(&mut slot.stage, Stage::Sent(Form::single(slot.op))) {
                Stage::Write(write) if slot.op != op::CLOSE_SESSION => match writer.translate(write, over_quota) {
                    Ok((tree, form)) => {
                        bytes += tree.bytes() + size_of_val(&tree.ops[..]);
                        commands.push(Command::Tree(tree));
                        slot.stage = Stage::Sent(form);
                    }
                    Err(code) => slot.stage = Stage::Done(0, Err(code)),
                },
                _ => commands.push(Command::CloseSession { id: writer.session }),
            }
            if bytes >= GROUP_BYTES_MAX {
                break;
            }
        }
        #[cfg(madsim)]
        ringfence_probes::plant!(ZkGroupReversed => commands.reverse());
        commands
    }

    /// Counts the queued writes that can be sent now. Stops at the first write whose effect an
    /// earlier request must not see.
    pub fn count_ready(&self) -> usize {
        if self.newest_write == self.newest_sent {
            return 0;
        }
        let (mut read, mut count) = (BTreeSet::new(), 0);
        for (index, slot) in self.slots.iter().enumerate() {
            match &slot.stage {
                Stage::Read(request) if !note_paths(request, &mut read) => break,
                Stage::Write(Request::CloseSession) if index > 0 => break,
                Stage::Write(request)
                    if count == tunable("zookeeper-group-requests", GROUP_REQUESTS_MAX)
                        || changes_any(request, &read) =>
                {
                    break;
                }
                Stage::Write(_) => count += 1,
                _ => {}
            }
        }
        count
    }

    /// Stores each reply in the slot of the in-flight write that it answers.
    pub fn finish_group(&mut self, replies: Vec<Result<Reply, ServiceError>>) {
        let mut replies = replies.into_iter();
        #[cfg(madsim)]
        ringfence_probes::plant!(ZkGroupReversed => replies.as_mut_slice().reverse());
        for slot in self.slots.iter_mut().take_while(|slot| slot.number <= self.newest_sent) {
            if let Stage::Sent(form) = &slot.stage {
                let (revision, answer) = form.answer(replies.next().unwrap_or(Err(ServiceError::UnexpectedReply)));
                slot.stage = Stage::Done(revision, answer);
            }
        }
    }
}

/// Adds the paths that a request reads to `read`. Returns false if no write at all may overtake the
/// request.
fn note_paths<'a>(request: &'a Request, read: &mut BTreeSet<&'a str>) -> bool {
    match request {
        Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::GetAcl { path }
        | Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. } => {
            read.insert(path);
            true
        }
        Request::MultiRead(parts) => parts.iter().all(|part| note_paths(part, read)),
        Request::Sync { .. } => true,
        _ => false,
    }
}

/// Whether a write may change one of these nodes, or its list of children.
fn changes_any(write: &Request, read: &BTreeSet<&str>) -> bool {
    #[cfg(madsim)]
    ringfence_probes::plant!(ZkWriteOvertakesRead => return false);
    let has_parent = |path: &str| path.rfind('/').is_some_and(|slash| read.contains(&path[..slash.max(1)]));
    match write {
        // A sequential create gives only a prefix of the new node's path.
        Request::Create(create) if matches!(writes::mode(create), Ok((_, true))) => {
            let prefix = create.path.as_str();
            has_parent(prefix) || read.range(prefix..).next().is_some_and(|path| path.starts_with(prefix))
        }
        Request::Create(Create { path, .. }) | Request::Delete { path, .. } => {
            has_parent(path) || read.contains(path.as_str())
        }
        Request::SetData { path, .. } | Request::SetAcl { path, .. } => read.contains(path.as_str()),
        Request::Multi(parts) => parts.iter().any(|part| changes_any(part, read)),
        _ => false,
    }
}
