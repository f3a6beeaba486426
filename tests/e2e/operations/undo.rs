//! A team finds who changed its keys, and sets them back, whatever other teams have written since.

use std::{collections::BTreeMap, fs, process::Stdio};

use ringfence_client::{Client, Credentials, DeleteOptions, GetOptions, Op, PutOptions, Txn};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, json_error, next, printed},
    http,
    wait::{poll, within},
    zookeeper::{self, Zk},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;

use crate::{
    common::{path, roles_on, words, write_file},
    redis::client::Redis,
};

/// Enough keys for several transactions, and for several pages of their changes.
const KEYS: usize = 1200;

/// A user's command line and client.
struct User {
    cli: Cli,
    client: Client,
    _home: TempDir,
}

impl User {
    async fn of(cluster: &TestCluster, name: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let cli = Cli::of(cluster).at_home(home.path());
        cli.text(&["login", name, "--password-file", &write_file(home.path(), "password", "secret")]).await;
        let client =
            cluster.client_builder().credentials(Credentials::password_file(name, home.path().join("password")));
        Self { cli, client: client.build().unwrap(), _home: home }
    }

    async fn write(&self, keys: &BTreeMap<String, Vec<u8>>) {
        for batch in Vec::from_iter(keys).chunks(128) {
            let txn = batch.iter().fold(Txn::new(), |txn, (key, value)| txn.then(Op::put(key, value)));
            self.client.kv().txn(txn).await.unwrap();
        }
    }

    async fn read(&self, prefix: &str) -> BTreeMap<String, Vec<u8>> {
        let found = self.client.kv().get_with(GetOptions::prefix(prefix)).await.unwrap().kvs;
        found.into_iter().map(|kv| (String::from_utf8(kv.key.to_vec()).unwrap(), kv.value.to_vec())).collect()
    }
}

/// Writes large values until all members' snapshots begin after everything that was written before.
async fn flood(cluster: &TestCluster, client: &Client) {
    let before = client.kv().put("web/state", "").await.unwrap().revision;
    let mut compacted_at = None;
    for number in 0.. {
        client.kv().put(format!("web/{}", number % 40), vec![b'x'; 32 << 10]).await.unwrap();
        let mut statuses = Vec::new();
        for id in cluster.ids() {
            statuses.push(cluster.raw(id).status().await.unwrap());
        }
        if statuses[0].compacted_revision >= before {
            let index = *compacted_at.get_or_insert(statuses[0].applied_index);
            if number >= 150 && statuses.iter().all(|status| status.snapshot_index >= index) {
                return;
            }
        }
    }
}

