//! Parses a script's line into requests, or answers its query.

use std::error::Error;

use bytes::Bytes;
use ringfence_core::access::{Access, AccessChange, Allowed, Rights, Role, Rule, User};
use ringfence_core::calls::{Call, CallClaims};
use ringfence_core::query::{
    CallsOf, Changes, ClaimByKey, EndOf, Filter, KeyHistory, Memory, Owner, Queue, Queues, Range, ReadTxn, Select,
    Session, Sessions, Sort, Stats,
};
use ringfence_core::{
    Caller, Claim, Command, Compare, Delete, Mode, Op, OpenSession, Opener, Put, PutClaim, PutEnd, Relation, Request,
    RequestId, SessionId, SessionKind, SetEnd, State, Target, Txn, Which, WriteId, Writer,
};

use crate::words::{Parsed, Words, bytes, flags, key_number, number, span, word};
use crate::{output, tree};

/// Parses a request, and repeats it `count` times, with consecutive sequence numbers. Sessions that
/// it opens get consecutive ids.
pub fn requests(name: &str, args: &mut Words<'_>) -> Parsed<Vec<Request>> {
    let id = args.take_key("request").map(request_id).transpose()?;
    let by = args.take_key("by").map(caller).transpose()?;
    let connection = key_number(args, "over")?.unwrap_or(0);
    let write_id = args.take_key("write").map(write_id).transpose()?;
    let writer = args.take_key("from").map(writer).transpose()?;
    let first = Request { id, write_id, by, writer, connection, ..command(name, args)?.into() };
    let count = key_number(args, "count")?.unwrap_or(1);
    let mut requests = vec![first; count as usize];
    for (at, request) in requests.iter_mut().enumerate() {
        if let Some(id) = &mut request.id {
            id.sequence += at as u64;
        }
        if let Some(id) = &mut request.write_id {
            id.random += at as u64;
        }
        if let Command::OpenSession(session) = &mut request.command {
            session.id.0 += at as u64;
        }
    }
    Ok(requests)
}

/// Parses `<principal>/<revision of the rules>`.
fn caller(text: &str) -> Parsed<Caller> {
    let (principal, rules) = text.rsplit_once('/').ok_or("a caller is <principal>/<revision of the rules>")?;
    let (principal, is_machine) = if principal == "machine" { ("", true) } else { (principal, false) };
    Ok(Caller { is_machine, ..Caller::new(principal, rules.parse()?) })
}

/// Parses a list of rights, such as `read,write`.
fn rights(text: &str) -> Rights {
    let has = |right| text.split(',').any(|word| word == right);
    Rights { read: has("read"), write: has("write"), lock: has("lock"), admin: has("admin") }
}

fn access_change(name: &str, args: &mut Words<'_>) -> Parsed<AccessChange> {
    let password = bytes(args.take_key("password").unwrap_or_default());
    let subject = String::from_utf8(bytes(word(args)?).to_vec())?;
    let rest = std::iter::from_fn(|| args.next_pos());
    Ok(match name {
        "user" => AccessChange::PutUser(User { name: subject, password, roles: rest.map(str::to_owned).collect() }),
        "add-password" => AccessChange::AddPassword { user: subject, password },
        "retire-password" => AccessChange::RetirePassword(subject),
        "delete-user" => AccessChange::DeleteUser(subject),
        "role" => {
            let rules = rest.map(|rule| {
                let (allowed, keys) = rule.split_once(' ').ok_or("a rule is <rights> <keys>")?;
                Ok::<_, Box<dyn Error>>(Rule { span: span(keys), rights: rights(allowed) })
            });
            AccessChange::PutRole(Role { name: subject, rules: rules.collect::<Result<_, _>>()? })
        }
        "delete-role" => AccessChange::DeleteRole(subject),
        _ => AccessChange::Enforce(subject == "on"),
    })
}

