//! Imports from a system that keeps running. The import speaks etcd's API to both sides, so one of
//! our clusters can stand in for etcd.

use std::collections::BTreeMap;

use ringfence_etcd::proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest, LeaseGrantRequest,
    PutRequest, RangeRequest, auth_client::AuthClient, kv_client::KvClient, lease_client::LeaseClient,
};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    etcd::{Etcd, Lease, Way},
    real_etcd::Programs,
    wait::{poll, until, within},
};
use serde_json::Value;
use tonic::transport::Channel;

use crate::common::{roles_on, with_header, write_file};

/// All keys with their values and sessions.
async fn keys(cli: &Cli) -> BTreeMap<String, (Value, Value)> {
    let keys = cli.objects(&["kv", "list"]).await.into_iter();
    keys.map(|key| (key["key"].as_str().unwrap().to_owned(), (key["value"].clone(), key["session"].clone()))).collect()
}

/// Waits until the target (`here`) has the same keys as the source (`there`).
async fn followed(there: &Cli, here: &Cli) {
    until("the changes to follow", async || {
        let (theirs, mut ours) = (keys(there).await, keys(here).await);
        ours.remove("ringfence-import");
        if theirs == ours { Ok(()) } else { Err(ours.len()) }
    })
    .await;
}

#[tokio::test]
async fn keys_leases_and_locks_move_in_while_they_are_used() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(3).await);
    let (there, here) = (Cli::of(&old), Cli::of(&new));
    let etcd = Etcd::new(&old.endpoints());
    for number in 0..300 {
        etcd.put(&format!("many/{number}"), "old").await.unwrap();
    }
    let (owner, waiter) = (Lease::grant(&etcd).await.unwrap(), Lease::grant(&etcd).await.unwrap());
    etcd.acquire(Way::Transactions, "/locks/a", &owner).await.unwrap();
    let waiting = tokio::spawn({
        let etcd = etcd.clone();
        async move { etcd.acquire(Way::Transactions, "/locks/a", &waiter).await.map(|held| (held, waiter)) }
    });
    there.until_prints(&["lock", "show", "/locks/a"], |queue| queue["waiting"] == 1).await;

    let from = old.endpoints().join(",");
    let (mut import, mut lines) = here.start(&["import", "etcd", "--from", &from]);
    assert_eq!(next(&mut lines).await["event"], "connected");
    let copied = next(&mut lines).await;
    assert_eq!((&copied["event"], &copied["keys"], &copied["leases"]), (&"copied".into(), &302.into(), &2.into()));
    etcd.put("many/0", "new").await.unwrap();
    there.text(&["kv", "delete", "many/1"]).await;
    followed(&there, &here).await;
    new.node(new.leader().await).kill().await.unwrap();
    etcd.put("many/3", "newer").await.unwrap();
    followed(&there, &here).await;
    let [theirs, ours] =
        [&there, &here].map(async |cli| cli.object(&["lock", "show", "/locks/a"]).await["owners"].take());
    assert_eq!(
        theirs.await[0]["session"],
        ours.await[0]["session"],
        "the same session holds the lock in both clusters"
    );

    // Kill the import, then start another that finishes with `--switch`.
    import.kill().await.unwrap();
    there.text(&["kv", "delete", "many/2"]).await;
    let ended = here.objects(&["import", "etcd", "--from", &from, "--switch", "--allow-held"]).await;
    assert_eq!(ended.last().unwrap()["event"], "switched");
    assert_eq!(keys(&there).await, keys(&here).await);
    assert_eq!(here.fails(1, &["import", "etcd", "--from", &from]).await["error"], "NOT_EMPTY");
    waiting.abort();
}

