//! Encodes and decodes requests and commands.

use bytes::Bytes;
use ringfence_core::{
    Claim, Command, Compare, Delete, JobOutcome, Mode, Op, OpenSession, Put, PutClaim, PutEnd, Relation, Remark,
    Request, RequestId, Revision, SessionId, SessionKind, SetEnd, Span, Target, Txn, Which, WriteId,
    levels::LEVEL_INSTANCE,
    query::{Filter, Range, Select, Sort},
};
use ringfence_proto::storage as pb;

use super::{
    DecodeError, access, author, calls,
    fields::{all, session_from, span_from, span_to},
    tree,
};

/// Encodes a request.
pub fn request_to(request: &Request) -> pb::Request {
    pb::Request {
        id: request.id.map(|id| pb::RequestId { session: id.session.0, sequence: id.sequence }),
        write_id: request.write_id.map(write_id_to),
        by: request.by.as_ref().map(access::caller_to),
        writer: request.writer.as_ref().map(author::writer_to),
        outcome: request.outcome.map(outcome_to),
        remark: request.remark.as_deref().map(remark_to),
        connection: request.connection,
        command: Some(command_to(&request.command)),
    }
}

/// Decodes a request.
///
/// # Errors
/// If a field is missing, out of range, or from a newer version.
pub fn request_from(message: pb::Request) -> Result<Request, DecodeError> {
    Ok(Request {
        id: message.id.map(|id| RequestId { session: SessionId(id.session), sequence: id.sequence }),
        write_id: message.write_id.map(write_id_from),
        connection: message.connection,
        by: message.by.map(access::caller_from),
        writer: message.writer.map(author::writer_from).transpose()?,
        outcome: message.outcome.map(outcome_from).transpose()?,
        remark: message.remark.map(remark_from).transpose()?.map(Box::new),
        command: command_from(message.command.ok_or(DecodeError::Missing("command"))?)?,
    })
}

fn outcome_to(outcome: JobOutcome) -> pb::JobOutcome {
    use pb::job_outcome::Outcome as Message;
    let outcome = match outcome {
        JobOutcome::Succeeded(succeeded) => Message::Succeeded(succeeded),
        JobOutcome::ExitCode(code) => Message::ExitCode(code),
        JobOutcome::Signal(signal) => Message::Signal(signal),
    };
    pb::JobOutcome { outcome: Some(outcome) }
}

fn outcome_from(message: pb::JobOutcome) -> Result<JobOutcome, DecodeError> {
    use pb::job_outcome::Outcome as Message;
    Ok(match message.outcome.ok_or(DecodeError::Missing("a job's outcome"))? {
        Message::Succeeded(succeeded) => JobOutcome::Succeeded(succeeded),
        Message::ExitCode(code) => JobOutcome::ExitCode(code),
        Message::Signal(signal) => JobOutcome::Signal(signal),
    })
}

fn remark_to(remark: &Remark) -> pb::Remark {
    use pb::remark::Remark as Message;
    let remark = match remark.clone() {
        Remark::GaveUp(cause) => Message::GaveUp(cause),
        Remark::Forced(reason) => Message::Forced(reason),
        Remark::Stopped(names) => Message::Stopped(names),
    };
    pb::Remark { remark: Some(remark) }
}

fn remark_from(message: pb::Remark) -> Result<Remark, DecodeError> {
    use pb::remark::Remark as Message;
    Ok(match message.remark.ok_or(DecodeError::Missing("a remark"))? {
        Message::GaveUp(cause) => Remark::GaveUp(cause),
        Message::Forced(reason) => Remark::Forced(reason),
        Message::Stopped(names) => Remark::Stopped(names),
    })
}

pub(super) fn write_id_to(id: WriteId) -> pb::WriteId {
    pb::WriteId { revision: id.revision, random: id.random }
}

pub(super) fn write_id_from(id: pb::WriteId) -> WriteId {
    WriteId { revision: id.revision, random: id.random }
}