/// Parses `<session>/<sequence>`.
fn request_id(text: &str) -> Parsed<RequestId> {
    let (session, sequence) = text.split_once('/').ok_or("a request is <session>/<sequence>")?;
    Ok(RequestId { session: SessionId(session.parse()?), sequence: sequence.parse()? })
}

/// Parses `<revision>/<random number>`.
fn write_id(text: &str) -> Parsed<WriteId> {
    let (revision, random) = text.split_once('/').ok_or("a write is <revision>/<random number>")?;
    Ok(WriteId { revision: revision.parse()?, random: random.parse()? })
}

fn command(name: &str, args: &mut Words<'_>) -> Parsed<Command> {
    Ok(match name {
        "put" => alone(Op::Put(put(args)?)),
        "delete" => alone(delete(args)?),
        "end" => alone(end(args)?),
        "tree" => Command::Tree(tree::parse(args)?),
        "txn" => Command::Txn(txn(args)?),
        "compact" => Command::Compact { revision: number(args)? },
        "open" => {
            let ttl_ms = key_number(args, "ttl")?.unwrap_or(10_000);
            let owner = args.take_key("owner").unwrap_or("app");
            let owner = String::from_utf8(bytes(owner).to_vec())?;
            let principal = String::from_utf8(bytes(args.take_key("principal").unwrap_or_default()).to_vec())?;
            let password = bytes(args.take_key("password").unwrap_or_default());
            let connection = key_number(args, "connection")?.unwrap_or(0);
            let id = SessionId(number(args)?);
            let [lease, attached, anonymous, machine] = flags(args, ["lease", "attached", "anonymous", "machine"])?;
            let opener = anonymous.then_some(Opener::Anonymous).or(machine.then_some(Opener::Machine));
            let kind = match (lease, attached) {
                (true, _) => SessionKind::Lease,
                (_, true) => SessionKind::Attached,
                _ => SessionKind::Own,
            };
            Command::OpenSession(OpenSession { id, ttl_ms, owner, principal, opener, kind, password, connection })
        }
        "renew" => {
            let ids: Result<Vec<u64>, _> = std::iter::from_fn(|| args.next_pos()).map(str::parse).collect();
            Command::RenewSessions { ids: ids?.into_iter().map(SessionId).collect() }
        }
        "attach" => {
            let password = bytes(args.take_key("password").unwrap_or_default());
            let connection = key_number(args, "connection")?.unwrap_or(0);
            Command::AttachSession { id: SessionId(number(args)?), password, connection }
        }
        "adopt" => {
            let connection = key_number(args, "connection")?.unwrap_or(0);
            let id = SessionId(number(args)?);
            Command::AdoptSession { id, connection, principal: word(args)?.to_owned() }
        }
        "close" => Command::CloseSession { id: SessionId(number(args)?) },
        "advance" => Command::AdvanceRevision { to: args.next_pos().map_or(Ok(0), str::parse)? },
        "user" | "add-password" | "retire-password" | "delete-user" | "role" | "delete-role" | "enforce" => {
            Command::ChangeAccess(access_change(name, args)?)
        }
        "raise-level" => Command::RaiseLevel { level: u32::try_from(number(args)?)? },
        "set-instance" => Command::SetInstance { instance: number(args)? },
        "claim" => Command::Claim(claim(args, false)?),
        "try" => Command::Claim(claim(args, true)?),
        "release" => release(args)?,
        "withdraw" => Command::Withdraw(call_claims(args)?),
        "requeue" => Command::Requeue(call_claims(args)?),
        "force-release" => Command::ForceRelease {
            name: bytes(word(args)?),
            token: number(args)?,
            reason: String::from_utf8(bytes(args.next_pos().unwrap_or_default()).into())?,
        },
        "set-permits" => Command::SetPermits { name: bytes(word(args)?), permits: u32::try_from(number(args)?)? },
        "proclaim" => {
            let session = session(args)?;
            Command::Proclaim { name: bytes(word(args)?), session, token: number(args)?, value: bytes(word(args)?) }
        }
        other => return Err(format!("unknown command {other}").into()),
    })
}

