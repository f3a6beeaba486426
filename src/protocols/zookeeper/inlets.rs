//! The entry point for fuzzers.

use std::net::Ipv4Addr;

use bytes::BytesMut;
use ringfence_core::{
    Command, Entry, OpenSession, Refusal, SessionId, State,
    levels::LEVEL_TREE,
    tree::{Action, Tree, TreeOp},
};
use ringfence_zookeeper_wire::{
    ConnectRequest, ConnectResponse, FRAME_BYTES_MAX, Reply, Request, Response, take_frame,
};

use crate::{acl, reads::View, writes};

const SESSION: SessionId = SessionId(1);

/// Takes the bytes as a connection's frames, and runs their requests on a new tree.
///
/// # Panics
/// If a request or its reply changes when it is encoded and decoded.
pub fn zookeeper_requests(bytes: &[u8]) {
    let mut state = State::default();
    let found = Tree { ops: vec![TreeOp { path: "/".into(), action: Action::Found }], ..Tree::default() };
    let session = OpenSession::new(SESSION, 10_000, "");
    for command in [Command::RaiseLevel { level: LEVEL_TREE }, Command::OpenSession(session), Command::Tree(found)] {
        assert!(apply(&mut state, command).is_ok());
    }
    let (mut input, mut ids) = (BytesMut::from(bytes), acl::identities(Ipv4Addr::LOCALHOST.into(), ""));
    while let Ok(Some(body)) = take_frame(&mut input, FRAME_BYTES_MAX) {
        let _ = (ConnectRequest::decode(&body), ConnectResponse::decode(&body));
        // The import reads the replies of other servers.
        let _ = Reply::decode(&body, body.last().copied().map_or(0, i32::from));
        let Ok((xid, Ok(request))) = Request::decode(&body) else { continue };
        let (op, mut encoded) = (request.op(), BytesMut::new());
        request.encode(xid, &mut encoded);
        assert_eq!(Request::decode(&encoded.split()[4..]), Ok((xid, Ok(request.clone()))));
        let result = match request {
            Request::Auth { scheme, credentials } => {
                acl::authenticate(&mut ids, &scheme, &credentials).map(|()| Response::Empty)
            }
            write if writes::is_write(&write) => writes::translate(write, SESSION, &ids)
                .and_then(|(tree, form)| form.answer(apply(&mut state, Command::Tree(tree)).map_err(Into::into)).1),
            read => View { state: &state, ids: &ids, session: Some(SESSION) }.answer(&read),
        };
        let reply = Reply { xid: 1, zxid: 1, result };
        reply.encode(&mut encoded);
        assert_eq!(Reply::decode(&encoded[4..], op), Ok(reply));
    }
}

fn apply(state: &mut State, command: Command) -> Result<ringfence_core::Reply, Refusal> {
    state.apply(&Entry { clock_ms: 0, wall_ms: 0, requests: vec![command.into()] }).replies.remove(0)
}