fn command_to(command: &Command) -> pb::request::Command {
    use pb::request::Command as Message;
    match command {
        Command::Txn(txn) => Message::Txn(txn_to(txn)),
        Command::Tree(command) => Message::Tree(tree::command_to(command)),
        Command::Compact { revision } => Message::Compact(pb::Compact { revision: *revision }),
        Command::OpenSession(session) => Message::OpenSession(pb::OpenSession {
            id: session.id.0,
            ttl_ms: session.ttl_ms,
            owner: session.owner.clone(),
            principal: session.principal.clone(),
            opener: access::opener_to(session.opener),
            kind: session_kind_to(session.kind),
            password: session.password.clone(),
            connection: session.connection,
        }),
        Command::AttachSession { id, password, connection } => {
            let (password, connection) = (password.clone(), *connection);
            Message::AttachSession(pb::AttachSession { id: id.0, password, connection })
        }
        Command::AdoptSession { id, connection, principal } => {
            Message::AdoptSession(pb::AdoptSession { id: id.0, connection: *connection, principal: principal.clone() })
        }
        Command::RenewSessions { ids } => {
            Message::RenewSessions(pb::RenewSessions { ids: ids.iter().map(|id| id.0).collect() })
        }
        Command::CloseSession { id } => Message::CloseSession(pb::CloseSession { id: id.0 }),
        Command::Claim(claim) => Message::Claim(pb::Claim {
            name: claim.name.clone(),
            session: claim.session.0,
            suffix: claim.suffix.clone(),
            mode: Some(mode_to(claim.mode)),
            value: claim.value.clone(),
            attempt: claim.attempt,
            call: claim.call,
            only_if_free: claim.only_if_free,
        }),
        Command::Withdraw(claims) => Message::Withdraw(calls::claims_to(claims)),
        Command::Requeue(claims) => Message::Requeue(calls::claims_to(claims)),
        Command::Release { name, session, which } => {
            Message::Release(pb::Release { name: name.clone(), session: session.0, which: Some(which_to(which)) })
        }
        Command::ForceRelease { name, token, reason } => {
            Message::ForceRelease(pb::ForceRelease { name: name.clone(), token: *token, reason: reason.clone() })
        }
        Command::SetPermits { name, permits } => {
            Message::SetPermits(pb::SetPermits { name: name.clone(), permits: *permits })
        }
        Command::Proclaim { name, session, token, value } => Message::Proclaim(pb::Proclaim {
            name: name.clone(),
            session: session.0,
            token: *token,
            value: value.clone(),
        }),
        Command::AdvanceRevision { to } => Message::AdvanceRevision(pb::AdvanceRevision { to: *to }),
        Command::ChangeAccess(change) => Message::ChangeAccess(access::change_to(change)),
        Command::RaiseLevel { level } => Message::RaiseLevel(pb::RaiseLevel { level: *level, instance: 0 }),
        Command::SetInstance { instance } => {
            Message::RaiseLevel(pb::RaiseLevel { level: LEVEL_INSTANCE, instance: *instance })
        }
    }
}