fn actions(plan: &[Value]) -> Vec<String> {
    let words = |step: &Value| {
        ["action", "key", "kind"].map(|field| step[field].as_str()).into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    plan.iter().map(words).filter(|words| !words.is_empty()).collect()
}

#[tokio::test]
async fn a_team_finds_each_author_and_sets_its_prefix_back_after_a_flood_and_a_restart() {
    let builder = TestCluster::steady(3).setting("snapshot_entries", 100).setting("history_bytes", 1 << 20);
    let cluster = TestCluster::of(builder.setting("key_record_bytes", 2 << 20)).await;
    cluster.level().await;
    let (of_billing, of_web) = (words("--read billing/* --write billing/*"), words("--read web/* --write web/*"));
    let admin = roles_on(&cluster, &[("anna", &of_billing), ("deploy", &of_billing), ("web", &of_web)]).await;
    let [anna, deploy, web] =
        [User::of(&cluster, "anna").await, User::of(&cluster, "deploy").await, User::of(&cluster, "web").await];
    let key = |number: usize| format!("billing/{}/{number:04}", ["changed", "gone"][number % 2]);
    let original = (0..KEYS).map(|number| (key(number), number.to_le_bytes().repeat(number % 5))).collect();
    anna.write(&original).await;
    let before = anna.client.kv().get_with(GetOptions::key("billing/")).await.unwrap().revision.to_string();
    let backup = cluster.directory().join("before.backup");
    admin.text(&["backup", path(&backup)]).await;

    let make_mistake = async || {
        deploy.write(&(0..=KEYS).map(|number| (key(number), b"wrong".to_vec())).collect()).await;
        deploy.client.kv().delete_with(DeleteOptions::prefix("billing/gone/")).await.unwrap();
    };
    make_mistake().await;
    flood(&cluster, &web.client).await;
    cluster.kill(cluster.ids()).await;
    cluster.spawn(cluster.ids());
    anna.cli.until_succeeds(&["kv", "get", &key(0)]).await;
    assert_eq!(anna.cli.fails(1, &["kv", "list", "billing/", "--revision", &before]).await["error"], "COMPACTED");

    let mut changes = BTreeMap::<String, Vec<String>>::new();
    for change in anna.cli.objects(&words("kv history billing/ --prefix --since 1h")).await {
        let what = format!("{} {}", change["author"]["user"].as_str().unwrap(), change["version"]);
        changes.entry(change["key"].as_str().unwrap().to_owned()).or_default().push(what);
    }
    for number in 0..KEYS {
        assert_eq!(changes[&key(number)], ["deploy 0", "deploy 2", "anna 1"][1 - number % 2..], "{number}");
    }
    for line in [
        "kv history billing/gone/0001",
        "kv history billing/ --prefix",
        "kv restore billing/ --revision 1",
        "kv purge web/state",
    ] {
        assert_eq!(web.cli.fails(1, &words(line)).await["error"], "FORBIDDEN", "{line}");
    }
    let seen = web.cli.objects(&["kv", "history", "", "--prefix", "--until", "0s"]).await;
    assert!(!seen.is_empty() && seen.iter().all(|change| change["key"].as_str().unwrap().starts_with("web/")));

    let summary = json!({"restored": KEYS, "deleted": 1, "left": 0, "dry_run": false});
    let done = anna.cli.objects(&["kv", "restore", "billing/", "--revision", &before, "--yes"]).await;
    assert_eq!((done.len(), done.last().unwrap()), (KEYS + 2, &summary));
    assert_eq!(anna.read("billing/").await, original);
    make_mistake().await;
    let done = anna.cli.objects(&["kv", "restore", "billing/", "--backup", path(&backup), "--yes"]).await;
    assert_eq!(done.last().unwrap(), &summary);
    assert_eq!(anna.read("billing/").await, original);
}

#[tokio::test]
async fn a_restore_writes_only_after_a_yes_and_never_over_a_change_that_it_has_not_shown() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    cluster.level().await;
    let kv = cluster.client().await.kv();
    let put_all = async |value| {
        let txn = ["app/a", "app/b"].into_iter().fold(Txn::new(), |txn, key| txn.then(Op::put(key, value)));
        kv.txn(txn).await.unwrap().revision
    };
    let values = async || {
        let found = kv.get_with(GetOptions::prefix("app/")).await.unwrap().kvs;
        found.iter().map(|kv| kv.value.escape_ascii().to_string()).collect::<Vec<_>>()
    };
    put_all("right").await;
    let right_ms = kv.get("app/a").await.unwrap().unwrap().modified_wall_ms;
    let wrong_ms = async || {
        kv.put("clock", "").await.unwrap();
        kv.get("clock").await.unwrap().unwrap().modified_wall_ms
    };
    poll("a later time", wrong_ms, |wall_ms| *wall_ms > right_ms).await;
    kv.compact(put_all("wrong").await).await.unwrap();
    // A time of day means the last moment at which the clock showed it.
    let [hours, minutes, seconds] = [right_ms / 3_600_000 % 24, right_ms / 60_000 % 60, right_ms / 1000 % 60];
    let time = format!("{hours:02}:{minutes:02}:{seconds:02}.{:03}", right_ms % 1000);
    let line = format!("kv restore app/ --time {time}");
    cli.fails(2, &words("kv restore app/ --time 0310 --dry-run")).await;

    assert_eq!(actions(&cli.objects(&words(&format!("{line} --dry-run"))).await), ["put app/a", "put app/b"]);
    for (options, answer, error, expected) in [
        ("", "no\n", "NOT_CONFIRMED", ["wrong", "newer"]),
        ("", "", "NOT_CONFIRMED", ["wrong", "newer"]),
        ("", "yes\n", "KEYS_CHANGED", ["wrong", "newer"]),
        (" --partial", "yes\n", "INCOMPLETE", ["right", "newer"]),
    ] {
        let mut command = cli.command(&words(&format!("--json {line}{options}")));
        let mut restore = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut plan = printed(&mut restore);
        assert_eq!(next(&mut plan).await["restored_value"], "right");
        kv.put("app/b", "newer").await.unwrap();
        restore.stdin.take().unwrap().write_all(answer.as_bytes()).await.unwrap();
        let failure = json_error(&within("the restore", restore.wait_with_output()).await.unwrap());
        assert_eq!(failure["error"], error);
        assert_eq!(failure["message"].as_str().unwrap().contains("`app/b`"), answer == "yes\n", "{failure}");
        assert_eq!(values().await, expected);
    }
}

