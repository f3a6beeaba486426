//! The table of all commands.
//!
//! A data command is a function that takes an overlay and the arguments after the command's name.
//! The number of arguments has already been checked against the table. The function must validate
//! all arguments before it writes, because a transaction continues after a command's error.

pub mod arguments;
mod hashes;
mod keys;
pub mod lists;
mod sets;
mod sorted_sets;
mod strings;

use bytes::Bytes;

use self::{
    Action::{Connection, Read, Write},
    arguments::{Time, integer},
    lists::Side,
    sorted_sets::Order,
};
use crate::{
    limits::ITEM_BYTES,
    overlay::Overlay,
    reply::{Answer, Error, OK, Reply, excerpt},
};

pub struct Command {
    pub name: &'static str,
    /// The number of words in a request, including the command's name. As in Redis, -N means at
    /// least N.
    pub arity: i8,
    pub action: Action,
}

type Function = fn(&mut Overlay<'_>, &[Bytes]) -> Answer;

#[derive(Clone, Copy)]
pub enum Action {
    Read(Function),
    Write(Function),
    /// The connection handles the command itself, and scripts can't call it.
    Connection(Control),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Control {
    Auth,
    Client,
    Cluster,
    Command,
    Config,
    Discard,
    Eval { by_hash: bool, writes: bool },
    Exec,
    Flush { all: bool },
    Hello,
    Info,
    Multi,
    Quit,
    Reset,
    Role,
    Script,
    Sentinel,
    Subscribe { patterns: bool },
    Unsubscribe { patterns: bool },
    Unwatch,
    Watch,
}

/// Returns the form of a blocking pop for the attempts after its first.
pub fn waiting_form(pop: &Command) -> &'static Command {
    static LEFT: Command = command("blpop", -3, Write(|overlay, words| lists::pop_again(overlay, words, Side::Left)));
    static RIGHT: Command = command("brpop", -3, Write(|overlay, words| lists::pop_again(overlay, words, Side::Right)));
    if pop.name == LEFT.name { &LEFT } else { &RIGHT }
}

const fn command(name: &'static str, arity: i8, action: Action) -> Command {
    Command { name, arity, action }
}

const fn order(by_score: bool, reversed: bool) -> Option<Order> {
    Some(Order { by_score, reversed })
}

/// All commands, sorted by name.
pub const ALL: &[Command] = &[
    command("auth", -2, Connection(Control::Auth)),
    command("blpop", -3, Write(|overlay, words| lists::pop_first(overlay, words, Side::Left))),
    command("brpop", -3, Write(|overlay, words| lists::pop_first(overlay, words, Side::Right))),
    command("client", -2, Connection(Control::Client)),
    command("cluster", -2, Connection(Control::Cluster)),
    command("command", -1, Connection(Control::Command)),
    command("config", -2, Connection(Control::Config)),
    command("dbsize", 1, Read(keys::dbsize)),
    command("decr", 2, Write(|overlay, words| strings::add(overlay, &words[0], Some(-1)))),
    command("decrby", 3, Write(|overlay, words| strings::add(overlay, &words[0], integer(&words[1])?.checked_neg()))),
    command("del", -2, Write(keys::del)),
    command("delex", -2, Write(strings::delex)),
    command("discard", 1, Connection(Control::Discard)),
    command("echo", 2, Read(ping)),
    command("eval", -3, Connection(Control::Eval { by_hash: false, writes: true })),
    command("eval_ro", -3, Connection(Control::Eval { by_hash: false, writes: false })),
    command("evalsha", -3, Connection(Control::Eval { by_hash: true, writes: true })),
    command("evalsha_ro", -3, Connection(Control::Eval { by_hash: true, writes: false })),
    command("exec", 1, Connection(Control::Exec)),
    command("exists", -2, Read(keys::exists)),
    command("expire", -3, Write(|overlay, words| keys::expire(overlay, words, "expire", Time::Seconds))),
    command("expireat", -3, Write(|overlay, words| keys::expire(overlay, words, "expireat", Time::AtSeconds))),
    command("expiretime", 2, Read(|overlay, words| keys::ttl(overlay, &words[0], Time::AtSeconds))),
    command("flushall", -1, Connection(Control::Flush { all: true })),
    command("flushdb", -1, Connection(Control::Flush { all: false })),
    command("get", 2, Read(strings::get)),
    command("getdel", 2, Write(strings::getdel)),
    command("getex", -2, Write(strings::getex)),
    command("getrange", 4, Read(strings::getrange)),
    command("getset", 3, Write(strings::getset)),
    command("hdel", -3, Write(hashes::hdel)),
    command("hello", -1, Connection(Control::Hello)),
    command("hexists", 3, Read(hashes::hexists)),
    command("hget", 3, Read(hashes::hget)),
    command("hgetall", 2, Read(hashes::hgetall)),
    command("hincrby", 4, Write(hashes::hincrby)),
    command("hkeys", 2, Read(hashes::hkeys)),
    command("hlen", 2, Read(hashes::hlen)),
    command("hmget", -3, Read(hashes::hmget)),
    command("hmset", -4, Write(|overlay, words| hashes::set(overlay, words, "hmset").map(|_| OK))),
    command("hset", -4, Write(|overlay, words| hashes::set(overlay, words, "hset"))),
    command("hsetnx", 4, Write(hashes::hsetnx)),
    command("hvals", 2, Read(hashes::hvals)),
    command("incr", 2, Write(|overlay, words| strings::add(overlay, &words[0], Some(1)))),
    command("incrby", 3, Write(|overlay, words| strings::add(overlay, &words[0], Some(integer(&words[1])?)))),
    command("info", -1, Connection(Control::Info)),
    command("keys", 2, Read(keys::keys)),
    command("lindex", 3, Read(lists::lindex)),
    command("llen", 2, Read(lists::llen)),
    command("lpop", -2, Write(|overlay, words| lists::pop(overlay, words, "lpop", Side::Left))),
    command("lpush", -3, Write(|overlay, words| lists::push(overlay, words, Side::Left))),
    command("lrange", 4, Read(lists::lrange)),
    command("lrem", 4, Write(lists::lrem)),
    command("ltrim", 4, Write(lists::ltrim)),
    command("mget", -2, Read(strings::mget)),
    command("mset", -3, Write(strings::mset)),
    command("msetnx", -3, Write(strings::msetnx)),
    command("multi", 1, Connection(Control::Multi)),
    command("persist", 2, Write(keys::persist)),
    command("pexpire", -3, Write(|overlay, words| keys::expire(overlay, words, "pexpire", Time::Ms))),
    command("pexpireat", -3, Write(|overlay, words| keys::expire(overlay, words, "pexpireat", Time::AtMs))),
    command("pexpiretime", 2, Read(|overlay, words| keys::ttl(overlay, &words[0], Time::AtMs))),
    command("ping", -1, Read(ping)),
    command("psetex", 4, Write(|overlay, words| strings::set_with_ttl(overlay, words, "psetex", Time::Ms))),
    command("psubscribe", -2, Connection(Control::Subscribe { patterns: true })),
    command("pttl", 2, Read(|overlay, words| keys::ttl(overlay, &words[0], Time::Ms))),
    command("publish", 3, Write(|overlay, words| overlay.publish(&words[0], words[1].clone()).map(Reply::count))),
    command("pubsub", -2, Read(pubsub)),
    command("punsubscribe", -1, Connection(Control::Unsubscribe { patterns: true })),
    command("quit", -1, Connection(Control::Quit)),
    command("reset", 1, Connection(Control::Reset)),
    command("ringfence.token", -2, Read(strings::token)),
    command("role", 1, Connection(Control::Role)),
    command("rpop", -2, Write(|overlay, words| lists::pop(overlay, words, "rpop", Side::Right))),
    command("rpush", -3, Write(|overlay, words| lists::push(overlay, words, Side::Right))),
    command("sadd", -3, Write(sets::sadd)),
    command("scan", -2, Read(keys::scan)),
    command("scard", 2, Read(sets::scard)),
    command("script", -2, Connection(Control::Script)),
    command("select", 2, Read(keys::select)),
    command("sentinel", -2, Connection(Control::Sentinel)),
    command("set", -3, Write(strings::set)),
    command("setex", 4, Write(|overlay, words| strings::set_with_ttl(overlay, words, "setex", Time::Seconds))),
    command("setnx", 3, Write(strings::msetnx)),
    command("sismember", 3, Read(sets::sismember)),
    command("smembers", 2, Read(sets::smembers)),
    command("srem", -3, Write(sets::srem)),
    command("strlen", 2, Read(strings::strlen)),
    command("subscribe", -2, Connection(Control::Subscribe { patterns: false })),
    command("time", 1, Read(keys::time)),
    command("ttl", 2, Read(|overlay, words| keys::ttl(overlay, &words[0], Time::Seconds))),
    command("type", 2, Read(keys::type_of)),
    command("unlink", -2, Write(keys::del)),
    command("unsubscribe", -1, Connection(Control::Unsubscribe { patterns: false })),
    command("unwatch", 1, Connection(Control::Unwatch)),
    command("watch", -2, Connection(Control::Watch)),
    command("zadd", -4, Write(sorted_sets::zadd)),
    command("zcard", 2, Read(sorted_sets::zcard)),
    command("zcount", 4, Read(sorted_sets::zcount)),
    command("zincrby", 4, Write(sorted_sets::zincrby)),
    command("zinterstore", -4, Write(sorted_sets::zinterstore)),
    command("zrange", -4, Read(|overlay, words| sorted_sets::range(overlay, words, None))),
    command("zrangebyscore", -4, Read(|overlay, words| sorted_sets::range(overlay, words, order(true, false)))),
    command("zrank", 3, Read(|overlay, words| sorted_sets::rank(overlay, words, false))),
    command("zrem", -3, Write(sorted_sets::zrem)),
    command("zremrangebyrank", 4, Write(|overlay, words| sorted_sets::remove_range(overlay, words, false))),
    command("zremrangebyscore", 4, Write(|overlay, words| sorted_sets::remove_range(overlay, words, true))),
    command("zrevrange", -4, Read(|overlay, words| sorted_sets::range(overlay, words, order(false, true)))),
    command("zrevrangebyscore", -4, Read(|overlay, words| sorted_sets::range(overlay, words, order(true, true)))),
    command("zrevrank", 3, Read(|overlay, words| sorted_sets::rank(overlay, words, true))),
    command("zscore", 3, Read(sorted_sets::zscore)),
];

pub fn named(name: &[u8]) -> Option<&'static Command> {
    let mut buffer = [0; 32];
    let lower = buffer.get_mut(..name.len())?;
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();
    let place = ALL.binary_search_by(|command| command.name.as_bytes().cmp(lower));
    place.ok().map(|place| &ALL[place])
}