#[tokio::test]
async fn a_switch_waits_until_the_holder_of_a_lock_has_stopped() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let mut leases = LeaseClient::connect(old.endpoints().remove(0)).await.unwrap();
    leases.lease_grant(LeaseGrantRequest { id: 0x1f, ttl: 3600 }).await.unwrap();
    let claim = PutRequest { key: "report/1f".into(), lease: 0x1f, ..PutRequest::default() };
    KvClient::connect(old.endpoints().remove(0)).await.unwrap().put(claim).await.unwrap();
    let (here, from) = (Cli::of(&new), old.endpoints().join(","));
    let switch = |wait| ["import", "etcd", "--from", &from, "--switch", "--wait", wait];

    let refusal = here.fails(1, &switch("0s")).await;
    assert_eq!(refusal["error"], "STILL_HELD");
    assert!(refusal.to_string().contains("report/1f (lease 1f)"), "{refusal}");

    let (mut import, mut lines) = here.start(&switch("9m"));
    while next(&mut lines).await["event"] != "waiting" {}
    leases.lease_revoke(ringfence_etcd::proto::etcdserverpb::LeaseRevokeRequest { id: 0x1f }).await.unwrap();
    assert!(within("the switch", import.wait()).await.unwrap().success());
    assert_eq!(keys(&here).await, BTreeMap::new());
}

#[tokio::test]
async fn one_import_takes_over_from_another() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (there, here) = (Cli::of(&old), Cli::of(&new));
    there.text(&["kv", "put", "app/a", "1"]).await;
    there.text(&["kv", "put", "other", "1"]).await;
    let from = old.endpoints().join(",");
    let import = ["import", "etcd", "--from", &from, "--prefix", "app/"];
    let (mut first, mut lines) = here.start(&import);
    while next(&mut lines).await["event"] != "copied" {}
    assert_eq!(here.fails(1, &import[..4]).await["error"], "IMPORT_RUNNING", "of other keys");
    here.objects(&[&import[..], &["--switch"]].concat()).await;
    assert_eq!(next(&mut lines).await["event"], "replaced");
    assert!(within("the first import to end", first.wait()).await.unwrap().success());
    assert_eq!(keys(&here).await.into_keys().collect::<Vec<_>>(), ["app/a"]);
}

#[tokio::test]
async fn a_team_imports_its_prefix_with_only_its_own_rights_and_leases() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let mut leases = LeaseClient::connect(old.endpoints().remove(0)).await.unwrap();
    let mut kv = KvClient::connect(old.endpoints().remove(0)).await.unwrap();
    for (key, lease) in [("app/alive", 7), ("other/alive", 8)] {
        leases.lease_grant(LeaseGrantRequest { id: lease, ttl: 600 }).await.unwrap();
        kv.put(PutRequest { key: key.into(), lease, ..PutRequest::default() }).await.unwrap();
    }
    roles_on(&old, &[("app", &["--read", "app/*", "--write", "app/*"])]).await;
    let (from, password) = (old.endpoints().join(","), write_file(new.directory(), "password", "secret"));
    let import = |prefix| {
        ["import", "etcd", "--from", &from, "--switch", "--from-user=app", "--from-password-file", &password, prefix]
    };
    let here = Cli::of(&new).at_home(new.directory());
    let events = here.objects(&import("--prefix=app/")).await;
    let copied = events.iter().find(|event| event["event"] == "copied").unwrap();
    assert_eq!((&copied["keys"], &copied["leases"]), (&1.into(), &1.into()));

    let refusal = here.fails(1, &import("--prefix=other/")).await;
    assert!(refusal["message"].as_str().unwrap().starts_with("etcd says: "), "{refusal}");
    assert!(refusal["next"].as_str().unwrap().contains("--from-user"), "{refusal}");
}

#[tokio::test]
async fn an_import_logs_in_by_the_variables_of_a_job() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    Cli::of(&old).text(&["kv", "put", "a", "1"]).await;
    let admin = roles_on(&new, &[]).await;
    let home = tempfile::tempdir().unwrap();
    let from = old.endpoints().join(",");
    let mut job = Cli::of(&new).at_home(home.path()).command(&["import", "etcd", "--from", &from, "--switch"]);
    job.env("RINGFENCE_USER", "alice").env("RINGFENCE_PASSWORD_FILE", write_file(home.path(), "password", "secret"));
    let done = within("the import", job.output()).await.unwrap();
    assert!(done.status.success(), "{done:?}");
    assert_eq!(admin.text(&["kv", "get", "a", "--raw"]).await, "1");
}