fn alone(op: Op) -> Command {
    Command::Txn(Txn { then: vec![op], ..Txn::default() })
}

fn session(args: &mut Words<'_>) -> Parsed<SessionId> {
    Ok(SessionId(key_number(args, "session")?.ok_or("session=… is missing")?))
}

fn put(args: &mut Words<'_>) -> Parsed<Put> {
    let session = key_number(args, "session")?.map(SessionId);
    let key = bytes(word(args)?);
    let value = if args.plain.front() == Some(&"keep-value") { Bytes::new() } else { bytes(word(args)?) };
    let flags = flags(args, ["sequential", "prev", "keep-value", "keep-session", "claim", "change-claim", "anew"])?;
    let [sequential, prev, keep_value, keep_session, joins, changes, anew] = flags;
    let claim = match (joins, changes) {
        (true, _) => PutClaim::Join,
        (_, true) => PutClaim::Change,
        _ => PutClaim::Refuse,
    };
    let end = match args.take_key("end") {
        None => PutEnd::Never,
        Some("keep") => PutEnd::Keep,
        Some(ms) => PutEnd::AfterMs(ms.parse()?),
    };
    Ok(Put { key, value, session, sequential, prev, keep_value, keep_session, claim, anew, end })
}

fn end(args: &mut Words<'_>) -> Parsed<Op> {
    Ok(Op::End(SetEnd { key: bytes(word(args)?), after_ms: args.next_pos().map(str::parse).transpose()? }))
}

fn delete(args: &mut Words<'_>) -> Parsed<Op> {
    let span = span(word(args)?);
    let [prev, release_claims] = flags(args, ["prev", "release"])?;
    Ok(Op::Delete(Delete { span, prev, release_claims }))
}

fn claim(args: &mut Words<'_>, only_if_free: bool) -> Parsed<Claim> {
    let name = bytes(word(args)?);
    let [shared] = flags(args, ["shared"])?;
    let permits = args.take_key("permits").map(str::parse).transpose()?;
    Ok(Claim {
        name,
        session: session(args)?,
        suffix: bytes(args.take_key("suffix").unwrap_or_default()),
        mode: permits.map_or(if shared { Mode::Shared } else { Mode::Exclusive }, Mode::Semaphore),
        value: bytes(args.take_key("value").unwrap_or_default()),
        attempt: key_number(args, "attempt")?.unwrap_or(0),
        call: key_number(args, "call")?.unwrap_or(0),
        only_if_free,
    })
}

/// Parses the claims of a call. The names of a set are joined by `+`.
fn call_claims(args: &mut Words<'_>) -> Parsed<CallClaims> {
    let call = Call { id: key_number(args, "call")?.unwrap_or(0), attempt: key_number(args, "attempt")?.unwrap_or(0) };
    Ok(CallClaims {
        names: word(args)?.split('+').map(bytes).collect(),
        session: session(args)?,
        suffix: bytes(""),
        call,
    })
}

fn release(args: &mut Words<'_>) -> Parsed<Command> {
    let session = session(args)?;
    let suffix = args.take_key("suffix").map(bytes);
    let which = match (key_number(args, "token")?, key_number(args, "attempt")?) {
        (Some(token), _) => Which::Token(token),
        (None, Some(attempt)) => Which::Attempt { suffix: suffix.unwrap_or_default(), attempt },
        (None, None) => Which::Suffix(suffix.unwrap_or_default()),
    };
    Ok(Command::Release { name: bytes(word(args)?), session, which })
}

/// Parses a transaction. Each argument is one part: `"if version a = 1"`, `"then put a 1"`,
/// `"else get a"`.
fn txn(args: &mut Words<'_>) -> Parsed<Txn> {
    txn_parts(std::iter::from_fn(|| args.next_pos()))
}

