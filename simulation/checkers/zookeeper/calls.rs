//! Pairs requests with their replies.

use std::{collections::BTreeMap, fmt};

use crate::history::{
    History, Time,
    zookeeper::{Answer, Connection, Message, Request},
};

pub(super) struct Call<'a> {
    connection: &'a Connection,
    pub xid: i32,
    pub sent: Time,
    /// The newest zxid that the client had seen when it sent the request.
    pub seen: u64,
    pub request: &'a Request,
    pub reply: Option<Reply<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Reply<'a> {
    pub at: Time,
    pub zxid: u64,
    pub answer: &'a Answer,
}

/// Returns the calls made on a connection, in the order in which they were sent.
pub(super) fn of_connection(connection: &Connection) -> Vec<Call<'_>> {
    let (mut calls, mut seen) = (Vec::new(), connection.last_zxid);
    for (at, message) in &connection.messages {
        match message {
            Message::Request { xid, request } => {
                calls.push(Call { connection, xid: *xid, sent: *at, seen, request, reply: None });
            }
            Message::Reply { xid, zxid, answer } => {
                seen = seen.max(*zxid);
                if let Some(call) = calls.iter_mut().rfind(|call| call.xid == *xid) {
                    call.reply = Some(Reply { at: *at, zxid: *zxid, answer });
                }
            }
            Message::Event(..) | Message::Owns { .. } => {}
        }
    }
    calls
}

/// Returns the calls of each session, over all of its connections.
pub(super) fn by_session(history: &History) -> impl Iterator<Item = Vec<Call<'_>>> {
    let mut sessions: BTreeMap<u64, Vec<Call<'_>>> = BTreeMap::new();
    for connection in &history.zookeeper {
        sessions.entry(connection.session).or_default().extend(of_connection(connection));
    }
    sessions.into_values()
}

impl fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: #{} {:?} → ", self.connection, self.xid, self.request)?;
        match self.reply {
            Some(Reply { zxid, answer, .. }) => write!(f, "at {zxid} {answer:?}"),
            None => f.write_str("no answer"),
        }
    }
}