/// Finds a request's command, and checks the number of its arguments.
pub fn find(name: &[u8], arguments: &[Bytes]) -> Result<&'static Command, Error> {
    let Some(command) = named(name) else {
        let mut given = String::new();
        for argument in arguments {
            if let Some(capacity) = 128_usize.checked_sub(given.len()).filter(|capacity| *capacity > 0) {
                given += &format!("'{}' ", excerpt(&argument[..argument.len().min(capacity)]));
            }
        }
        return Err(Error::new(format!("ERR unknown command '{}', with args beginning with: {given}", excerpt(name))));
    };
    let (words, wanted) = (arguments.len() + 1, usize::from(command.arity.unsigned_abs()));
    if words == wanted || command.arity < 0 && words > wanted { Ok(command) } else { Err(Error::arity(command.name)) }
}

/// Estimates the memory of a request's words.
pub fn bytes_of(words: &[Bytes]) -> usize {
    words.iter().map(|word| ITEM_BYTES + word.len()).sum()
}

impl Command {
    /// Runs a command on data, within the job's budget.
    pub fn run(&self, overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
        let (Read(function) | Write(function)) = self.action else {
            return Err(Error::fixed("ERR This Redis command is not allowed from script"));
        };
        overlay.spend(bytes_of(arguments))?;
        let reply = function(overlay, arguments)?;
        overlay.spend(reply.bytes()).map(|()| reply)
    }
}

fn ping(_: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    match arguments {
        [] => Ok(Reply::Status("PONG".into())),
        [text] => Ok(Reply::Bulk(text.clone())),
        _ => Err(Error::arity("ping")),
    }
}

fn pubsub(overlay: &mut Overlay<'_>, arguments: &[Bytes]) -> Answer {
    if !arguments[0].eq_ignore_ascii_case(b"NUMSUB") {
        return Err(Error::subcommand("PUBSUB", &arguments[0]));
    }
    let mut counts = Vec::new();
    for channel in &arguments[1..] {
        counts.extend([Reply::Bulk(channel.clone()), Reply::count(overlay.subscribers(channel)?)]);
    }
    Ok(Reply::Array(counts))
}