/// Parses a nested transaction: `{if version a = 1; then put a 1; else get a}`.
fn inner_txn(text: &str) -> Parsed<Txn> {
    let inner =
        text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).ok_or("a transaction stands in braces")?;
    let mut depth = 0_i32;
    let parts = inner.split(|character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ';' && depth == 0
    });
    txn_parts(parts.map(str::trim).filter(|part| !part.is_empty()))
}

fn txn_parts<'a>(parts: impl Iterator<Item = &'a str>) -> Parsed<Txn> {
    let mut txn = Txn::default();
    for part in parts {
        let (kind, rest) = part.split_once(' ').ok_or("if …, then …, or else …")?;
        match kind {
            "if" => txn.compare.push(compare(rest)?),
            "then" => txn.then.push(op(rest)?),
            "else" => txn.otherwise.push(op(rest)?),
            other => return Err(format!("unknown part {other}").into()),
        }
    }
    Ok(txn)
}

/// Parses a comparison such as `version a = 1` or `lock holds 1`. The suffix `required` means that
/// the value must exist.
fn compare(text: &str) -> Parsed<Compare> {
    let required = text.strip_suffix(" required");
    let words: Vec<_> = required.unwrap_or(text).split(' ').collect();
    if let [name, "holds", token] = words[..] {
        let target = Target::Holds(token.parse()?);
        return Ok(Compare::new(bytes(name), Relation::Equal, target));
    }
    let [target, key, relation, operand] = words[..] else {
        return Err("<target> <key> <relation> <operand>".into());
    };
    let relation = match relation {
        "=" => Relation::Equal,
        "!=" => Relation::NotEqual,
        "<" => Relation::Less,
        ">" => Relation::Greater,
        other => return Err(format!("unknown relation {other}").into()),
    };
    let target = match target {
        "value" => Target::Value(bytes(operand)),
        "created" => Target::CreateRevision(operand.parse()?),
        "changed" => Target::ModRevision(operand.parse()?),
        "version" => Target::Version(operand.parse()?),
        "end" => Target::End(operand.parse()?),
        "clock" => Target::Clock(operand.parse()?),
        "session" => Target::Session(operand.parse()?),
        other => return Err(format!("unknown target {other}").into()),
    };
    Ok(Compare { span: span(key), value_required: required.is_some(), ..Compare::new(Bytes::new(), relation, target) })
}

fn op(text: &str) -> Parsed<Op> {
    if text.starts_with('{') {
        return Ok(Op::Txn(inner_txn(text)?));
    }
    let (name, rest) = text.split_once(' ').ok_or("an operation has a key")?;
    let mut args = Words::from(rest);
    let op = match name {
        "put" => Op::Put(put(&mut args)?),
        "end" => end(&mut args)?,
        "delete" => delete(&mut args)?,
        "get" | "children" => Op::Range(range(name, &mut args)?),
        _ => return Err(format!("{name} is no operation").into()),
    };
    args.reject_rest()?;
    Ok(op)
}