#[tokio::test]
async fn an_import_reports_what_it_cannot_import() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (there, here) = (Cli::of(&old), Cli::of(&new));
    let (from, own) = (old.endpoints().join(","), new.endpoints().join(","));
    assert_eq!(here.fails(2, &["import", "etcd", "--from", &own]).await["error"], "USAGE");
    assert_eq!(here.fails(2, &["import", "etcd", "--from", "nowhere"]).await["error"], Value::from("USAGE"));
    let port = ringfence_cluster::ports::reserve_one().unwrap();
    let closed = format!("127.0.0.1:{}", port.number());
    let missing = here.fails(69, &["import", "etcd", "--from", &closed]).await;
    assert!(missing["message"].as_str().is_some_and(|reported| reported.contains(&closed)), "{missing}");

    let place = tempfile::tempdir().unwrap();
    let (right, wrong) = (write_file(place.path(), "right", "secret"), write_file(place.path(), "wrong", "other"));
    let admin = there.at_home(place.path());
    admin.text(&["access", "on", "--admin", "root", "--password-file", &right]).await;
    admin.text(&["kv", "put", "a", "1"]).await;
    let import = |rest: &[&str]| [&["import", "etcd", "--from", &from, "--switch"], rest].concat().join("\n");
    for (rest, reason) in
        [(vec![], "UNIDENTIFIED"), (vec!["--from-user", "root", "--from-password-file", &wrong], "PASSWORD_WRONG")]
    {
        let line = import(&rest);
        assert_eq!(here.fails(1, &line.split('\n').collect::<Vec<_>>()).await["error"], reason);
    }
    let line = import(&["--from-user", "root", "--from-password-file", &right]);
    let events = here.objects(&line.split('\n').collect::<Vec<_>>()).await;
    assert!(events.iter().any(|event| event["event"] == "left_out"), "users and roles: {events:?}");
    assert_eq!(here.text(&["kv", "get", "a", "--raw"]).await, "1");
}

#[tokio::test]
async fn users_and_roles_move_in_if_asked_without_passwords() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (there, here) = (Cli::of(&old), Cli::of(&new));
    there.text(&["role", "put", "app", "--read", "app/*"]).await;
    there.text(&["user", "add", "web", "--role", "app", "--no-password"]).await;
    let from = old.endpoints().join(",");
    let import = ["import", "etcd", "--from", &from, "--switch"];
    let reported = here.objects(&import).await;
    assert!(reported.iter().any(|event| event["event"] == "left_out"), "{reported:?}");
    assert_eq!(here.objects(&["user", "list"]).await, Vec::<Value>::new());
    // In the second round the users already exist.
    for _ in 0..2 {
        let reported = here.objects(&[&import[..], &["--users"]].concat()).await;
        assert!(reported.iter().any(|event| event["event"] == "users" && event["users"][0] == "web"), "{reported:?}");
    }
    for list in [["user", "list"], ["role", "list"]] {
        assert_eq!(here.objects(&list).await, there.objects(&list).await);
    }
}

#[tokio::test]
async fn watches_from_before_an_import_are_cancelled_as_compacted() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (there, here) = (Cli::of(&old), Cli::of(&new));
    let (etcd, from) = (Etcd::new(&old.endpoints()), old.endpoints().join(","));
    let lease = Lease::grant(&etcd).await.unwrap();
    let held = etcd.acquire(Way::Transactions, "/locks/a", &lease).await.unwrap();
    let mut seen = 0;
    for number in 0..50 {
        seen = etcd.put("a", &number.to_string()).await.unwrap();
    }
    here.objects(&["import", "etcd", "--from", &from, "--switch", "--allow-held"]).await;
    let moved = Etcd::new(&new.endpoints());
    for revision in [1, seen, seen + 1] {
        let mut answers = moved.watch(revision).await.unwrap();
        let answer = within("the watch to be canceled", async {
            loop {
                let answer = answers.message().await.unwrap().unwrap();
                if answer.canceled {
                    return answer;
                }
                assert!(answer.events.is_empty(), "changes since {revision} are delivered as if they were complete");
            }
        });
        assert!(answer.await.compact_revision > i64::try_from(seen).unwrap());
    }
    let token = here.object(&["lock", "show", "/locks/a"]).await["owners"][0]["token"].as_u64().unwrap();
    assert!(token > held.token.max(seen), "a resource that has seen the old token takes the new one");
    // A second import finds the revision already high enough, and doesn't raise it again.
    let before = moved.put("b", "").await.unwrap();
    here.objects(&["import", "etcd", "--from", &from, "--switch", "--replace", "--allow-held"]).await;
    assert!(moved.put("b", "").await.unwrap() < before + 1000);
    drop((lease, there));
}

