//! Runs Lua scripts.
//!
//! Lua 5.1 is unmaintained, and its parser can use freed memory if the garbage collector runs
//! during parsing. So each run gets a new interpreter whose collector is stopped. A new interpreter
//! also isolates users from each other. The interpreter loads only source text, because Lua doesn't
//! verify bytecode.

mod convert;
mod library;
mod pattern;

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use mlua::{HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Value, VmState, chunk::ChunkMode};

use self::library::{MESSAGE_BYTES_MAX, Raised};
use crate::{
    budget::{Budget, Exceeded},
    commands::{self, Action},
    limits::SCRIPT_BYTES_MAX,
    overlay::{Halt, Overlay},
    reply::{Answer, Error, Reply},
    scripts::hash_of,
};

/// The number of Lua instructions between two checks of the time limit. It is small, because one
/// instruction can compare megabytes.
const INSTRUCTIONS_PER_CHECK: u32 = 10;
const OUT_OF_TIME: &str = "the script is out of time";

/// One call of a script.
pub struct Script {
    pub source: Bytes,
    pub keys: Vec<Bytes>,
    pub arguments: Vec<Bytes>,
    pub writes: bool,
}

/// Checks that a script compiles.
pub fn check(source: &[u8], overlay: &mut Overlay<'_>) -> Result<(), Error> {
    check_size(source, overlay)?;
    let compiled = interpreter(overlay.budget.clone()).and_then(|lua| load(&lua, source).into_function().map(drop));
    compiled.map_err(|error| explain(&error, source, overlay))
}

/// Runs a script. After an error, the overlay may still hold the script's writes.
pub fn run(script: &Script, overlay: &mut Overlay<'_>) -> Answer {
    check_size(&script.source, overlay)?;
    let database = overlay.database;
    let result = interpreter(overlay.budget.clone()).and_then(|lua| {
        let result = call(&lua, script, overlay)?;
        Ok(convert::to_reply(&result, overlay, 0))
    });
    overlay.database = database;
    result.map_err(|error| explain(&error, &script.source, overlay))?
}

fn check_size(source: &[u8], overlay: &mut Overlay<'_>) -> Result<(), Error> {
    match source.len() {
        bytes if bytes <= overlay.budget.script_bytes => overlay.spend(bytes),
        bytes if bytes <= SCRIPT_BYTES_MAX => Err(overlay.halt(Halt::Exceeded(Exceeded::Memory))),
        bytes => Err(Error::new(format!("ERR the script has {bytes} bytes, and {SCRIPT_BYTES_MAX} is the limit"))),
    }
}

fn interpreter(budget: Budget) -> mlua::Result<Lua> {
    // Loading libraries starts the garbage collector, so stop the collector after they are loaded.
    let lua = Lua::new_with(StdLib::MATH | StdLib::STRING | StdLib::TABLE, LuaOptions::default())?;
    lua.gc_stop();
    lua.set_memory_limit(lua.used_memory() + budget.bytes)?;
    let checks_left = Cell::new(budget.instructions / INSTRUCTIONS_PER_CHECK);
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK), move |_, _| {
        checks_left.set(checks_left.get().saturating_sub(1));
        if checks_left.get() == 0 || budget.is_late() {
            return Err(mlua::Error::SafetyError(OUT_OF_TIME.to_owned()));
        }
        Ok(VmState::Continue)
    })?;
    Ok(lua)
}

fn load<'a>(lua: &Lua, source: &'a [u8]) -> mlua::chunk::Chunk<'a> {
    lua.load(source).set_name("@user_script").set_mode(ChunkMode::Text)
}

fn call(lua: &Lua, script: &Script, overlay: &mut Overlay<'_>) -> mlua::Result<Value> {
    let (environment, redis) = library::environment(lua, &overlay.budget)?;
    for (name, words) in [("KEYS", &script.keys), ("ARGV", &script.arguments)] {
        environment.raw_set(name, convert::to_lua(lua, &Reply::list(words))?)?;
    }
    let (function, overlay) =
        (load(lua, &script.source).set_environment(environment).into_function()?, &RefCell::new(overlay));
    lua.scope(|scope| {
        for (name, catches) in [("call", false), ("pcall", true)] {
            let call = scope.create_function(move |lua, words: MultiValue| {
                let mut overlay = overlay.borrow_mut();
                match command(&words, script.writes, &mut overlay) {
                    Err(Error(text)) if !catches || overlay.halted.is_some() => {
                        Err(mlua::Error::external(Raised(text.into_owned())))
                    }
                    answer => convert::to_lua(lua, &answer.into()),
                }
            })?;
            redis.raw_set(name, call)?;
        }
        function.call(())
    })
}

fn command(values: &MultiValue, writes: bool, overlay: &mut Overlay<'_>) -> Answer {
    let mut words = Vec::with_capacity(values.len());
    for value in values {
        let word = convert::argument(value);
        let word = word.ok_or(Error::fixed("ERR Lua redis lib command arguments must be strings or integers"))?;
        overlay.spend(word.len())?;
        words.push(word);
    }
    let Some((name, arguments)) = words.split_first() else {
        return Err(Error::fixed("ERR Please specify at least one argument for this redis lib call"));
    };
    let command = commands::find(name, arguments).map_err(|_| match commands::named(name) {
        Some(_) => Error::fixed("ERR Wrong number of args calling Redis command from script"),
        None => Error::fixed("ERR Unknown Redis command called from script"),
    })?;
    if !writes && matches!(command.action, Action::Write(_)) {
        return Err(Error::fixed("ERR Write commands are not allowed from read-only scripts."));
    }
    command.run(overlay, arguments)
}

/// Turns Lua's error into the reply, or halts the job if the cause is a limit.
fn explain(error: &mlua::Error, source: &[u8], overlay: &mut Overlay<'_>) -> Error {
    let mut text = match error {
        mlua::Error::CallbackError { cause, .. } => return explain(cause, source, overlay),
        mlua::Error::MemoryError(_) => return overlay.halt(Halt::Exceeded(Exceeded::Memory)),
        mlua::Error::SafetyError(why) if why == OUT_OF_TIME => return overlay.halt(Halt::Exceeded(Exceeded::Time)),
        // Blame any error after the deadline on the time limit: Lua may report the timeout as a
        // different error, for example if it was building a message at that time.
        _ if overlay.budget.is_late() => return overlay.halt(Halt::Exceeded(Exceeded::Time)),
        mlua::Error::SyntaxError { message, .. } => {
            return Error::new(format!("ERR Error compiling script (new function): {message}"));
        }
        mlua::Error::ExternalError(raised) => raised.to_string(),
        mlua::Error::RuntimeError(message) => {
            format!("ERR {}", message.split("\nstack traceback:").next().unwrap_or_default())
        }
        other => format!("ERR {other}"),
    };
    text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
    Error::new(format!("{text} script: {}, on @user_script.", hash_of(source)))
}
