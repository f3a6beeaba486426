//! Changes of users and passwords, and the callers that they must leave alone.

use std::time::Duration;

use ringfence_client::{Client, Credentials, Error, WatchItem, WatchOptions};
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::{until, within},
};

use crate::common::{roles_on, write_file};

const APP: &[&str] = &["--read", "app/*", "--write", "app/*", "--lock", "app/*"];

/// Runs a command as `app`, with only the libraries' variables. Returns whether it succeeded.
async fn cron_job(cluster: &TestCluster, password_file: &str) -> bool {
    let home = tempfile::tempdir().unwrap();
    let mut command = Cli::of(cluster).at_home(home.path()).command(&["lock", "run", "app/job", "--", "true"]);
    command.env("RINGFENCE_USER", "app").env("RINGFENCE_PASSWORD_FILE", password_file);
    within("the job", command.output()).await.unwrap().status.success()
}

async fn logged_in(cluster: &TestCluster, life: Duration) -> Client {
    let token = cluster.client().await.access().login("app", "secret", life).await.unwrap();
    Client::builder(cluster.endpoints()).credentials(Credentials::token(token)).build().unwrap()
}

fn is_unidentified(error: &Error) -> bool {
    matches!(error, Error::Refused { reason, .. } if reason == "UNIDENTIFIED")
}

#[tokio::test]
async fn both_passwords_count_until_the_old_one_is_retired() {
    let cluster = TestCluster::start(1).await;
    let admin = roles_on(&cluster, &[("app", APP)]).await;
    let [old, new, third] = ["secret", "newer", "third"].map(|text| write_file(cluster.directory(), text, text));
    let earlier = logged_in(&cluster, Duration::ZERO).await;
    assert!(!cron_job(&cluster, &new).await);

    // Neither step would change anything, and the operator would take the password for replaced.
    admin.fails(1, &["user", "password", "app", "--keep-old", "--password-file", &old]).await;
    admin.fails(1, &["user", "password", "app", "--retire-old"]).await;

    // A script may repeat the step.
    for _ in 0..2 {
        admin.text(&["user", "password", "app", "--keep-old", "--password-file", &new]).await;
    }
    admin.fails(1, &["user", "password", "app", "--keep-old", "--password-file", &third]).await;
    admin.text(&["user", "grant", "app", "app"]).await;
    assert!(cron_job(&cluster, &old).await && cron_job(&cluster, &new).await);
    earlier.kv().put("app/key", "value").await.unwrap();
    let users = admin.objects(&["user", "list"]).await;
    assert!(users.iter().all(|user| user["has_old_password"] == (user["user"] == "app")), "{users:?}");

    admin.text(&["user", "password", "app", "--retire-old"]).await;
    assert!(!cron_job(&cluster, &old).await && cron_job(&cluster, &new).await);
    assert!(is_unidentified(&earlier.kv().get("app/key").await.unwrap_err()));
}

#[tokio::test]
async fn a_watch_that_must_resume_names_its_expired_login() {
    let cluster = TestCluster::start(1).await;
    roles_on(&cluster, &[("app", APP)]).await;
    // On a busy machine, the login may expire before the watch has begun.
    let (client, mut watcher) = loop {
        let client = logged_in(&cluster, Duration::from_secs(3)).await;
        match client.watch(WatchOptions::prefix("app/")).await {
            Ok(watcher) => break (client, watcher),
            Err(error) => assert!(is_unidentified(&error), "{error}"),
        }
    };
    let has_ended = async || client.access().who_am_i().await.err().filter(is_unidentified).ok_or("it still counts");
    until("the login's end", has_ended).await;
    assert!(is_unidentified(&client.watch(WatchOptions::prefix("app/")).await.err().unwrap()));

    cluster.restart(1).await.unwrap();
    let error = loop {
        match within("the end of the watch", watcher.next()).await.unwrap() {
            Ok(item) => assert!(matches!(item, WatchItem::Progress(_)), "{item:?}"),
            Err(error) => break error,
        }
    };
    assert!(is_unidentified(&error) && error.to_string().contains("expired"), "{error}");
}

#[tokio::test]
async fn an_observer_outlives_its_login_and_another_users_change() {
    let cluster = TestCluster::start(1).await;
    let admin = roles_on(&cluster, &[("app", APP)]).await;
    let (client, mut observer) = loop {
        let client = logged_in(&cluster, Duration::from_secs(3)).await;
        let mut observer = client.election("app/chair").observe();
        match within("the first report", observer.next()).await.unwrap() {
            Ok(_) => break (client, observer),
            Err(error) => assert!(is_unidentified(&error), "{error}"),
        }
    };
    let has_ended = async || client.access().who_am_i().await.err().filter(is_unidentified).ok_or("it still counts");
    until("the login's end", has_ended).await;

    admin.text(&["user", "add", "other", "--no-password"]).await;
    let candidate = logged_in(&cluster, Duration::ZERO).await;
    let _latch = candidate.latch("app/chair").start();
    assert!(within("the leader", observer.next()).await.unwrap().unwrap().leader.is_some());
}

#[tokio::test]
async fn the_variables_serve_the_first_admin_and_its_nested_commands() {
    let cluster = TestCluster::start(1).await;
    let home = tempfile::tempdir().unwrap();
    write_file(home.path(), "password", "secret");
    let nested = format!("cd / && {} kv put key value", ringfence_harness::binaries::cli().display());
    for words in [
        &["access", "on", "--admin", "alice", "--password-file", "password"][..],
        &["lock", "run", "job", "--", "sh", "-c", &nested],
    ] {
        let mut command = Cli::of(&cluster).at_home(home.path()).command(words);
        command.current_dir(home.path()).env("RINGFENCE_USER", "alice").env("RINGFENCE_PASSWORD_FILE", "password");
        let done = within("the command", command.output()).await.unwrap();
        assert!(done.status.success(), "{done:?}");
    }
}
