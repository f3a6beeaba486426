//! A command that creates users and roles by itself gives nobody rights by a name that is taken.

use ringfence_harness::{TestCluster, cli::Cli};
use serde_json::Value;

use crate::common::{roles_on, words, write_file};

async fn rules(cli: &Cli) -> [Vec<Value>; 2] {
    [cli.objects(&["user", "list"]).await, cli.objects(&["role", "list"]).await]
}

/// Checks that the command fails, names these parts, and leaves all users and roles as they were.
async fn refuses(cli: &Cli, command: &[&str], parts: &[&str]) {
    let before = rules(cli).await;
    let refusal = cli.fails(1, command).await;
    let message = refusal["message"].as_str().unwrap();
    assert!(refusal["error"] == "NAME_TAKEN" && parts.iter().all(|part| message.contains(part)), "{refusal}");
    assert_eq!(rules(cli).await, before);
}

#[tokio::test]
async fn access_on_widens_no_role_and_no_stranger_of_the_admins_name() {
    let cluster = TestCluster::start(1).await;
    let cli = Cli::of(&cluster).at_home(cluster.directory());
    let password = write_file(cluster.directory(), "password", "secret");
    let switch_on = |admin| ["access", "on", "--admin", admin, "--password-file", &password];
    cli.text(&words("role put admin --read shop/*")).await;
    cli.text(&words("user add clerk --role admin --no-password")).await;
    refuses(&cli, &switch_on("alice"), &["role \"admin\"", "read shop/*", "\"clerk\""]).await;

    // The refusal's advice works, and leaves the narrow role alone.
    cli.text(&words("role put operator --read * --write * --lock * --admin")).await;
    cli.text(&["user", "add", "alice", "--role", "operator", "--password-file", &password]).await;
    cli.text(&switch_on("alice")).await;
    assert_eq!(cli.run(&words("can clerk read payroll")).await.status.code(), Some(3));

    // The same rights in other words are no other role.
    cli.text(&words("user delete clerk")).await;
    cli.text(&words("role put admin --read * --read shop/* --write * --lock * --admin")).await;
    cli.text(&words("role put shop --read shop/*")).await;
    cli.text(&words("user add web --role shop --no-password")).await;
    refuses(&cli, &switch_on("web"), &["user \"web\"", "\"shop\""]).await;
    let machine = cluster.node(1).data().join(".machine-token");
    for _ in 0..2 {
        cli.text(&[&["--credentials", machine.to_str().unwrap()], &switch_on("bob")[..]].concat()).await;
    }
    assert_eq!(cli.object(&["whoami"]).await["principal"], "bob");
}

#[tokio::test]
async fn an_unset_variable_makes_no_admin_of_every_stranger() {
    let cluster = TestCluster::start(1).await;
    let cli = Cli::of(&cluster).at_home(cluster.directory());
    let password = write_file(cluster.directory(), "password", "secret");
    cli.text(&words("role put admin --read * --write * --lock * --admin")).await;
    cli.fails(2, &["access", "on", "--admin", "", "--password-file", &password]).await;
    let added = cli.run(&["user", "add", "(anonymous)", "--role", "admin", "--password-file", &password]).await;
    assert!(String::from_utf8_lossy(&added.stderr).contains("anonymous user"), "{added:?}");
    cli.fails(2, &["user", "add", "", "--role", "admin", "--no-password"]).await;
    assert_eq!(cli.objects(&["user", "list"]).await, Vec::<Value>::new());

    cli.text(&words("user add (anonymous) --no-password")).await;
    cli.fails(2, &["user", "grant", "", "admin"]).await;
    let anonymous = cli.object(&["user", "list"]).await;
    assert_eq!((&anonymous["user"], &anonymous["roles"]), (&Value::from(""), &Value::Array(Vec::new())));
}

#[tokio::test]
async fn an_import_merges_no_role_and_no_user() {
    let (old, new) = (TestCluster::start(1).await, TestCluster::start(1).await);
    let (there, here) = (Cli::of(&old), roles_on(&new, &[("web", &["--read", "web/*"])]).await);
    there.text(&words("role put admin --read shop/*")).await;
    there.text(&words("user add clerk --role admin --no-password")).await;
    there.text(&words("user add web --role admin --no-password")).await;
    let from = old.endpoints().join(",");
    let import = ["import", "etcd", "--from", &from, "--users", "--switch"];
    refuses(&here, &import, &["role \"admin\"", "read shop/*", "user \"web\""]).await;
    assert_eq!(here.objects(&["kv", "list"]).await, Vec::<Value>::new(), "the import has left no mark");

    there.text(&words("role delete admin")).await;
    there.text(&words("user delete web")).await;
    there.text(&words("role put shop --read shop/* --write shop/cart")).await;
    there.text(&words("user grant clerk shop")).await;
    for _ in 0..2 {
        here.objects(&import).await;
    }
    here.text(&words("can clerk lock shop/cart")).await;
    assert_eq!(here.run(&words("can clerk write shop/price")).await.status.code(), Some(3));
}
