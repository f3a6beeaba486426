//! The part of a connection that other tasks see: its mailbox for events, and its counters.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use ringfence_core::{Revision, SessionId, tree::Acl};

use crate::{limits::EVENT_BYTES_MAX, traffic::Traffic};

/// Why a connection closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The client disconnected, closed its session, or sent a request that makes ZooKeeper close
    /// the connection.
    ByClient,
    /// The client sent nothing for its whole timeout.
    Silent,
    /// The session expired, or moved to another connection.
    SessionGone,
    /// This member is stopping, has lost its majority, or doesn't know a write's outcome.
    Unavailable,
    /// This member installed a snapshot, so it can't deliver the events that the snapshot skipped.
    Snapshot,
    /// The connection's buffers are past their limit.
    Overflow,
    /// The connection is read-only, and the cluster accepts writes again, so the client should
    /// reconnect.
    Writable,
}

/// An event that isn't sent yet.
pub struct Notice {
    pub revision: Revision,
    /// The event type, as ZooKeeper's protocol numbers it.
    pub kind: i32,
    pub path: Arc<[u8]>,
    /// The node's ACL at the moment of the change.
    pub acl: Acl,
}

impl Notice {
    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.path.len()
    }
}

/// Unsent events, oldest first.
#[derive(Default)]
pub struct Mailbox {
    notices: VecDeque<Notice>,
    bytes: usize,
    closed: Option<Closed>,
}

/// A connected client.
pub struct Client {
    /// The random id that identifies this connection in the replicated state.
    pub connection: u64,
    pub session: SessionId,
    pub timeout: Duration,
    pub read_only: bool,
    pub address: SocketAddr,
    pub since_wall_ms: u64,
    pub traffic: Mutex<Traffic>,
    pub mailbox: Mutex<Mailbox>,
    /// Wakes the connection's task.
    pub waker: AtomicWaker,
}

impl Client {
    /// Queues an event. Closes the connection if too many events are already queued.
    pub fn notify(&self, notice: Notice) {
        let mut mailbox = self.mailbox.lock();
        if mailbox.bytes > EVENT_BYTES_MAX {
            mailbox.closed = Some(Closed::Overflow);
        } else {
            mailbox.bytes += notice.bytes();
            mailbox.notices.push_back(notice);
        }
        drop(mailbox);
        self.waker.wake();
    }

    /// Makes the connection close before its next reply.
    pub fn close(&self, why: Closed) {
        self.mailbox.lock().closed = Some(why);
        self.waker.wake();
    }

    /// Takes the oldest event, if its revision is at most `up_to`.
    pub fn next_notice(&self, up_to: Revision) -> Result<Option<Notice>, Closed> {
        let mut mailbox = self.mailbox.lock();
        let notice = mailbox.notices.pop_front_if(|notice| notice.revision <= up_to);
        mailbox.bytes -= notice.as_ref().map_or(0, Notice::bytes);
        if mailbox.notices.is_empty() {
            mailbox.notices.shrink_to(16);
        }
        mailbox.closed.map_or(Ok(notice), Err)
    }

    /// Returns the total size in bytes of the unsent events.
    pub fn notice_bytes(&self) -> Result<usize, Closed> {
        let mailbox = self.mailbox.lock();
        mailbox.closed.map_or(Ok(mailbox.bytes), Err)
    }
}
