//! Converts between Lua's values and replies, as Redis does for scripts that use RESP2.

use bytes::Bytes;
use mlua::{Lua, Table, Value};

use crate::{
    limits::ITEM_BYTES,
    numbers,
    overlay::Overlay,
    reply::{Answer, Error, Reply},
};

/// Maximum nesting depth of a script's result. A limit is needed because a table may contain
/// itself.
const DEPTH_MAX: usize = 64;

/// Converts an argument of `redis.call`.
pub fn argument(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Integer(number) => Some(numbers::show(*number as f64).into()),
        Value::Number(number) => Some(numbers::show(*number).into()),
        _ => None,
    }
}

pub fn to_lua(lua: &Lua, reply: &Reply) -> mlua::Result<Value> {
    let string = |bytes: &[u8]| lua.create_string(bytes).map(Value::String);
    match reply {
        Reply::Status(text) => lua.create_table_from([("ok", &**text)]).map(Value::Table),
        Reply::Error(Error(text)) => lua.create_table_from([("err", &**text)]).map(Value::Table),
        Reply::Integer(number) => Ok(Value::Number(*number as f64)),
        Reply::Bulk(bytes) => string(bytes),
        Reply::Text(text) => string(text.as_bytes()),
        Reply::Double(number) => string(numbers::show(*number).as_bytes()),
        Reply::Nil | Reply::NilArray => Ok(Value::Boolean(false)),
        Reply::Array(all)
        | Reply::Map(all)
        | Reply::Pairs(all)
        | Reply::Set(all)
        | Reply::Push(all)
        | Reply::Several(all) => {
            let table = lua.create_table()?;
            all.iter().try_for_each(|item| table.raw_push(to_lua(lua, item)?)).map(|()| Value::Table(table))
        }
    }
}

/// Converts a script's result. A small table can refer to one large string many times, so the reply
/// is charged to the job's budget while it is being built.
pub fn to_reply(value: &Value, overlay: &mut Overlay<'_>, depth: usize) -> Answer {
    let reply = match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(text) => Reply::bulk(text.as_bytes().to_vec()),
        Value::Table(table) => match (text_in(table, "err"), text_in(table, "ok")) {
            (Some(text), _) => Reply::Error(Error::new(text)),
            (None, Some(text)) => Reply::Status(text.into()),
            (None, None) if depth == DEPTH_MAX => {
                return Err(Error::new(format!("ERR the script's result is nested more than {DEPTH_MAX} deep")));
            }
            (None, None) => {
                overlay.spend(ITEM_BYTES)?;
                // An empty `Vec` would grow to four items at once, which the budget doesn't count.
                let mut items = Vec::with_capacity(table.raw_len().min(4));
                for item in table.sequence_values::<Value>() {
                    let item = item.map_err(|error| Error::new(format!("ERR {error}")))?;
                    items.push(to_reply(&item, overlay, depth + 1)?);
                }
                return Ok(Reply::Array(items));
            }
        },
        _ => Reply::Nil,
    };
    overlay.spend(reply.bytes()).map(|()| reply)
}

fn text_in(table: &Table, field: &str) -> Option<String> {
    table.raw_get::<Value>(field).ok()?.as_string().map(mlua::LuaString::to_string_lossy)
}