/// Runs a query, and prints its answer. Returns `None` if `name` isn't a query.
pub fn ask(state: &State, name: &str, args: &mut Words<'_>) -> Parsed<Option<String>> {
    let answer = match name {
        "get" | "children" => {
            let query = range(name, args)?;
            state.read(&query).map(|answer| output::range(&query, &answer))
        }
        "history" => {
            state.read(&KeyHistory { key: bytes(word(args)?), limit: limit(args)? }).map(|it| output::history(&it))
        }
        "session" => state.read(&Session(SessionId(number(args)?))).map(|it| output::sessions(&[it])),
        "sessions" => {
            let after = key_number(args, "after")?.unwrap_or(0);
            state.read(&Sessions { after, limit: limit(args)? }).map(|it| output::sessions(&it))
        }
        "queue" => state.read(&Queue { name: bytes(word(args)?), limit: limit(args)? }).map(|it| output::queue(&it)),
        "queues" => {
            let after = bytes(args.take_key("after").unwrap_or_default());
            let prefix = bytes(args.next_pos().unwrap_or_default());
            state.read(&Queues { after, prefix, limit: limit(args)? }).map(|it| output::queues(&it))
        }
        "owner" => state.read(&Owner { name: bytes(word(args)?), token: number(args)? }).map(|it| output::owner(&it)),
        "claim-by-key" => state.read(&ClaimByKey { key: bytes(word(args)?) }).map(|it| output::claim_by_key(&it)),
        "has-call" => {
            let (key, call) = (bytes(word(args)?), Call { id: number(args)?, attempt: 0 });
            state.read(&CallsOf(key)).map(|calls| if call.is_among(&calls) { "yes" } else { "no" }.to_owned())
        }
        "changes" => {
            let bytes_max = key_number(args, "bytes")?.unwrap_or(1 << 20) as usize;
            state.read(&Changes { from: number(args)?, bytes_max, before: true }).map(|it| output::changes(&it))
        }
        "read-txn" => {
            let query = ReadTxn(txn(args)?);
            state.read(&query).map(|reply| output::txn(&query.0, &reply))
        }
        "may" => {
            let (principal, rights) = (word(args)?.to_owned(), rights(word(args)?));
            state.read(&Allowed { principal, rights, span: span(word(args)?) }).map(output::allowed)
        }
        "access" => state.read(&Access).map(|it| output::access(&it)),
        "node" => tree::node(state, &bytes(word(args)?)),
        "end-of" => state
            .read(&EndOf(bytes(word(args)?)))
            .map(|end_ms| end_ms.map_or("no end".to_owned(), |ms| format!("ends at {ms}"))),
        "stats" => state.read(&Stats).map(|it| output::stats(&it)),
        "memory" => {
            let (memory, ends) = (state.read(&Memory)?, state.read(&Stats)?.ends);
            Ok(format!("keys {} bytes, with {ends} ends; sessions {} bytes", memory.keys, memory.sessions))
        }
        _ => return Ok(None),
    };
    Ok(Some(answer.unwrap_or_else(|refusal| output::refused(&refusal))))
}

fn limit(args: &mut Words<'_>) -> Parsed<usize> {
    Ok(key_number(args, "limit")?.unwrap_or(1000) as usize)
}

/// Parses `MIN..MAX`. Either bound may be omitted.
fn bounds(args: &mut Words<'_>, key: &str) -> Parsed<(u64, u64)> {
    let Some(text) = args.take_key(key) else { return Ok((0, u64::MAX)) };
    let (min, max) = text.split_once("..").ok_or("bounds are MIN..MAX")?;
    let number = |text: &str, missing| if text.is_empty() { Ok(missing) } else { text.parse() };
    Ok((number(min, 0)?, number(max, u64::MAX)?))
}

fn range(name: &str, args: &mut Words<'_>) -> Parsed<Range> {
    let revision = key_number(args, "revision")?.unwrap_or(0);
    let sort = match args.take_key("sort") {
        None => Sort::Key,
        Some("version") => Sort::Version,
        Some("created") => Sort::CreateRevision,
        Some("changed") => Sort::ModRevision,
        Some("value") => Sort::Value,
        Some(other) => return Err(format!("nothing is sorted by {other}").into()),
    };
    let filter = Filter { create_revision: bounds(args, "created")?, mod_revision: bounds(args, "changed")? };
    let select = if name == "get" { Select::Span(span(word(args)?)) } else { Select::Children(bytes(word(args)?)) };
    let [keys_only, count_only, descending, whole] = flags(args, ["keys", "count", "descending", "whole"])?;
    let limit = key_number(args, "limit")?.map_or(if whole { usize::MAX } else { 10_000 }, |limit| limit as usize);
    Ok(Range { select, limit, keys_only, count_only, revision, descending, sort, filter, whole })
}

/// Parses `USER@ADDRESS`.
fn writer(text: &str) -> Parsed<Writer> {
    let (user, address) = text.split_once('@').ok_or("a writer is USER@ADDRESS")?;
    Ok(Writer { address: Some(address.parse()?), user: user.to_owned(), is_machine: false })
}
