//! Parses a transaction's comparisons and operations from the arguments, and converts its results
//! to values.

use bytes::Bytes;
use ringfence_client::{Compare, DeleteOptions, Op, OpResult, PutOptions, Session, Txn};

use crate::{
    arguments::{Arguments, Selection},
    failure::{Failure, Result},
    value::Value,
};

const COMPARISONS: &str = "a list of comparisons, such as absent(key)";
const OPERATIONS: &str = "a list of operations, such as put(key, value)";

/// An operation of a transaction. `prefix` is set if the operation deletes a prefix.
pub struct Step {
    pub op: Op,
    pub prefix: Option<Bytes>,
}

/// A transaction that hasn't been sent yet. Its prefix deletions can still be split into ranges
/// that skip claims.
pub struct Draft {
    /// A `Txn` that has the comparisons, but no operations yet.
    pub when: Txn,
    pub then: Vec<Step>,
    pub otherwise: Vec<Step>,
}

/// Reads a transaction from the arguments. A put with the option `bind` binds its key to `session`.
pub fn read(mut arguments: Arguments, session: Option<&Session>) -> Result<Draft> {
    let mut when = Txn::new();
    for item in arguments.list("when", COMPARISONS)? {
        when = when.when(comparison(item)?);
    }
    let mut steps = |name| -> Result<Vec<Step>> {
        arguments.list(name, OPERATIONS)?.into_iter().map(|item| operation(item, session)).collect()
    };
    let (then, otherwise) = (steps("then")?, steps("otherwise")?);
    arguments.finish().map(|()| Draft { when, then, otherwise })
}

/// Builds a comparison. It is a macro because the builders for values and for numbers have the same
/// four methods, but no common trait.
macro_rules! relate {
    ($subject:expr, $arguments:ident.$operand:ident) => {{
        let operand = $arguments.$operand("operand")?;
        match $arguments.text("relation")?.as_str() {
            "==" => Ok($subject.equals(operand)),
            "!=" => Ok($subject.differs(operand)),
            "<" => Ok($subject.less_than(operand)),
            ">" => Ok($subject.greater_than(operand)),
            other => Err(Failure::invalid(format!("`relation` must be ==, !=, < or >, not {other:?}"))),
        }
    }};
}

fn comparison(mut arguments: Arguments) -> Result<Compare> {
    let wrong = || Failure::wrong_type(format!("`when` must be {COMPARISONS}"));
    let field = arguments.text("compare").map_err(|_| wrong())?;
    let key = arguments.nonempty("key")?;
    match field.as_str() {
        "holds" => Ok(Compare::holds(key, arguments.integer("token")?)),
        "value" => relate!(Compare::value(key), arguments.bytes),
        "version" => relate!(Compare::version(key), arguments.integer),
        "create_revision" => relate!(Compare::create_revision(key), arguments.integer),
        "mod_revision" => relate!(Compare::mod_revision(key), arguments.integer),
        _ => Err(wrong()),
    }
}

pub fn operation(mut arguments: Arguments, session: Option<&Session>) -> Result<Step> {
    let mut prefix = None;
    let op = match arguments.text("operation").as_deref() {
        Ok("get") => Op::get(arguments.nonempty("key")?),
        Ok("delete") => Op::delete_with(match arguments.selection()? {
            Selection::Key(key) => DeleteOptions::key(key),
            Selection::Prefix(start) => DeleteOptions::prefix(prefix.insert(start)),
        }),
        Ok("put") => {
            let mut options = PutOptions::new();
            if arguments.flag("bind")? {
                let missing = || Failure::invalid("`bind` needs a session: write through session.kv or lock.kv");
                options = options.bind(session.ok_or_else(missing)?);
            }
            if arguments.flag("sequential")? {
                options = options.sequential();
            }
            Op::put_with(arguments.nonempty("key")?, arguments.bytes("value")?, options)
        }
        _ => return Err(Failure::wrong_type(format!("`then` and `otherwise` must each be {OPERATIONS}"))),
    };
    arguments.finish().map(|()| Step { op, prefix })
}

/// Converts an operation's result to the value that the same operation returns outside a
/// transaction.
fn describe(result: OpResult) -> Value {
    match result {
        OpResult::Put(put) => Value::map([("revision", put.revision.into()), ("key", put.key.into())]),
        OpResult::Delete(delete) => delete.deleted.into(),
        OpResult::Range(mut range) => range.kvs.pop().map(|entry| entry.value).into(),
        _ => Value::Null,
    }
}

/// Converts the results of one step. A prefix deletion that skips claims has several results, whose
/// counts are summed.
pub fn describe_step(step: &Step, mut results: impl Iterator<Item = OpResult>) -> Value {
    let deleted = |result| if let OpResult::Delete(delete) = result { delete.deleted } else { 0 };
    match step.prefix {
        Some(_) => results.map(deleted).sum::<u64>().into(),
        None => results.next().map_or(Value::Null, describe),
    }
}