fn command_from(message: pb::request::Command) -> Result<Command, DecodeError> {
    use pb::request::Command as Message;
    Ok(match message {
        Message::Txn(txn) => Command::Txn(txn_from(txn)?),
        Message::Tree(command) => Command::Tree(tree::command_from(command)?),
        Message::Compact(compact) => Command::Compact { revision: compact.revision },
        Message::OpenSession(open) => Command::OpenSession(OpenSession {
            id: SessionId(open.id),
            ttl_ms: open.ttl_ms,
            owner: open.owner,
            principal: open.principal,
            opener: access::opener_from(open.opener)?,
            kind: session_kind_from(open.kind)?,
            password: open.password,
            connection: open.connection,
        }),
        Message::AdoptSession(pb::AdoptSession { id, connection, principal }) => {
            Command::AdoptSession { id: SessionId(id), connection, principal }
        }
        Message::AttachSession(attach) => Command::AttachSession {
            id: SessionId(attach.id),
            password: attach.password,
            connection: attach.connection,
        },
        Message::RenewSessions(renew) => Command::RenewSessions { ids: renew.ids.into_iter().map(SessionId).collect() },
        Message::CloseSession(close) => Command::CloseSession { id: SessionId(close.id) },
        Message::Claim(claim) => Command::Claim(Claim {
            name: claim.name,
            session: SessionId(claim.session),
            suffix: claim.suffix,
            mode: mode_from(claim.mode)?,
            value: claim.value,
            attempt: claim.attempt,
            call: claim.call,
            only_if_free: claim.only_if_free,
        }),
        Message::Withdraw(claims) => Command::Withdraw(calls::claims_from(claims)?),
        Message::Requeue(claims) => Command::Requeue(calls::claims_from(claims)?),
        Message::Release(release) => Command::Release {
            name: release.name,
            session: SessionId(release.session),
            which: which_from(release.which.ok_or(DecodeError::Missing("which claim"))?),
        },
        Message::ForceRelease(pb::ForceRelease { name, token, reason }) => {
            Command::ForceRelease { name, token, reason }
        }
        Message::SetPermits(set) => Command::SetPermits { name: set.name, permits: set.permits },
        Message::Proclaim(proclaim) => Command::Proclaim {
            name: proclaim.name,
            session: SessionId(proclaim.session),
            token: proclaim.token,
            value: proclaim.value,
        },
        Message::AdvanceRevision(advance) => Command::AdvanceRevision { to: advance.to },
        Message::ChangeAccess(change) => Command::ChangeAccess(access::change_from(change)?),
        Message::RaiseLevel(pb::RaiseLevel { level: LEVEL_INSTANCE, instance: instance @ 1.. }) => {
            Command::SetInstance { instance }
        }
        Message::RaiseLevel(raise) => Command::RaiseLevel { level: raise.level },
    })
}

pub(super) fn session_kind_to(kind: SessionKind) -> i32 {
    let kind = match kind {
        SessionKind::Own => pb::SessionKind::Own,
        SessionKind::Lease => pb::SessionKind::Lease,
        SessionKind::Attached => pb::SessionKind::Attached,
    };
    kind.into()
}

pub(super) fn session_kind_from(kind: i32) -> Result<SessionKind, DecodeError> {
    Ok(match pb::SessionKind::try_from(kind).map_err(|_| DecodeError::Missing("kind of session"))? {
        pb::SessionKind::Own => SessionKind::Own,
        pb::SessionKind::Lease => SessionKind::Lease,
        pb::SessionKind::Attached => SessionKind::Attached,
    })
}

pub(super) fn mode_to(mode: Mode) -> pb::Mode {
    let (kind, permits) = match mode {
        Mode::Exclusive => (pb::mode::Kind::Exclusive, 0),
        Mode::Shared => (pb::mode::Kind::Shared, 0),
        Mode::Semaphore(permits) => (pb::mode::Kind::Semaphore, permits),
    };
    pb::Mode { kind: kind.into(), permits }
}

pub(super) fn mode_from(message: Option<pb::Mode>) -> Result<Mode, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("mode"))?;
    match message.kind() {
        pb::mode::Kind::Exclusive => Ok(Mode::Exclusive),
        pb::mode::Kind::Shared => Ok(Mode::Shared),
        pb::mode::Kind::Semaphore => Ok(Mode::Semaphore(message.permits)),
        pb::mode::Kind::Unspecified => Err(DecodeError::Missing("mode")),
    }
}

fn which_to(which: &Which) -> pb::release::Which {
    match which {
        Which::Token(token) => pb::release::Which::Token(*token),
        Which::Suffix(suffix) => pb::release::Which::Suffix(suffix.clone()),
        Which::Attempt { suffix, attempt } => {
            pb::release::Which::Attempt(pb::Attempt { suffix: suffix.clone(), attempt: *attempt })
        }
    }
}

fn which_from(message: pb::release::Which) -> Which {
    match message {
        pb::release::Which::Token(token) => Which::Token(token),
        pb::release::Which::Suffix(suffix) => Which::Suffix(suffix),
        pb::release::Which::Attempt(attempt) => Which::Attempt { suffix: attempt.suffix, attempt: attempt.attempt },
    }
}