/// Adds an admin to an etcd and enables authentication.
async fn enforce(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    let name = "root".to_owned();
    let user = AuthUserAddRequest { name: name.clone(), password: "secret".to_owned(), ..Default::default() };
    auth.user_add(user).await.unwrap();
    auth.user_grant_role(AuthUserGrantRoleRequest { user: name.clone(), role: name }).await.unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}

/// Returns a new token for the admin that `enforce` added.
async fn log_in(channel: &Channel) -> String {
    let login = AuthenticateRequest { name: "root".to_owned(), password: "secret".to_owned() };
    AuthClient::new(channel.clone()).authenticate(login).await.unwrap().into_inner().token
}

#[tokio::test]
async fn an_import_outlives_the_tokens_of_etcd_and_counts_what_is_here() {
    let Some(etcd) = Programs::find() else { return };
    let place = tempfile::tempdir().unwrap();
    let file = |name: &str| place.path().join(name).display().to_string();
    std::fs::write(file("password"), "secret").unwrap();
    std::fs::write(file("key"), "what signs the tokens").unwrap();
    // etcd rounds a token's expiry time down to a whole second, so a TTL of 1 s may leave no time
    // at all.
    let tokens = format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl=4s", file("key"));
    let etcd = etcd.start(&place.path().join("data"), &[&tokens]).await;
    let channel = etcd.connect().await;
    let kv = || KvClient::new(channel.clone());
    for key in ["a".to_owned(), "b".to_owned(), "long".repeat(2000)] {
        kv().put(PutRequest { key: key.into(), ..Default::default() }).await.unwrap();
    }
    enforce(&channel).await;
    let new = TestCluster::start(1).await;
    let here = Cli::of(&new);
    let login = ["--from-user", "root", "--from-password-file", &file("password")];
    let import = [&["import", "etcd", "--from", &etcd.endpoint][..], &login].concat();
    let switch = [&import[..], &["--switch"]].concat();
    let (mut import, mut lines) = here.start(&import);
    let mut reported = Vec::new();
    while reported.last().is_none_or(|line: &Value| line["event"] != "copied") {
        reported.push(next(&mut lines).await);
    }
    let copied = &reported[reported.len() - 1];
    assert_eq!((&copied["keys"], &copied["written"], &copied["refused"]), (&2.into(), &2.into(), &1.into()));
    // The import began with an older token. So once this token has expired, the import's token has
    // too.
    let token = log_in(&channel).await;
    let read = || RangeRequest { key: "a".into(), ..Default::default() };
    until("the token to end", async || kv().range(with_header("token", &token, read())).await.map_or(Ok(()), Err))
        .await;
    let token = log_in(&channel).await;
    kv().put(with_header("token", &token, PutRequest { key: "after".into(), ..Default::default() })).await.unwrap();
    let followed = next(&mut lines).await;
    assert!(followed["event"] == "followed", "it doesn't begin again: {followed}");
    poll("the key to follow", async || keys(&here).await, |keys| keys.contains_key("after")).await;
    import.kill().await.unwrap();
    // The switch must finish even though the source is idle. That is hard, because etcd sends
    // nothing to a watch that starts after etcd's newest revision.
    assert_eq!(here.fails(1, &switch).await["error"], "INCOMPLETE", "the long key is missing");
    let ended = here.objects(&[&switch[..], &["--allow-incomplete"]].concat()).await;
    assert_eq!(ended.last().unwrap()["event"], "switched");
}
