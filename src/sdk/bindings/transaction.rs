//! Reads the comparisons and operations of a transaction, and describes its results.

use ringfence_client::{Compare, DeleteOptions, Op, OpResult, PutOptions, Session, Txn};

use crate::{
    arguments::{Arguments, Selection},
    failure::{Failure, Result},
    value::Value,
};

const COMPARISONS: &str = "a list of comparisons, such as absent(key)";
const OPERATIONS: &str = "a list of operations, such as put(key, value)";

/// `session` is the one that `bind` refers to.
pub fn read(mut arguments: Arguments, session: Option<&Session>) -> Result<Txn> {
    let mut txn = Txn::new();
    for item in arguments.list("when", COMPARISONS)? {
        txn = txn.when(comparison(item)?);
    }
    for item in arguments.list("then", OPERATIONS)? {
        txn = txn.then(operation(item, session)?);
    }
    for item in arguments.list("otherwise", OPERATIONS)? {
        txn = txn.otherwise(operation(item, session)?);
    }
    arguments.finish().map(|()| txn)
}

/// Values and numbers have the same four methods, but no common trait.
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

pub fn operation(mut arguments: Arguments, session: Option<&Session>) -> Result<Op> {
    let op = match arguments.text("operation").as_deref() {
        Ok("get") => Op::get(arguments.nonempty("key")?),
        Ok("delete") => Op::delete_with(match arguments.selection()? {
            Selection::Key(key) => DeleteOptions::key(key),
            Selection::Prefix(prefix) => DeleteOptions::prefix(prefix),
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
    arguments.finish().map(|()| op)
}

/// Describes a result as the single call of the same name returns it.
pub fn describe(result: OpResult) -> Value {
    match result {
        OpResult::Put(put) => Value::map([("revision", put.revision.into()), ("key", put.key.into())]),
        OpResult::Delete(delete) => delete.deleted.into(),
        OpResult::Range(mut range) => range.kvs.pop().map(|entry| entry.value).into(),
        OpResult::Txn(txn) => Value::map([
            ("succeeded", Value::Bool(txn.succeeded)),
            ("revision", txn.revision.into()),
            ("results", Value::List(txn.results.into_iter().map(describe).collect())),
        ]),
        _ => Value::Null,
    }
}