fn txn_to(txn: &Txn) -> pb::Txn {
    pb::Txn {
        compare: txn.compare.iter().map(compare_to).collect(),
        then: txn.then.iter().map(op_to).collect(),
        otherwise: txn.otherwise.iter().map(op_to).collect(),
    }
}

fn txn_from(message: pb::Txn) -> Result<Txn, DecodeError> {
    Ok(Txn {
        compare: all(message.compare, compare_from)?,
        then: all(message.then, op_from)?,
        otherwise: all(message.otherwise, op_from)?,
    })
}

fn compare_to(compare: &Compare) -> pb::Compare {
    use pb::compare::{Relation as R, Target as T};
    let relation = match compare.relation {
        Relation::Equal => R::Equal,
        Relation::NotEqual => R::NotEqual,
        Relation::Less => R::Less,
        Relation::Greater => R::Greater,
    };
    let target = match &compare.target {
        Target::Value(value) => T::Value(value.clone()),
        Target::CreateRevision(revision) => T::CreateRevision(*revision),
        Target::ModRevision(revision) => T::ModRevision(*revision),
        Target::Version(version) => T::Version(*version),
        Target::Session(session) => T::Session(*session),
        Target::Holds(token) => T::Holds(*token),
        Target::End(end_ms) => T::EndMs(*end_ms),
        Target::Clock(clock_ms) => T::ClockMs(*clock_ms),
    };
    let (key, span) = match &compare.span {
        Span::Key(key) => (key.clone(), None),
        span => (Bytes::new(), Some(span_to(span))),
    };
    let value_required = compare.value_required;
    pb::Compare { key, relation: relation.into(), target: Some(target), span, value_required }
}

fn compare_from(message: pb::Compare) -> Result<Compare, DecodeError> {
    use pb::compare::{Relation as R, Target as T};
    let relation = match message.relation() {
        R::Equal => Relation::Equal,
        R::NotEqual => Relation::NotEqual,
        R::Less => Relation::Less,
        R::Greater => Relation::Greater,
        R::Unspecified => return Err(DecodeError::Missing("relation")),
    };
    let target = match message.target.ok_or(DecodeError::Missing("target"))? {
        T::Value(value) => Target::Value(value),
        T::CreateRevision(revision) => Target::CreateRevision(revision),
        T::ModRevision(revision) => Target::ModRevision(revision),
        T::Version(version) => Target::Version(version),
        T::Session(session) => Target::Session(session),
        T::Holds(token) => Target::Holds(token),
        T::EndMs(end_ms) => Target::End(end_ms),
        T::ClockMs(clock_ms) => Target::Clock(clock_ms),
    };
    let span = message.span.map_or(Ok(Span::Key(message.key)), |span| span_from(Some(span)))?;
    Ok(Compare { span, relation, target, value_required: message.value_required })
}

fn op_to(op: &Op) -> pb::Op {
    let op = match op {
        Op::Put(put) => pb::op::Op::Put(pb::Put {
            key: put.key.clone(),
            value: put.value.clone(),
            session: put.session.map_or(0, |id| id.0),
            sequential: put.sequential,
            prev: put.prev,
            claim: match put.claim {
                PutClaim::Refuse => pb::put::Claim::Refuse,
                PutClaim::Change => pb::put::Claim::Change,
                PutClaim::Join => pb::put::Claim::Join,
            }
            .into(),
            keep_value: put.keep_value,
            keep_session: put.keep_session,
            anew: put.anew,
            end: match put.end {
                PutEnd::Never => None,
                PutEnd::Keep => Some(pb::put::End::Keep(pb::Blank {})),
                PutEnd::AfterMs(after_ms) => Some(pb::put::End::AfterMs(after_ms)),
            },
        }),
        Op::End(SetEnd { key, after_ms }) => pb::op::Op::End(pb::SetEnd { key: key.clone(), after_ms: *after_ms }),
        Op::Delete(Delete { span, prev, release_claims }) => {
            let (span, prev, release_claims) = (Some(span_to(span)), *prev, *release_claims);
            pb::op::Op::Delete(pb::Delete { span, prev, release_claims })
        }
        Op::Range(range) => pb::op::Op::Range(range_to(range)),
        Op::Txn(txn) => pb::op::Op::Txn(txn_to(txn)),
    };
    pb::Op { op: Some(op) }
}

