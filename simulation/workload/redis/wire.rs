//! Translates the history's commands to Redis' protocol, and parses the replies.

use std::time::Duration;

use ringfence_probes::tcp::TcpStream;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

use crate::{
    history::{
        Server,
        redis::{CHANNEL, Command, KEY_OUTLASTS_MS, Reply},
    },
    world::redis_address,
};

const CONNECT_MAX: Duration = Duration::from_secs(1);

const EXTEND: &str = "
    local left = redis.call('PTTL', KEYS[1])
    if left >= 0 then redis.call('PEXPIRE', KEYS[1], left + ARGV[1]) end
    return left";
const RENEW: &str = "
    if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
    return redis.call('PEXPIRE', KEYS[1], ARGV[2])";
const RELEASE: &str = "
    if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
    return redis.call('DEL', KEYS[1])";
const ENTER: &str = "
    if redis.call('EXISTS', KEYS[1]) == 1 and redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then
        return redis.call('PTTL', KEYS[1])
    end
    redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
    redis.call('PEXPIRE', KEYS[1], ARGV[2])
    return nil";
const LEAVE: &str = "
    if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return nil end
    if redis.call('HINCRBY', KEYS[1], ARGV[1], -1) > 0 then
        redis.call('PEXPIRE', KEYS[1], ARGV[2])
        return 0
    end
    redis.call('DEL', KEYS[1])
    redis.call('PUBLISH', ARGV[3], '[' .. ARGV[1] .. ']')
    return 1";
const TAKE_BY_TIME: &str = "
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)
    if redis.call('ZCARD', KEYS[1]) > 0 and not redis.call('ZSCORE', KEYS[1], ARGV[1]) then return -now end
    redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1])
    redis.call('PEXPIREAT', KEYS[1], now + ARGV[2] + ARGV[3])
    return now";

/// Encodes a command. `Exec` is encoded as two requests: the queued command, and then `EXEC`.
pub(super) fn encode(key: &str, command: &Command) -> String {
    let eval = |script, arguments: &[&str]| request(&[&["EVAL", script, "1", key], arguments].concat());
    match command {
        Command::Get => request(&["GET", key]),
        Command::Delete => request(&["DEL", key]),
        Command::Pttl => request(&["PTTL", key]),
        Command::Pexpire { ttl_ms } => request(&["PEXPIRE", key, &ttl_ms.to_string()]),
        Command::Set { holder, ttl_ms, only_if_absent: true } => {
            request(&["SET", key, holder, "NX", "PX", &ttl_ms.to_string()])
        }
        Command::Set { holder, ttl_ms, .. } => request(&["SET", key, holder, "PX", &ttl_ms.to_string()]),
        Command::Token { holder } => request(&["RINGFENCE.TOKEN", key, holder]),
        Command::Extend { extra_ms } => eval(EXTEND, &[&extra_ms.to_string()]),
        Command::Renew { holder, ttl_ms } => eval(RENEW, &[holder, &ttl_ms.to_string()]),
        Command::Release { holder } => eval(RELEASE, &[holder]),
        Command::Enter { holder, ttl_ms } => eval(ENTER, &[holder, &ttl_ms.to_string()]),
        Command::Leave { holder, ttl_ms } => eval(LEAVE, &[holder, &ttl_ms.to_string(), CHANNEL]),
        Command::TakeByTime { holder, ttl_ms } => {
            eval(TAKE_BY_TIME, &[holder, &ttl_ms.to_string(), &KEY_OUTLASTS_MS.to_string()])
        }
        Command::RemoveMember { holder } => request(&["ZREM", key, holder]),
        Command::Publish { message } => request(&["PUBLISH", CHANNEL, &format!("[{message}]")]),
        Command::Exec { command, .. } => encode(key, command) + &request(&["EXEC"]),
    }
}

pub(super) fn request(words: &[&str]) -> String {
    let bulks: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{bulks}", words.len())
}

/// A connection to one server. Its methods return `None` when the connection is lost.
pub(super) struct Socket {
    pub server: Server,
    stream: TcpStream,
    received: Vec<u8>,
}

impl Socket {
    pub async fn open(server: Server) -> Option<Self> {
        let stream = timeout(CONNECT_MAX, TcpStream::connect(redis_address(server).to_string())).await.ok()?.ok()?;
        Some(Self { server, stream, received: Vec::new() })
    }

    /// Sends encoded requests, and returns the first reply.
    pub async fn ask(&mut self, requests: &str) -> Option<Reply> {
        self.stream.write_all(requests.as_bytes()).await.ok()?;
        self.read().await
    }

    /// Reads the next reply. Cancel safe.
    pub async fn read(&mut self) -> Option<Reply> {
        loop {
            let mut rest = std::str::from_utf8(&self.received).expect("the workload's replies are ASCII");
            if let Some(reply) = parse(&mut rest) {
                let parsed = self.received.len() - rest.len();
                self.received.drain(..parsed);
                return Some(reply);
            }
            self.stream.read_buf(&mut self.received).await.ok().filter(|bytes| *bytes > 0)?;
        }
    }

    pub async fn subscribe(&mut self) -> Option<()> {
        matches!(self.ask(&request(&["SUBSCRIBE", CHANNEL])).await?, Reply::Array(_)).then_some(())
    }

    /// Reads the next message, without its brackets. Cancel safe.
    pub async fn message(&mut self) -> Option<String> {
        let Reply::Array(mut parts) = self.read().await? else { return None };
        let Some(Reply::Text(message)) = parts.pop() else { return None };
        Some(message.trim_matches(['[', ']']).to_owned())
    }
}

/// Parses one reply in RESP2, or returns `None` if the reply is incomplete. Assumes that no value
/// contains a line break.
fn parse(input: &mut &str) -> Option<Reply> {
    let number = |text: &str| text.parse::<i64>().expect("a server sends valid numbers");
    Some(match line(input)?.split_at(1) {
        ("+", text) => Reply::Text(text.to_owned()),
        ("-", error) => Reply::Error(error.to_owned()),
        (":", text) => Reply::Number(number(text)),
        ("$", "-1") => Reply::Nil,
        ("$", _) => Reply::Text(line(input)?.to_owned()),
        ("*", "-1") => Reply::Aborted,
        ("*", length) => Reply::Array((0..number(length)).map(|_| parse(input)).collect::<Option<_>>()?),
        other => panic!("a server sent {other:?}"),
    })
}

fn line<'a>(input: &mut &'a str) -> Option<&'a str> {
    let (line, rest) = input.split_once("\r\n")?;
    *input = rest;
    Some(line)
}
