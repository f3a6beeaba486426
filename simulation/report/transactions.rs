//! Describes the state machine's transactions for reports.

use ringfence_core::{
    Compare, Op, OpReply, Put, PutClaim, PutEnd, Relation, Span, Target, Txn, TxnReply,
    query::{Range, Select, Sort},
};

use crate::history::text;

fn list<T>(all: &[T], say: impl Fn(&T) -> String) -> String {
    all.iter().map(say).collect::<Vec<_>>().join(", ")
}

/// Describes a transaction.
pub(super) fn txn(Txn { compare, then, otherwise }: &Txn) -> String {
    let then = list(then, op);
    match (compare.is_empty(), otherwise.is_empty()) {
        (true, _) => format!("({then})"),
        (_, true) => format!("(if {} then {then})", list(compare, comparison)),
        _ => format!("(if {} then {then} else {})", list(compare, comparison), list(otherwise, op)),
    }
}

fn span(span: &Span) -> String {
    match span {
        Span::Key(key) => text(key),
        Span::Between { start, end } => format!("{}..{}", text(start), text(end)),
        Span::Prefix(prefix) => format!("{}*", text(prefix)),
        Span::From(start) => format!("{}..", text(start)),
    }
}

fn comparison(compare: &Compare) -> String {
    let sign = match compare.relation {
        Relation::Equal => "=",
        Relation::NotEqual => "≠",
        Relation::Less => "<",
        Relation::Greater => ">",
    };
    let (what, operand) = match &compare.target {
        Target::Value(value) => ("value", text(value)),
        Target::CreateRevision(revision) => ("creation", revision.to_string()),
        Target::ModRevision(revision) => ("revision", revision.to_string()),
        Target::Version(version) => ("version", version.to_string()),
        Target::End(end_ms) => ("end", end_ms.to_string()),
        Target::Clock(clock_ms) => ("clock", clock_ms.to_string()),
        Target::Session(session) => ("session", session.to_string()),
        Target::Holds(token) => return format!("{token} owns {}", span(&compare.span)),
    };
    format!("{} of {} {sign} {operand}", what, span(&compare.span))
}

fn op(op: &Op) -> String {
    match op {
        Op::Put(written) => put(written),
        Op::Delete(delete) => {
            let claims = if delete.release_claims { ", releasing claims" } else { "" };
            format!("delete {}{claims}", span(&delete.span))
        }
        Op::Range(asked) => range(asked),
        Op::End(end) => format!("end {} after {:?} ms", end.key.escape_ascii(), end.after_ms),
        Op::Txn(inner) => txn(inner),
    }
}

fn put(put: &Put) -> String {
    let value = if put.keep_value { "its value".to_owned() } else { text(&put.value) };
    let mut words = format!("put {}={value}", text(&put.key));
    for (is_so, more) in [
        (put.sequential, " with a number"),
        (put.anew, " anew"),
        (put.keep_session, " in its session"),
        (put.claim == PutClaim::Join, " as a claim"),
        (put.claim == PutClaim::Change, ", a claim or not"),
    ] {
        words.push_str(if is_so { more } else { "" });
    }
    if put.end != PutEnd::Never {
        words.push_str(&format!(" with end {:?}", put.end));
    }
    words + &put.session.map(|session| format!(" of session {}", session.0)).unwrap_or_default()
}

fn range(range: &Range) -> String {
    let select = match &range.select {
        Select::Span(keys) => span(keys),
        Select::Children(path) => format!("children of {}", text(path)),
    };
    let sort = if range.sort == Sort::Key { String::new() } else { format!(" by {:?}", range.sort) };
    let order = if range.descending { ", greatest first" } else { "" };
    format!("read {select}{sort}{order}")
}

/// Describes a transaction's reply.
pub(super) fn reply(reply: &TxnReply) -> String {
    let held = if reply.succeeded { "" } else { "comparisons failed, " };
    format!("{held}{} at {}", list(&reply.results, result), reply.revision)
}

fn result(result: &OpReply) -> String {
    match result {
        OpReply::Put { key, .. } => format!("put {}", text(key)),
        OpReply::Delete { deleted, .. } => format!("{deleted} deleted"),
        OpReply::Range(answer) => format!("{} of {} keys", answer.keys.len(), answer.count),
        OpReply::Txn(inner) => format!("({})", reply(inner)),
    }
}
