//! Samples of each command, reply and refusal, for tests of the storage and wire formats. The raft
//! crate's tests include this file too.

use bytes::Bytes;
use ringfence_core::{
    Claim, ClaimView, Command, Compare, Delete, KeyVersion, Mode, Op, OpReply, OpenSession, Put, Refusal, Relation,
    Reply, SessionId, Span, Target, Txn, TxnReply, Which,
    query::{Range, RangeAnswer, Select},
};

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn range(select: Select) -> Range {
    Range { limit: 7, keys_only: true, revision: 3, descending: true, ..Range::new(select) }
}

pub fn txn() -> Txn {
    let targets = [
        Target::Value(bytes("v")),
        Target::Value(Bytes::new()),
        Target::CreateRevision(0),
        Target::ModRevision(u64::MAX),
        Target::Version(3),
        Target::Session(4),
        Target::Holds(5),
    ];
    let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
    let compare = targets
        .into_iter()
        .zip(relations.into_iter().cycle())
        .map(|(target, relation)| Compare::new(bytes("k"), relation, target))
        .collect();
    let spans =
        [Span::Key(bytes("k")), Span::Between { start: bytes("a"), end: bytes("b") }, Span::Prefix(Bytes::new())];
    let mut then = vec![
        Op::Put(Put { session: Some(SessionId(1)), sequential: true, ..Put::new("k", "v") }),
        Op::Put(Put { prev: true, ..Put::new("k", "") }),
        Op::Range(range(Select::Children(bytes("/a")))),
    ];
    for span in spans {
        then.push(Op::Delete(Delete { prev: true, ..Delete::new(span.clone()) }));
        then.push(Op::Range(range(Select::Span(span))));
    }
    Txn { compare, otherwise: then.iter().rev().cloned().collect(), then }
}

/// Returns a sample of each kind of command.
pub fn commands() -> Vec<Command> {
    let (name, session) = (bytes("name"), SessionId(i64::MAX as u64));
    let mut commands = vec![
        Command::Txn(Txn::default()),
        Command::Txn(txn()),
        Command::Compact { revision: 9 },
        Command::RaiseLevel { level: 3 },
        Command::OpenSession(OpenSession::new(session, 500, "ü")),
        Command::RenewSessions { ids: vec![session, SessionId(1)] },
        Command::RenewSessions { ids: Vec::new() },
        Command::CloseSession { id: session },
        Command::ForceRelease { name: name.clone(), token: 4, reason: String::new() },
        Command::Proclaim { name: name.clone(), session, token: 4, value: bytes("v") },
    ];
    for mode in [Mode::Exclusive, Mode::Shared, Mode::Semaphore(3)] {
        commands.push(Command::Claim(Claim {
            name: name.clone(),
            session,
            suffix: bytes("s"),
            mode,
            value: bytes("v"),
            attempt: u64::MAX,
            call: 0,
            only_if_free: mode == Mode::Shared,
        }));
    }
    let suffix = Bytes::new();
    for which in [Which::Token(1), Which::Suffix(bytes("s")), Which::Attempt { suffix, attempt: 2 }] {
        commands.push(Command::Release { name: name.clone(), session, which });
    }
    commands
}

pub fn key() -> KeyVersion {
    KeyVersion {
        key: bytes("k"),
        value: bytes("v"),
        create_revision: 1,
        mod_revision: 2,
        version: 3,
        session: Some(SessionId(4)),
        wall_ms: 5,
        claim: true,
        deleted: false,
    }
}

pub fn claim() -> ClaimView {
    ClaimView {
        name: bytes("n"),
        key: bytes("k"),
        session: SessionId(1),
        session_owner: "o".to_owned(),
        suffix: bytes("s"),
        token: 2,
        mode: Mode::Semaphore(1),
        owner: true,
        value: bytes("v"),
        claimed_wall_ms: 3,
        granted_wall_ms: 0,
        mod_revision: 4,
    }
}

/// Returns a sample of each kind of reply and refusal.
pub fn results() -> Vec<Result<Reply, Refusal>> {
    let unbound = KeyVersion { session: None, ..key() };
    let results = vec![
        OpReply::Put { key: bytes("k"), prev: None },
        OpReply::Put { key: bytes("k"), prev: Some(key()) },
        OpReply::Delete { deleted: 2, prev: vec![key(), unbound] },
        OpReply::Range(RangeAnswer { keys: vec![key()], more: true, count: 9 }),
    ];
    let (id, text) = (SessionId(8), || "text".to_owned());
    vec![
        Ok(Reply::Txn(TxnReply { succeeded: true, revision: 3, results })),
        Ok(Reply::Compacted),
        Ok(Reply::SessionOpened { id, ttl_ms: 1 }),
        Ok(Reply::SessionsRenewed(vec![Some(500), None, Some(1)])),
        Ok(Reply::SessionClosed { deleted: 3 }),
        Ok(Reply::Claimed(claim())),
        Ok(Reply::Released(claim())),
        Ok(Reply::Proclaimed),
        Ok(Reply::LevelRaised { level: 3 }),
        Err(Refusal::LimitExceeded { what: text(), limit: 1, actual: 2 }),
        Err(Refusal::InvalidKey(text())),
        Err(Refusal::InvalidName(text())),
        Err(Refusal::InvalidRange(text())),
        Err(Refusal::InvalidArgument(text())),
        Err(Refusal::DuplicateKey(text())),
        Err(Refusal::TtlOutOfRange { min_ms: 1, max_ms: 2, actual_ms: 3 }),
        Err(Refusal::SessionUnknown(id)),
        Err(Refusal::SessionExpired(id)),
        Err(Refusal::SessionExists(id)),
        Err(Refusal::RevisionCompacted { requested: 1, compacted: 2 }),
        Err(Refusal::RevisionFuture { requested: 2, newest: 1 }),
        Err(Refusal::KeyIsClaim(text())),
        Err(Refusal::KeyNotClaim(text())),
        Err(Refusal::LockHeld { owner: id, token: 4 }),
        Err(Refusal::PermitsMismatch { expected: 1, actual: 2 }),
        Err(Refusal::ModeMismatch),
        Err(Refusal::TokenStale { token: 0 }),
        Err(Refusal::NotOwner(text())),
        Err(Refusal::SequenceTooOld { sequence: 1, oldest: 2 }),
        Err(Refusal::SequenceReused { sequence: 3 }),
        Err(Refusal::ReplyNotKept { revision: 4, succeeded: true }),
    ]
}
