//! The globals that a script sees, except `redis.call`, `redis.pcall`, `KEYS` and `ARGV`.
//!
//! The time limit can't interrupt a function written in C. So scripts get only the functions whose
//! running time is bounded by the memory limit. They don't get `pcall`, which could catch the
//! errors that enforce the limits.

use mlua::{Error, Function, Lua, LuaString, MultiValue, Table, Value};

use super::pattern::find;
use crate::{budget::Budget, scripts::hash_of};

const BASE: &[&str] = &["assert", "ipairs", "next", "pairs", "select", "tonumber", "tostring", "type"];
/// Maximum bytes of a script's own error message that are sent to the client.
pub const MESSAGE_BYTES_MAX: usize = 4096;
/// Maximum number of values that `unpack` returns. mlua keeps those values on a stack with 8000
/// slots.
const UNPACKED_MAX: i64 = 7000;
/// Maximum number of elements that `table.insert` or `table.remove` may shift. The memory limit
/// doesn't bound the shifting, because a sparse table can report any length.
const MOVED_MAX: i64 = 1 << 16;

/// Returns the script's environment, and its table `redis`.
pub fn environment(lua: &Lua, budget: &Budget) -> mlua::Result<(Table, Table)> {
    let (globals, own, redis) = (lua.globals(), lua.create_table_with_capacity(0, 16)?, redis(lua)?);
    let copy = |from: &Table, to: &Table, names: &[&str]| {
        names.iter().try_for_each(|name| to.raw_set(*name, from.raw_get::<Value>(*name)?))
    };
    copy(&globals, &own, BASE)?;
    let math: Table = globals.raw_get("math")?;
    ["random", "randomseed"].into_iter().try_for_each(|name| math.raw_set(name, Value::Nil))?;
    let (string, table) = (lua.create_table()?, lua.create_table()?);
    copy(&globals.raw_get("string")?, &string, &["format", "len", "sub"])?;
    let [of_find, of_insert, of_remove] = [(); 3].map(|()| budget.clone());
    string.raw_set("find", lua.create_function(move |lua, arguments| find(lua, arguments, &of_find))?)?;
    // Replace the strings' metatable. Otherwise a method call on a string could reach the
    // unrestricted `string` library.
    lua.set_type_metatable::<LuaString>(Some(lua.create_table_from([("__index", &string)])?));
    copy(&globals.raw_get("table")?, &table, &["concat"])?;
    table.raw_set("insert", lua.create_function(move |lua, arguments| insert(lua, arguments, &of_insert))?)?;
    table.raw_set("remove", lua.create_function(move |_, arguments| remove(arguments, &of_remove))?)?;
    for (name, library) in [("math", &math), ("string", &string), ("table", &table), ("redis", &redis)] {
        own.raw_set(name, library)?;
    }
    own.raw_set("unpack", lua.create_function(unpack)?)?;
    own.raw_set("error", lua.create_function(raise)?)?;
    let read = lua.create_function(|_, (_, name): (Value, LuaString)| -> mlua::Result<()> {
        Err(Error::runtime(format!("Script attempted to access nonexistent global variable '{}'", name.display())))
    })?;
    let write = refusal(lua, "Attempt to modify a readonly table")?;
    own.set_metatable(Some(lua.create_table_from([("__index", read), ("__newindex", write)])?))?;
    Ok((own, redis))
}

fn redis(lua: &Lua) -> mlua::Result<Table> {
    let redis = lua.create_table_with_capacity(0, 16)?;
    let error_reply = |lua: &Lua, text: String| {
        let text = text.strip_prefix('-').unwrap_or(&text);
        lua.create_table_from([("err", if text.contains(' ') { text.to_owned() } else { format!("ERR {text}") })])
    };
    redis.raw_set("error_reply", lua.create_function(error_reply)?)?;
    redis
        .raw_set("status_reply", lua.create_function(|lua, text: LuaString| lua.create_table_from([("ok", text)]))?)?;
    redis.raw_set("sha1hex", lua.create_function(|_, text: LuaString| Ok(hash_of(&text.as_bytes())))?)?;
    // Existing scripts call `redis.log` and `redis.replicate_commands`, so provide both as no-ops.
    // `redis.log` does nothing because clients must not write to a member's log.
    let nothing = lua.create_function(|_, ()| Ok(true))?;
    ["log", "replicate_commands"].into_iter().try_for_each(|name| redis.raw_set(name, &nothing))?;
    for (level, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().enumerate() {
        redis.raw_set(name, level)?;
    }
    Ok(redis)
}

fn refusal(lua: &Lua, why: &'static str) -> mlua::Result<Function> {
    lua.create_function(move |_, ()| -> mlua::Result<()> { Err(Error::runtime(why)) })
}

/// An error that reaches the client with its own error code.
#[derive(Debug)]
pub struct Raised(pub String);

impl std::fmt::Display for Raised {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Raised {}

fn raise(_: &Lua, value: Value) -> mlua::Result<()> {
    // Copy only what the client will get. A message may have megabytes.
    let shown = |text: &LuaString| {
        let text = text.as_bytes();
        String::from_utf8_lossy(&text[..text.len().min(MESSAGE_BYTES_MAX)]).into_owned()
    };
    let raised = value.as_table().and_then(|table| table.raw_get::<Value>("err").ok());
    Err(match (raised, value) {
        (Some(Value::String(text)), _) => Error::external(Raised(shown(&text))),
        (_, Value::String(text)) => Error::runtime(shown(&text)),
        (_, other) => Error::runtime(other.to_string()?),
    })
}

fn unpack(_: &Lua, (table, first, last): (Table, Option<i64>, Option<i64>)) -> mlua::Result<MultiValue> {
    let (first, last) = (first.unwrap_or(1), last.unwrap_or_else(|| length(&table)));
    if last.saturating_sub(first) >= UNPACKED_MAX {
        return Err(Error::runtime("too many results to unpack"));
    }
    (first..=last).map(|place| table.raw_get::<Value>(place)).collect()
}

fn insert(lua: &Lua, mut arguments: MultiValue, budget: &Budget) -> mlua::Result<()> {
    let (table, value): (Table, _) = (lua.unpack(arguments.pop_front().unwrap_or_default())?, arguments.pop_back());
    let place = match (arguments.pop_front(), arguments.is_empty() && value.is_some()) {
        (None, true) => length(&table) + 1,
        (Some(place), true) => lua.unpack(place)?,
        (_, false) => return Err(Error::runtime("wrong number of arguments to 'insert'")),
    };
    check_moves(&table, place, budget)?;
    if place > length(&table) { table.raw_set(place, value) } else { table.raw_insert(place, value) }
}

fn remove((table, place): (Table, Option<i64>), budget: &Budget) -> mlua::Result<Value> {
    let place = place.unwrap_or_else(|| length(&table));
    if !(1..=length(&table)).contains(&place) {
        return Ok(Value::Nil);
    }
    check_moves(&table, place, budget)?;
    let removed = table.raw_get(place)?;
    table.raw_remove(place).map(|()| removed)
}

fn check_moves(table: &Table, place: i64, budget: &Budget) -> mlua::Result<()> {
    // Also limit the table's length, because Lua 5.1 indexes with a C `int`.
    let is_near_the_end = length(table).saturating_sub(place) <= MOVED_MAX && length(table) < i64::from(i32::MAX);
    if is_near_the_end && !budget.is_late() { Ok(()) } else { Err(Error::runtime("too many elements to move")) }
}

fn length(table: &Table) -> i64 {
    i64::try_from(table.raw_len()).unwrap_or(i64::MAX)
}
