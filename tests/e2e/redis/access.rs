//! No command gets around logins, roles, quotas or the audit trail.

use std::collections::BTreeSet;

use ringfence_harness::{TestCluster, wait::poll};

use super::client::{CLOSED, Redis, begins, cluster};
use crate::common::roles_on;

/// The commands that need no login.
const OPEN: &str = "auth hello punsubscribe quit reset sentinel unsubscribe";
/// The commands that need a role, but touch no key.
const WITHOUT_KEYS: &str = "client cluster command config discard echo exec info multi ping role select time unwatch";
const READS: &str = "dbsize; exists s; expiretime s; get s; getrange s 0 1; hexists h a; hget h a; hgetall h; hkeys h; \
    hlen h; hmget h a; hvals h; keys *; lindex l 0; llen l; lrange l 0 1; mget s; pexpiretime s; pttl s; \
    ringfence.token s; scan 0; strlen s; ttl s; type s; watch s; zcard z; zcount z 0 1; zrange z 0 1; \
    zrangebyscore z 0 1; zrank z a; zrevrange z 0 1; zrevrangebyscore z 1 0; zrevrank z a; zscore z a; \
    pubsub numsub c; scard m; sismember m a; smembers m; eval_ro GET 0; evalsha_ro GET_HASH 0; subscribe c; psubscribe c*";
const WRITES: &str = "blpop l 0; brpop l 0; decr s; decrby s 1; del s; delex s; eval SET 0; evalsha SET_HASH 0; \
    expire s 1; expireat s 1; flushall; flushdb; getdel s; getex s ex 1; getset s 2; hdel h a; hincrby h a 1; \
    hmset h b 1; hset h b 1; hsetnx h b 1; incr s; incrby s 1; lpop l; lpush l a; lrem l 0 a; ltrim l 1 0; mset s 2; \
    msetnx n 1; persist s; pexpire s 1; pexpireat s 1; psetex s 1 2; publish c m; rpop l; rpush l a; script flush; \
    set s 2; setex s 1 2; setnx n 1; unlink s; zadd z 2 b; zincrby z 1 a; zrem z a; zremrangebyrank z 0 1; \
    zremrangebyscore z 0 1; sadd m b; srem m a; zinterstore n 1 z";
const GET: &str = "\"return redis.pcall('get', 's')\"";
const SET: &str = "\"return redis.pcall('set', 's', 2)\"";

pub async fn logged_in(cluster: &TestCluster, user: &str) -> Redis {
    let mut redis = Redis::open(cluster, 1).await;
    assert_eq!(redis.ask(&format!("AUTH {user} secret")).await, "+OK");
    redis
}

