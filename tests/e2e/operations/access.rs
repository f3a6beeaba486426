//! Access control with the real programs: it is turned on, enforced, and turned off again.

use std::{path::Path, time::Duration};

use ringfence_client::{Client, Credentials, Error, Keys, Rights, Role, Rule, WatchOptions};
use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{self, kv_client};
use ringfence_harness::{
    TestCluster,
    cli::{Cli, next},
    http,
    wait::{poll, until, within},
};
use ringfence_proto::v1;

use crate::{
    common::{files, with_header, write_file},
    http::api::send,
};

/// Returns a CLI with its own home directory, where the CLI keeps its tokens.
fn person(cluster: &TestCluster, home: &Path, name: &str) -> Cli {
    let home = home.join(name);
    std::fs::create_dir_all(&home).unwrap();
    Cli::of(cluster).at_home(&home)
}

#[tokio::test]
async fn roles_are_switched_on_enforced_and_switched_off_with_the_machine_token() {
    let cluster = TestCluster::start(3).await;
    let place = tempfile::tempdir().unwrap();
    let password = |name: &str, text: &str| write_file(place.path(), name, &format!("{text}\n"));
    let (of_alice, of_bob) = (password("alice.txt", "wonderland"), password("bob.txt", "builder"));
    let [alice, bob, nobody] = ["alice", "bob", "nobody"].map(|name| person(&cluster, place.path(), name));

    nobody.text(&["kv", "put", "other", "1"]).await;
    nobody.text(&["role", "put", "app", "--read", "app/*", "--write", "app/*", "--lock", "app/*"]).await;
    nobody.text(&["user", "add", "bob", "--role", "app", "--password-file", &of_bob]).await;
    assert_eq!(nobody.fails(3, &["can", "bob", "write", "other"]).await, serde_json::Value::Null);
    nobody.text(&["can", "bob", "write", "app/*"]).await;
    nobody.fails(2, &["access", "on"]).await;
    alice.text(&["access", "on", "--admin", "alice", "--password-file", &of_alice]).await;
    let me = alice.object(&["whoami"]).await;
    assert_eq!((&me["principal"], &me["admin"], &me["enforced"]), (&"alice".into(), &true.into(), &true.into()));

    // Every member enforces the rules at once, over gRPC and over links.
    assert_eq!(nobody.fails(1, &["kv", "put", "app/a", "1"]).await["error"], "FORBIDDEN");
    for endpoint in cluster.endpoints() {
        let refused = Client::connect([endpoint]).await.unwrap().kv().put("app/a", "1").await;
        assert!(matches!(&refused, Err(Error::Refused { reason, .. }) if reason == "FORBIDDEN"), "{refused:?}");
    }
    let refused = http::ask(cluster.node(1).client_address(), "GET", "/v1/kv/app/a").await.unwrap();
    assert!(refused.code == 403 && refused.body.contains("nobody is logged in"), "{refused:?}");
    assert_eq!(bob.fails(1, &["login", "bob", "--password-file", &of_alice]).await["error"], "UNIDENTIFIED");
    bob.text(&["login", "bob", "--password-file", &of_bob]).await;
    bob.text(&["kv", "put", "app/a", "1"]).await;
    assert_eq!(bob.text(&["lock", "run", "app/l", "--", "echo", "held"]).await, "held\n");
    for refused in [
        &["kv", "put", "other", "2"][..],
        &["kv", "list"],
        &["kv", "txn", "--if", "exists(other)", "--then", "put app/a 2"],
        &["lock", "run", "l", "--", "true"],
        &["session", "list"],
        &["user", "list"],
        &["access", "off"],
        &["cluster", "transfer-leader"],
        &["backup", &place.path().join("stolen").display().to_string()],
    ] {
        assert_eq!(bob.fails(1, refused).await["error"], "FORBIDDEN", "{refused:?}");
    }
    assert_eq!(alice.fails(1, &["user", "revoke", "alice", "admin"]).await["error"], "LOCKS_OUT");

    // Knowing a session's id gives no right to use the session.
    let (mut holder, mut lines) = alice.start(&["lock", "acquire", "app/held"]);
    let held = next(&mut lines).await;
    let session = held["session"].as_str().unwrap();
    assert_eq!(bob.fails(1, &["session", "close", session]).await["error"], "SESSION_FOREIGN");
    assert_eq!(bob.fails(1, &["kv", "put", "app/b", "1", "--session", session]).await["error"], "SESSION_FOREIGN");
    holder.kill().await.unwrap();

    // No secret appears in the replicated log (the source of backups), or in the servers' output.
    let token = bob.text(&["login", "bob", "--password-file", &of_bob, "--out", "-"]).await;
    let mut written = Vec::new();
    for node in cluster.nodes() {
        written.extend(node.log_tail(10_000).into_bytes());
        // A file may have been deleted since the listing.
        written.extend(files(node.data()).iter().flat_map(|file| std::fs::read(file).unwrap_or_default()));
    }
    let is_written = |text: &str| written.windows(text.len()).any(|part| part == text.as_bytes());
    assert!(is_written("argon2id"), "the log is read");
    for secret in ["wonderland", "builder", token.trim()] {
        assert!(!is_written(secret), "{secret}");
    }

    // Revoking a right ends the watches that need it, and changing a password invalidates that
    // user's tokens.
    let own = Client::builder(cluster.endpoints()).credentials(Credentials::token(&token)).build().unwrap();
    let mut watcher = own.watch(WatchOptions::prefix("app/")).await.unwrap();
    alice.text(&["user", "revoke", "bob", "app"]).await;
    let ended = async {
        loop {
            match watcher.next().await {
                Some(Ok(_)) => {}
                ended => break ended.map(|item| item.map(drop)),
            }
        }
    };
    let ended = within("the end of the watch", ended).await;
    assert!(matches!(&ended, Some(Err(Error::Refused { .. }))), "{ended:?}");
    alice.text(&["user", "grant", "bob", "app"]).await;
    own.kv().put("app/a", "2").await.unwrap();
    alice.text(&["user", "password", "bob", "--password-file", &of_alice]).await;
    until("the end of the token", async || {
        let refused = own.kv().put("app/a", "3").await;
        matches!(&refused, Err(Error::Refused { reason, .. }) if reason == "UNIDENTIFIED").then_some(()).ok_or(refused)
    })
    .await;

    // The machine token grants full access without a login, so an operator can't be locked out.
    let machine = cluster.node(1).data().join(".machine-token").display().to_string();
    let there = Cli::plain(cluster.node(1).client_address()).at_home(place.path());
    assert_eq!(there.object(&["whoami", "--credentials", &machine]).await["machine"], true);
    there.text(&["access", "off", "--credentials", &machine]).await;
    nobody.text(&["kv", "put", "other", "3"]).await;
}