#[tokio::test]
async fn a_restore_lists_the_keys_that_it_leaves_and_fails_for_a_node() {
    let cluster = TestCluster::of(TestCluster::steady(1).redis().zookeeper()).await;
    cluster.level().await;
    let (cli, client) = (Cli::of(&cluster), cluster.client().await);
    let (mut redis, mut zk) = (Redis::open(&cluster, 1).await, Zk::open(&cluster, 1).await);
    zk.all([zookeeper::create("/node", "1", 0)]).await;
    for command in ["SET lock 1 EX 3600", "HSET hash field 1"] {
        redis.ask(command).await;
    }
    let backup = cluster.directory().join("before.backup");
    let before = cli.object(&["backup", path(&backup)]).await["revision"].to_string();
    for command in ["DEL lock hash", "SET timed 1 EX 3600"] {
        redis.ask(command).await;
    }
    zk.all([zookeeper::delete("/node")]).await;
    let lock = client.lock("job").acquire().await.unwrap();
    client.kv().put_with("worker", "1", PutOptions::new().bind_id(lock.session().id())).await.unwrap();
    cli.text(&words("once migrate -- true")).await;

    let expected = [
        &format!("leave job/{:016x} claim", lock.session().id()),
        "leave migrate~once once",
        "put redis/0/hash",
        "leave redis/0/lock expiry",
        "leave redis/0/timed expiry",
        "leave worker session",
        "fail zk/node",
    ];
    for moment in [["--revision", &before], ["--backup", path(&backup)]] {
        let output = cli.run(&[&["--json", "kv", "restore", "", "--yes"], &moment[..]].concat()).await;
        let plan = serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap);
        assert_eq!(actions(&plan.collect::<Vec<_>>()), expected);
        assert!(json_error(&output)["message"].as_str().unwrap().contains("`zk/node`; nothing was written"));
    }
    cli.fails(3, &words("kv get redis/0/hash")).await;
    cli.text(&["kv", "restore", "redis/", "--revision", &before, "--yes"]).await;
    assert_eq!(redis.ask("HGET hash field").await, redis.ask("GET timed").await);
    cli.fails(3, &words("kv get redis/0/lock")).await;

    redis.ask("SET late 1").await;
    let mut command = cli.command(&["--json", "kv", "restore", "redis/0/late", "--revision", &before]);
    let mut restore = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut plan = printed(&mut restore);
    assert_eq!(next(&mut plan).await["action"], "delete");
    assert_eq!(redis.ask("EXPIRE late 3600").await, ":1");
    restore.stdin.take().unwrap().write_all(b"yes\n").await.unwrap();
    assert_eq!(json_error(&within("the restore", restore.wait_with_output()).await.unwrap())["error"], "KEYS_CHANGED");
    assert_eq!(redis.ask("EXISTS late").await, ":1");
}

#[tokio::test]
async fn a_purged_secret_leaves_every_record_also_that_of_a_member_that_was_away() {
    let (cluster, cli) = Cli::with_cluster(3).await;
    cluster.level().await;
    let has_secret = |id| {
        let file = fs::read(cluster.node(id).data().join(".lock-history")).unwrap_or_default();
        file.windows(7).any(|bytes| bytes == b"hunter2")
    };
    let leaked = cli.object(&words("kv put password hunter2")).await["revision"].to_string();
    cli.text(&words("kv put password rotated")).await;
    poll("the records", async || [1, 2, 3].map(has_secret), |all| *all == [true; 3]).await;
    let away = cluster.leader().await % 3 + 1;
    cluster.kill([away]).await;
    let done = cli.object(&words("kv purge password")).await;
    assert!(done["pending_members"].as_array().unwrap().contains(&json!(away)), "{done}");
    assert_eq!(cli.fails(1, &["kv", "get", "password", "--revision", &leaked]).await["error"], "COMPACTED");
    let failure = cli.fails(1, &["kv", "restore", "password", "--revision", &leaked, "--yes"]).await;
    assert!(failure["message"].as_str().unwrap().contains("version of `password`"), "{failure}");

    cluster.revive(away).await;
    poll("the purge", async || [1, 2, 3].map(has_secret), |all| *all == [false; 3]).await;
    let address = cluster.node(away).client_address();
    let get =
        async |page: &str| serde_json::from_str::<Value>(&http::ask(address, "GET", page).await.unwrap().body).unwrap();
    let first = get("/v1/browse/changes?key=password&limit=1").await;
    assert_eq!(first["changes"][0]["value"], "rotated");
    let second = get(first["next"].as_str().unwrap()).await;
    let purged = &second["changes"][0];
    assert_eq!([&purged["value"], &purged["value_lost"], &second["next"]], [&Value::Null, &json!(true), &Value::Null]);
    assert_eq!(purged["author"]["address"], "127.0.0.1");
}
