//! Fuzz targets: feed arbitrary bytes to the parsers of etcd requests.

use prost::Message;
use ringfence_codec::fuzzing::{apply, survives_a_snapshot};
use ringfence_core::{Command, Entry, Op, OpenSession, Request, SessionId, State, Txn, levels::LEVEL_NEWEST};
use ringfence_service::writes::Write as _;

use crate::{
    gateway::{codec, descriptors, paths},
    kv::requests,
    proto::etcdserverpb as pb,
};

/// The calls that the fuzzer runs against the state. The first byte of a binary request selects
/// one.
const CALLS: [&str; 5] = ["kv/range", "kv/put", "kv/deleterange", "kv/txn", "lease/grant"];

/// Runs the bytes as protobuf requests. Each request starts with one byte that selects the call and
/// one byte that gives the request's length.
pub fn etcd_requests(mut bytes: &[u8]) {
    let mut state = State::default();
    while let [call, length, rest @ ..] = bytes {
        let (message, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        run(&mut state, CALLS[usize::from(*call) % CALLS.len()], message);
        bytes = rest;
    }
    survives_a_snapshot(&state);
}

/// Runs the bytes as JSON requests, one per line: the path after `/v3/`, a space, and the body.
pub fn etcd_json(bytes: &[u8]) {
    let mut state = State::default();
    for line in String::from_utf8_lossy(bytes).lines() {
        let (path, json) = line.split_once(' ').unwrap_or((line, "{}"));
        let Some(method) = paths::method(descriptors(), path) else { continue };
        if let Ok(message) = codec::from_json(method.input(), json.as_bytes()) {
            assert!(codec::to_json(&message).is_ok(), "a message that was read can be written");
            run(&mut state, path, &message.encode_to_vec());
        }
    }
    survives_a_snapshot(&state);
}

fn run(state: &mut State, call: &str, message: &[u8]) {
    let Some(request) = command(call, message).map(Request::from) else { return };
    if ringfence_service::member::check(&request, LEVEL_NEWEST).is_ok() {
        apply(state, &Entry { clock_ms: 1, wall_ms: 1, requests: vec![request] });
    }
}

fn command(call: &str, message: &[u8]) -> Option<Command> {
    Some(match call {
        "kv/range" => {
            let range = requests::range(Message::decode(message).ok()?).ok()?;
            Command::Txn(Txn { then: vec![Op::Range(range)], ..Txn::default() })
        }
        "kv/put" => requests::put(Message::decode(message).ok()?, &[]).ok()?.command(),
        "kv/deleterange" => requests::delete(Message::decode(message).ok()?).ok()?.command(),
        "kv/txn" => Command::Txn(requests::txn(Message::decode(message).ok()?).ok()?),
        "lease/grant" => {
            let id: SessionId = requests::lease(pb::LeaseGrantRequest::decode(message).ok()?.id).ok()??;
            Command::OpenSession(OpenSession::new(id, 10_000, String::new()))
        }
        _ => return None,
    })
}