#[tokio::test]
async fn a_user_over_its_quota_is_refused_and_reported() {
    let builder = Cluster::builder().nodes(1);
    let cluster = TestCluster::of(builder.setting("requests_per_second_each", 2).setting("watches_each", 1)).await;
    let address = cluster.node(1).client_address();
    let refused = poll("a refusal", async || http::ask(address, "GET", "/v1/kv/a").await.unwrap(), |it| it.code == 429);
    assert!(refused.await.body.contains("the anonymous user may have 2 requests a second"));
    let status = Cli::of(&cluster).object(&["cluster", "status"]).await;
    assert_eq!(status["members"][0]["bounded"][0], "(no name): 2 requests a second");

    // Clients check a member with this call, so it must neither fail nor use up the rate.
    let mut members = v1::cluster_client::ClusterClient::connect(format!("http://{address}")).await.unwrap();
    for _ in 0..50 {
        let consistency = v1::Consistency::Linearizable.into();
        members.members(v1::ClusterMembersRequest { consistency }).await.unwrap();
    }
}

#[tokio::test]
async fn at_the_key_limit_each_api_refuses_new_keys_and_accepts_other_writes() {
    let cluster = TestCluster::of(Cluster::builder().nodes(3).setting("keys_each", 2)).await;
    let (home, client) = (tempfile::tempdir().unwrap(), cluster.client().await);
    let rule = |prefix: &'static str, rights| Rule { keys: Keys::Prefix(prefix.into()), rights };
    let write = Rights { write: true, ..Rights::default() };
    for (role, user, rule) in [("all", "alice", rule("", Rights::ALL)), ("app", "bob", rule("app/", write))] {
        client.access().put_role(Role { name: role.to_owned(), rules: vec![rule] }).await.unwrap();
        client.access().add_user(user, Some("secret"), &[role.to_owned()]).await.unwrap();
    }
    let token = async |user| client.access().login(user, "secret", Duration::ZERO).await.unwrap();
    let (of_alice, of_bob) = (token("alice").await, token("bob").await);
    let by = |token: &str| Client::builder(cluster.endpoints()).credentials(Credentials::token(token)).build().unwrap();
    let (alice, bob) = (by(&of_alice), by(&of_bob));
    alice.access().enforce(true).await.unwrap();
    for key in ["app/1", "app/2", "other/1", "other/2", "other/3"] {
        alice.kv().put(key, "v").await.unwrap();
    }

    // Each member counts the keys on its own, and starts counting shortly after access control is
    // turned on.
    for id in cluster.ids() {
        let address = cluster.node(id).client_address();
        let request = format!("PUT /v1/kv/app/3\nContent-Length: 0\nAuthorization: Bearer {of_bob}");
        until("a refusal", async || {
            let answer = send(address, &request, "").await;
            if answer.code != 507 {
                alice.kv().delete("app/3").await.unwrap();
                return Err(answer);
            }
            assert!(
                answer.body.contains("bob may have 2 keys") && answer.body.contains("raise keys_each"),
                "{answer:?}"
            );
            Ok(())
        })
        .await;
        let put = with_header("token", &of_bob, etcdserverpb::PutRequest { key: "app/3".into(), ..Default::default() });
        let refused = kv_client::KvClient::new(cluster.raw(id).channel).put(put).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        assert!(refused.message().starts_with("etcdserver: mvcc: database space exceeded: bob may"), "{refused:?}");
    }
    let refused = bob.kv().put("app/3", "v").await;
    assert!(matches!(&refused, Err(Error::Refused { reason, .. }) if reason == "STATE_FULL"), "{refused:?}");
    let status = Cli::of(&cluster).at_home(home.path()).object(&["cluster", "status"]).await;
    assert_eq!(status["members"][0]["bounded"][0], "bob: 2 keys");

    bob.kv().put("app/1", "a longer value").await.unwrap();
    bob.kv().delete("app/1").await.unwrap();
    bob.kv().put("app/3", "v").await.unwrap();
    alice.kv().put("app/4", "v").await.unwrap();
}