#[tokio::test]
async fn every_command_is_checked_against_the_roles() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log");
    let builder = cluster(1).setting("redis_flush", true).setting("audit_log", log.display().to_string());
    let (cluster, mut anonymous) = Redis::with_cluster(builder).await;
    let (reads, writes) = (|| READS.split("; "), || WRITES.split("; "));
    let names = reads().chain(writes()).map(|line| line.split(' ').next().unwrap());
    let names: BTreeSet<_> = names.chain(OPEN.split(' ')).chain(WITHOUT_KEYS.split(' ')).collect();
    let served = anonymous.ask("COMMAND LIST").await;
    assert_eq!(served.split(' ').skip(1).collect::<BTreeSet<_>>(), names, "a command has no rule here");

    anonymous.all(["SET s 1 EX 600", "HSET h a 1", "RPUSH l a", "ZADD z 1 a", "SADD m a"]).await;
    let [get, set] = anonymous.all([&format!("SCRIPT LOAD {GET}"), &format!("SCRIPT LOAD {SET}")]).await;
    let filled =
        |line: &str| line.replace("GET_HASH", &get).replace("SET_HASH", &set).replace("GET", GET).replace("SET", SET);
    let users: [(_, &[_]); 2] = [("reader", &["--read", "redis/*"]), ("stranger", &["--read", "other/*"])];
    roles_on(&cluster, &users).await;
    let before = cluster.raw(1).status().await.unwrap().revision;
    let (mut reader, mut stranger) = (logged_in(&cluster, "reader").await, logged_in(&cluster, "stranger").await);
    for line in reads().chain(writes()).map(filled) {
        begins(&anonymous.ask(&line).await, "-NOAUTH");
        begins(&stranger.ask(&line).await, "-NOPERM");
    }
    for line in ["client id", "info", "multi", "ping", "time", "subscribe +switch-master c"] {
        begins(&anonymous.ask(line).await, "-NOAUTH");
    }
    for line in writes().map(filled) {
        begins(&reader.ask(&line).await, "-NOPERM reader may not write");
    }
    let [.., done] = reader.all(["MULTI", "GET s", "DEL s", "EXEC"]).await;
    begins(&done, "-NOPERM");
    for line in reads().map(filled) {
        assert!(!reader.ask(&line).await.starts_with('-'), "{line}");
    }
    assert_eq!(cluster.raw(1).status().await.unwrap().revision, before);
    let trail = async || std::fs::read_to_string(&log).unwrap();
    poll("the refusal in the audit trail", trail, |it| it.contains(r#"may not write \"redis/0/s"#)).await;
}

#[tokio::test]
async fn a_login_ends_with_its_user_and_a_subscription_with_its_right() {
    let cluster = TestCluster::of(cluster(1)).await;
    let rights: &[_] = &["--read", "redis/*", "--write", "redis/*"];
    let admin = roles_on(&cluster, &[("default", rights), ("app", rights)]).await;
    let mut redis = Redis::open(&cluster, 1).await;
    for line in ["AUTH wrong", "AUTH nobody secret", "HELLO 3 AUTH app wrong"] {
        begins(&redis.ask(line).await, "-WRONGPASS");
    }
    assert_eq!(redis.all(["AUTH secret", "SET k a NX"]).await, ["+OK", "+OK"]);
    admin.text(&["user", "delete", "default"]).await;
    assert_eq!(redis.reply().await, CLOSED);

    let mut redis = Redis::open(&cluster, 1).await;
    begins(&redis.ask("HELLO 2 AUTH app secret").await, "*14 server");
    assert_eq!(redis.all(["DEL k", "SUBSCRIBE news"]).await, [":1", "*3 subscribe news :1"]);
    admin.text(&["role", "put", "app", "--read", "redis/0/*"]).await;
    assert_eq!(redis.reply().await, CLOSED);
}

#[tokio::test]
async fn quotas_refuse_keys_and_watches_and_slow_requests_down() {
    let builder = cluster(1).setting("keys_each", 2).setting("watches_each", 1).setting("requests_per_second_each", 20);
    let cluster = TestCluster::of(builder).await;
    roles_on(&cluster, &[("app", &["--read", "redis/*", "--write", "redis/*"])]).await;
    let mut redis = logged_in(&cluster, "app").await;
    let probe = ["MSET a 1 b 1 c 1", "DEL a b c"];
    poll("the first count", async || redis.all(probe).await, |[set, _]| set.starts_with("-OOM")).await;
    let replies = redis.all(["INCR a"; 30]).await;
    assert_eq!(replies[29], ":30", "a command over the rate waits");
    assert!(cluster.raw(1).status().await.unwrap().bounded.iter().any(|line| line.starts_with("app: ")));
    let [first, second, _, third] = redis.all(["SUBSCRIBE a", "SUBSCRIBE b", "UNSUBSCRIBE a", "SUBSCRIBE b"]).await;
    assert_eq!([first, third], ["*3 subscribe a :1", "*3 subscribe b :1"]);
    begins(&second, "-ERR app may have 1 watches");
}

#[tokio::test]
async fn a_certificate_is_a_login() {
    let (cluster, mut redis) = Redis::with_cluster(cluster(1).tls()).await;
    let port = cluster.node(1).redis_address().unwrap().rsplit_once(':').unwrap().1;
    assert_eq!(redis.ask("SENTINEL get-master-addr-by-name any").await, format!("*2 127.0.0.1 {port}"));
    roles_on(&cluster, &[("Ringfence client", &["--read", "redis/0/own*", "--write", "redis/0/own*"])]).await;
    assert_eq!(redis.all(["SET own 1", "KEYS own*"]).await, ["+OK", "*1 own"]);
    begins(&redis.ask("SET other 1").await, "-NOPERM Ringfence client may not");
}

#[tokio::test]
async fn a_sentinel_client_without_a_login_learns_the_new_master_and_nothing_else() {
    let cluster = TestCluster::of(cluster(3)).await;
    roles_on(&cluster, &[("app", &["--read", "redis/*", "--write", "redis/*"])]).await;
    cluster.settle().await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let address = |node| cluster.node(node).redis_address().unwrap().replace(':', " ");
    let (mut by_name, mut by_pattern) = (Redis::open(&cluster, follower).await, Redis::open(&cluster, follower).await);
    let read = async || by_name.ask("SENTINEL get-master-addr-by-name locks").await;
    poll("the leader's address", read, |named| named.ends_with(&address(leader))).await;
    assert_eq!(by_name.ask("SUBSCRIBE +switch-master").await, "*3 subscribe +switch-master :1");
    begins(&by_pattern.ask("HELLO 3").await, "%7 server");
    let replies = by_pattern.all(["CLIENT SETINFO lib-name x", "PING", "PSUBSCRIBE *"]).await;
    assert_eq!(replies, ["+OK", "+PONG", ">3 psubscribe * :1"]);
    begins(&by_pattern.ask("GET k").await, "-NOAUTH");
    let mut app = logged_in(&cluster, "app").await;
    app.number("PUBLISH news secret").await;
    app.number("PUBLISH +switch-master forged").await;

    cluster.node(leader).kill().await.unwrap();
    let switch = format!("{} {}", address(leader), address(cluster.leader().await));
    assert_eq!(by_pattern.reply().await, format!(">4 pmessage * +switch-master mymaster {switch}"));
    let [usual, _of_the_cluster, asked] = [by_name.reply().await, by_name.reply().await, by_name.reply().await];
    assert_eq!([usual, asked], ["mymaster", "locks"].map(|name| format!("*3 message +switch-master {name} {switch}")));
}
