//! `ringfence login --renew` keeps a token's file working.

use std::process::Stdio;

use ringfence_harness::{
    TestCluster,
    cli::{Cli, next_line, printed},
    wait::within,
};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::common::{roles_on, write_file};

#[tokio::test]
async fn a_renewal_waits_for_the_cluster_and_follows_a_new_password() {
    let cluster = TestCluster::start(1).await;
    let admin = roles_on(&cluster, &[("app", &["--read", "*"])]).await;
    let password = write_file(cluster.directory(), "app.password", "secret");
    let token = write_file(cluster.directory(), "app.token", "");
    let cli = Cli::of(&cluster);
    let login = ["--timeout=2s", "login", "app", "--password-file", &password, "--out", &token, "--renew"];

    cluster.kill([1]).await;
    let mut renewer = cli.command(&login).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut warnings = BufReader::new(renewer.stderr.take().unwrap()).lines();
    let warning = within("a warning", warnings.next_line()).await.unwrap().unwrap();
    assert!(warning.contains("no token yet"), "{warning}");
    cluster.restart(1).await.unwrap();
    let mut logins = printed(&mut renewer);
    next_line(&mut logins).await;

    write_file(cluster.directory(), "app.password", "another secret");
    admin.text(&["user", "password", "app", "--password-file", &password]).await;
    next_line(&mut logins).await;
    cli.text(&["--credentials", &token, "kv", "list"]).await;
}