#[tokio::test]
async fn a_token_of_a_former_cluster_locks_nobody_out_of_a_new_one() {
    let (former, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let place = tempfile::tempdir().unwrap();
    let password = write_file(place.path(), "password", "wonderland");
    let switch_on = ["access", "on", "--admin", "alice", "--password-file", &password];
    person(&former, place.path(), "alice").text(&switch_on).await;
    // Move the saved token to the file for the new cluster's address, as if the new cluster had
    // taken over the old cluster's address.
    let kept = |cluster: &TestCluster| {
        place.path().join("alice/.config/ringfence/tokens").join(cluster.node(1).client_address())
    };
    std::fs::rename(kept(&former), kept(&new)).unwrap();

    let alice = person(&new, place.path(), "alice");
    assert_eq!(alice.fails(1, &["whoami"]).await["error"], "UNIDENTIFIED");
    alice.text(&switch_on).await;
    let me = alice.object(&["whoami"]).await;
    assert_eq!((&me["principal"], &me["admin"], &me["enforced"]), (&"alice".into(), &true.into(), &true.into()));
    alice.text(&["login", "alice", "--password-file", &password]).await;
}

#[tokio::test]
async fn users_change_their_own_passwords_by_giving_the_current_one() {
    let cluster = TestCluster::start(1).await;
    let place = tempfile::tempdir().unwrap();
    let [of_alice, of_bob, new] = ["wonderland", "builder", "cement"].map(|name| write_file(place.path(), name, name));
    let [alice, bob] = ["alice", "bob"].map(|name| person(&cluster, place.path(), name));
    alice.text(&["role", "put", "app", "--write", "app/*"]).await;
    alice.text(&["user", "add", "bob", "--role", "app", "--password-file", &of_bob]).await;
    alice.text(&["access", "on", "--admin", "alice", "--password-file", &of_alice]).await;
    bob.text(&["login", "bob", "--password-file", &of_bob]).await;

    let change = ["user", "password", "bob", "--password-file", &new];
    bob.fails(2, &change).await;
    let by = |present| [&change[..], &["--present-password-file", present]].concat();
    assert_eq!(bob.fails(1, &by(&of_alice)).await["error"], "UNIDENTIFIED");
    bob.text(&by(&of_bob)).await;
    // The token that bob got with his old password is now invalid, and he has a new token.
    bob.text(&["kv", "put", "app/a", "1"]).await;
    assert_eq!(bob.fails(1, &["login", "bob", "--password-file", &of_bob]).await["error"], "UNIDENTIFIED");
    alice.text(&["user", "password", "bob", "--password-file", &of_bob]).await;
    bob.text(&["login", "bob", "--password-file", &of_bob]).await;
}

#[tokio::test]
async fn a_certificate_identifies_its_client_on_links_too() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).tls()).await;
    let home = tempfile::tempdir().unwrap();
    let cli = Cli::of(&cluster).at_home(home.path());
    let name = cli.object(&["whoami"]).await["principal"].as_str().unwrap().to_owned();
    assert_eq!(name, "Ringfence client");
    cli.text(&["access", "on"]).await;
    let client = cluster.client().await;
    client.kv().put("a", "1").await.unwrap();
    client.lock("l").acquire().await.unwrap().release().await.unwrap();
    cli.text(&["role", "put", "some", "--read", "a"]).await;
    assert_eq!(cli.fails(1, &["user", "delete", &name]).await["error"], "LOCKS_OUT");
}
