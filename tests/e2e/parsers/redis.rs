//! Redis' protocol, and its Lua scripts.

use super::{Capped, together};
use crate::redis::client::Redis;

async fn is_answered(member: &Capped, request: &str, with: &str) {
    together(async || {
        let mut redis = Redis::open(&member.cluster, 1).await;
        redis.send_bytes(request.as_bytes()).await;
        let reply = redis.reply().await;
        assert!(reply.contains(with), "{request:.200}: {reply:.200}");
    })
    .await;
}

fn eval(script: &str) -> String {
    format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len())
}

#[tokio::test]
async fn depth() {
    let Some(member) = Capped::start().await else { return };
    is_answered(&member, &"*1\r\n".repeat(500_000), "expected '$', got '*'").await;
    member.is_unharmed().await;
}

#[tokio::test]
async fn width() {
    let Some(member) = Capped::start().await else { return };
    let empty_words = |count| "$0\r\n\r\n".repeat(count);
    is_answered(&member, &format!("*2000000\r\n{}", empty_words(500_000)), "invalid multibulk length").await;
    is_answered(&member, "*1\r\n$2000000000\r\n", "invalid bulk length").await;
    is_answered(&member, &"a ".repeat(500_000), "too big inline request").await;
    // The widest request that is parsed asks for 65 535 copies of a large value.
    let set = format!("*3\r\n$3\r\nSET\r\n$0\r\n\r\n$100000\r\n{}\r\n", "x".repeat(100_000));
    is_answered(&member, &set, "+OK").await;
    is_answered(&member, &format!("*65536\r\n$4\r\nMGET\r\n{}", empty_words(65_535)), "changed nothing").await;
    member.is_unharmed().await;
}

#[tokio::test]
async fn depth_of_lua() {
    let Some(member) = Capped::start().await else { return };
    for (script, why) in [
        (format!("return {}", "(".repeat(60_000)), "too many syntax levels"),
        (format!("return {}", "{".repeat(60_000)), "too many syntax levels"),
        ("return function() ".repeat(3000), "too many syntax levels"),
        (format!("return {}1", "1 .. ".repeat(12_000)), "too many syntax levels"),
        ("local function f() return 1 + f() end return f()".to_owned(), "-ERR"),
        ("local t = {} t[1] = t return t".to_owned(), "nested more than 64 deep"),
        (format!("return string.find('a', '{}')", "(".repeat(60_000)), "too "),
    ] {
        is_answered(&member, &eval(&script), why).await;
    }
    member.is_unharmed().await;
}

#[tokio::test]
async fn width_of_lua() {
    let Some(member) = Capped::start().await else { return };
    let large = "local s = '\\255' for _ = 1, 22 do s = s .. s end";
    let keys = "'k', ".repeat(200);
    let delete = "return redis.call('del', ...)";
    for (script, why) in [
        (format!("return {{{}}}", "0,".repeat(500_000)), "is the limit"),
        ("local s = 'x' while true do s = s .. s end".to_owned(), "changed nothing"),
        // Small tables that would make a reply of terabytes.
        ("local t = {} for _ = 1, 40 do t = {t, t} end return t".to_owned(), "changed nothing"),
        (format!("{large} return {{s, s, s, s, s, s, s, s}}"), "changed nothing"),
        (format!("{large} return redis.call('del', s, s, s, s, s, s, s, s)"), "changed nothing"),
        (format!("{large} error({{err = s}})"), "-"),
        ("return unpack({}, 1, 1e9)".to_owned(), "too many results"),
        // More arguments than the interpreter's stack for calls into the server holds.
        (format!("local function f(n, ...) if n > 0 then return f(n - 1, {keys}...) end {delete} end f(50)"), "-ERR"),
    ] {
        is_answered(&member, &eval(&script), why).await;
    }
    member.is_unharmed().await;
}
