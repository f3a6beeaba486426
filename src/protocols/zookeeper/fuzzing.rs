//! The entry point for fuzzers.

use std::net::Ipv4Addr;

use bytes::BytesMut;
use ringfence_core::{
    Command, Entry, OpenSession, Refusal, SessionId, State,
    levels::LEVEL_LARGE_TREE,
    limits::CONTAINER_END_MS,
    tree::{Action, Tree, TreeOp},
};
use ringfence_zookeeper_wire::{
    ConnectRequest, ConnectResponse, FRAME_BYTES_MAX, Reply, Request, Response, code, take_frame,
};

use crate::{
    login::{Login, Logins},
    reads::View,
    sasl::SaslUsers,
    writes::{self, Writer},
};

const SESSION: SessionId = SessionId(1);

/// Takes the bytes as a connection's frames, and runs their requests on a new tree.
///
/// # Panics
/// If a request or its reply changes when it is encoded and decoded.
pub fn zookeeper_requests(bytes: &[u8]) {
    let mut state = State::default();
    let found = Tree { ops: vec![TreeOp { path: "/".into(), action: Action::Found }], ..Tree::default() };
    let session = OpenSession::new(SESSION, 10_000, "");
    for command in
        [Command::RaiseLevel { level: LEVEL_LARGE_TREE }, Command::OpenSession(session), Command::Tree(found)]
    {
        assert!(apply(&mut state, command).is_ok());
    }
    let _ = SaslUsers::from_jaas("", &String::from_utf8_lossy(bytes));
    let logins = Logins {
        sasl_users: SaslUsers::from_jaas("", "Server { Module required user_a=b; };").ok(),
        ..Logins::default()
    };
    let (mut input, mut login) = (BytesMut::from(bytes), Login::new(Ipv4Addr::LOCALHOST.into(), None, &logins));
    while let Ok(Some(body)) = take_frame(&mut input, FRAME_BYTES_MAX) {
        let _ = (ConnectRequest::decode(&body), ConnectResponse::decode(&body));
        // Fuzz the decoding of replies too, because the import tool decodes replies from real
        // ZooKeeper servers.
        let _ = Reply::decode(&body, body.last().copied().map_or(0, i32::from));
        let Ok((xid, Ok(request))) = Request::decode(&body) else { continue };
        let (op, mut encoded) = (request.op(), BytesMut::new());
        request.encode(xid, &mut encoded);
        assert_eq!(Request::decode(&encoded.split()[4..]), Ok((xid, Ok(request.clone()))));
        let result = match request {
            Request::Auth { scheme, credentials } => {
                login.authenticate(&scheme, &credentials, &logins).map(|()| Response::Empty).map_err(|why| why.code())
            }
            Request::Sasl { token } => login
                .sasl(&token, &logins, ringfence_core::levels::LEVEL_NEWEST)
                .map(Response::Token)
                .map_err(|_| code::AUTH_FAILED),
            write if writes::is_write(&write) => Writer::new(SESSION, &login.ids, CONTAINER_END_MS)
                .translate(write, None)
                .and_then(|(tree, form)| form.answer(apply(&mut state, Command::Tree(tree)).map_err(Into::into)).1),
            read => View { state: &state, ids: &login.ids, session: Some(SESSION) }.answer(&read),
        };
        let reply = Reply { xid: 1, zxid: 1, result };
        reply.encode(&mut encoded);
        assert_eq!(Reply::decode(&encoded[4..], op), Ok(reply));
    }
}

fn apply(state: &mut State, command: Command) -> Result<ringfence_core::Reply, Refusal> {
    state.apply(&Entry { clock_ms: 0, wall_ms: 0, requests: vec![command.into()] }).replies.remove(0)
}