fn op_from(message: pb::Op) -> Result<Op, DecodeError> {
    Ok(match message.op.ok_or(DecodeError::Missing("operation"))? {
        pb::op::Op::Put(put) => Op::Put(Put {
            key: put.key,
            value: put.value,
            session: session_from(put.session),
            sequential: put.sequential,
            prev: put.prev,
            claim: match pb::put::Claim::try_from(put.claim).map_err(|_| DecodeError::Missing("what a put does"))? {
                pb::put::Claim::Refuse => PutClaim::Refuse,
                pb::put::Claim::Change => PutClaim::Change,
                pb::put::Claim::Join => PutClaim::Join,
            },
            keep_value: put.keep_value,
            keep_session: put.keep_session,
            anew: put.anew,
            end: match put.end {
                None => PutEnd::Never,
                Some(pb::put::End::Keep(_)) => PutEnd::Keep,
                Some(pb::put::End::AfterMs(after_ms)) => PutEnd::AfterMs(after_ms),
            },
        }),
        pb::op::Op::End(pb::SetEnd { key, after_ms }) => Op::End(SetEnd { key, after_ms }),
        pb::op::Op::Delete(delete) => Op::Delete(Delete {
            span: span_from(delete.span)?,
            prev: delete.prev,
            release_claims: delete.release_claims,
        }),
        pb::op::Op::Range(range) => Op::Range(range_from(range)?),
        pb::op::Op::Txn(txn) => Op::Txn(txn_from(txn)?),
    })
}

fn range_to(range: &Range) -> pb::Range {
    let select = match &range.select {
        Select::Span(span) => pb::range::Select::Span(span_to(span)),
        Select::Children(path) => pb::range::Select::Children(path.clone()),
    };
    pb::Range {
        select: Some(select),
        limit: range.limit as u64,
        keys_only: range.keys_only,
        count_only: range.count_only,
        revision: range.revision,
        descending: range.descending,
        sort: match range.sort {
            Sort::Key => pb::range::Sort::Key,
            Sort::Version => pb::range::Sort::Version,
            Sort::CreateRevision => pb::range::Sort::CreateRevision,
            Sort::ModRevision => pb::range::Sort::ModRevision,
            Sort::Value => pb::range::Sort::Value,
        }
        .into(),
        create_revision: bounds_to(range.filter.create_revision),
        mod_revision: bounds_to(range.filter.mod_revision),
        whole: range.whole,
    }
}

fn bounds_to((min, max): (Revision, Revision)) -> Option<pb::RevisionBounds> {
    ((min, max) != (0, Revision::MAX)).then_some(pb::RevisionBounds { min, max })
}

fn bounds_from(message: Option<pb::RevisionBounds>) -> (Revision, Revision) {
    message.map_or((0, Revision::MAX), |bounds| (bounds.min, bounds.max))
}

fn range_from(message: pb::Range) -> Result<Range, DecodeError> {
    let select = match message.select.ok_or(DecodeError::Missing("selection"))? {
        pb::range::Select::Span(span) => Select::Span(span_from(Some(span))?),
        pb::range::Select::Children(path) => Select::Children(path),
    };
    Ok(Range {
        select,
        limit: usize::try_from(message.limit).map_err(|_| DecodeError::Range("limit"))?,
        keys_only: message.keys_only,
        count_only: message.count_only,
        revision: message.revision,
        descending: message.descending,
        sort: match pb::range::Sort::try_from(message.sort).map_err(|_| DecodeError::Missing("order"))? {
            pb::range::Sort::Key => Sort::Key,
            pb::range::Sort::Version => Sort::Version,
            pb::range::Sort::CreateRevision => Sort::CreateRevision,
            pb::range::Sort::ModRevision => Sort::ModRevision,
            pb::range::Sort::Value => Sort::Value,
        },
        filter: Filter {
            create_revision: bounds_from(message.create_revision),
            mod_revision: bounds_from(message.mod_revision),
        },
        whole: message.whole,
    })
}
