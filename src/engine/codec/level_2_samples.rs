//! Samples of each command, field, reply and refusal that feature level 2 added, for tests of the
//! storage and wire formats. The raft crate's tests include this file too.

use bytes::Bytes;
use ringfence_core::{
    Caller, Command, Compare, Delete, Op, OpReply, OpenSession, Put, PutClaim, Refusal, Relation, Reply, Request,
    SessionId, SessionKind, Span, Target, Txn, TxnReply,
    access::{AccessChange, Rights, Role, Rule, User},
    query::{Filter, Range, Select, Sort},
};

fn txn() -> Txn {
    let spans =
        [Span::Prefix(Bytes::new()), Span::From("a".into()), Span::Between { start: "b".into(), end: "a".into() }];
    let compare = spans.map(|span| Compare {
        span,
        value_required: true,
        ..Compare::new(Bytes::new(), Relation::Less, Target::Value("v".into()))
    });
    let put = Put::new("k", "v");
    let mut then = vec![
        Op::Put(Put { keep_value: true, claim: PutClaim::Change, ..put.clone() }),
        Op::Put(Put { keep_session: true, claim: PutClaim::Join, ..put.clone() }),
        Op::Put(Put { anew: true, ..put }),
        Op::Delete(Delete { release_claims: true, ..Delete::new(Span::From(Bytes::new())) }),
    ];
    for sort in [Sort::Version, Sort::CreateRevision, Sort::ModRevision, Sort::Value] {
        let filter = Filter { create_revision: (0, 0), mod_revision: (3, u64::MAX) };
        then.push(Op::Range(Range {
            sort,
            filter,
            whole: true,
            limit: usize::MAX,
            ..Range::new(Select::Span(Span::From("x".into())))
        }));
    }
    let inner = Txn { otherwise: then.clone(), ..Txn::default() };
    then.push(Op::Txn(Txn { then: vec![Op::Txn(inner)], ..Txn::default() }));
    Txn { compare: compare.to_vec(), then, otherwise: Vec::new() }
}

pub fn user() -> User {
    User { name: "alice".to_owned(), password: "hash".into(), roles: vec!["reader".to_owned(), String::new()] }
}

pub fn role() -> Role {
    let rights = [
        Rights { read: true, ..Rights::default() },
        Rights { write: true, ..Rights::default() },
        Rights { lock: true, ..Rights::default() },
        Rights { admin: true, ..Rights::default() },
    ];
    let rules = rights.map(|rights| Rule { span: Span::From("a".into()), rights });
    Role { name: "reader".to_owned(), rules: rules.to_vec() }
}

fn commands() -> Vec<Command> {
    let id = SessionId(7);
    let open = |kind| OpenSession { kind, principal: "alice".to_owned(), ..OpenSession::new(id, 500, "app") };
    vec![
        Command::Txn(txn()),
        Command::AdvanceRevision { to: 0 },
        Command::AdvanceRevision { to: 1 << 62 },
        Command::OpenSession(open(SessionKind::Lease)),
        Command::OpenSession(OpenSession {
            password: "hash".into(),
            connection: u64::MAX,
            ..open(SessionKind::Attached)
        }),
        Command::AttachSession { id, password: "hash".into(), connection: 3 },
        Command::SetPermits { name: "pool".into(), permits: 0 },
        Command::ChangeAccess(AccessChange::PutUser(user())),
        Command::ChangeAccess(AccessChange::DeleteUser("alice".to_owned())),
        Command::ChangeAccess(AccessChange::PutRole(role())),
        Command::ChangeAccess(AccessChange::DeleteRole("reader".to_owned())),
        Command::ChangeAccess(AccessChange::Enforce(false)),
    ]
}

/// Returns a request for each new command, plus some requests that name a caller or a connection.
pub fn requests() -> Vec<Request> {
    let mut requests: Vec<Request> = commands().into_iter().map(Request::from).collect();
    let compact = Command::Compact { revision: 1 };
    requests.push(Request { connection: u64::MAX, ..compact.clone().into() });
    // Encoding must keep an anonymous caller distinct from no caller.
    requests.push(Request { by: Some(Caller::default()), ..compact.clone().into() });
    let by = Some(Caller::new("alice", 3));
    requests.push(Request { by, ..compact.into() });
    requests
}

/// Returns a sample of each reply and refusal that level 2 added.
pub fn results() -> Vec<Result<Reply, Refusal>> {
    let inner = TxnReply { succeeded: true, revision: 3, results: vec![OpReply::Put { key: "k".into(), prev: None }] };
    let outer = TxnReply { succeeded: false, revision: 3, results: vec![OpReply::Txn(inner)] };
    vec![
        Ok(Reply::Txn(outer)),
        Ok(Reply::RevisionAdvanced { revision: 5 }),
        Ok(Reply::SessionAttached { ttl_ms: 500, sequence: 6 }),
        Ok(Reply::PermitsSet),
        Ok(Reply::AccessChanged { revision: 3 }),
        Err(Refusal::LevelTooLow { needed: 2, level: 1 }),
        Err(Refusal::KeyAbsent("k".to_owned())),
        Err(Refusal::PasswordWrong(SessionId(7))),
        Err(Refusal::RulesChanged { rules: 3 }),
        Err(Refusal::UserUnknown("alice".to_owned())),
        Err(Refusal::RoleUnknown("reader".to_owned())),
        Err(Refusal::LocksOut),
        Err(Refusal::AttachedElsewhere(SessionId(7))),
        Err(Refusal::PredecessorMissing { sequence: 3, last: 1 }),
    ]
}
