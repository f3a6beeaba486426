//! Runs the real programs on input in the forms in which people really save and type it. Also sends
//! their output to files, pipes and devices.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::Stdio,
};

use ringfence_client::{Op, Txn};
use ringfence_harness::{
    TestCluster, binaries,
    cli::{Cli, next_line, printed},
    raw::text,
    wait::{PATIENCE, within},
};
use serde_json::Value;
use tokio::{io::AsyncWriteExt, process::Command};

use crate::common::{path, utf16};

/// Runs a shell command in which `ringfence` calls the CLI under test. Returns the exit code,
/// standard output and standard error.
async fn shell(cli: &Cli, directory: &Path, line: &str) -> (Option<i32>, String, String) {
    let line = format!("ringfence() {{ {:?} \"$@\"; }}; {line}", binaries::cli());
    let mut command = cli.program("bash", &["-o", "pipefail", "-c", &line]);
    let output = within("the shell to end", command.current_dir(directory).output()).await.unwrap();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[tokio::test]
async fn the_server_reports_its_data_directory_at_startup() {
    let directory = tempfile::tempdir().unwrap();
    let ports = ringfence_cluster::ports::reserve(1).unwrap();
    let start = |data: Option<&str>| {
        let mut command = Command::new(binaries::server());
        command.args(["--dev", "--client-listen", &format!("127.0.0.1:{}", ports[0].number())]);
        command.current_dir(directory.path()).env_remove("RINGFENCE_DATA_DIR").kill_on_drop(true);
        if let Some(data) = data {
            command.env("RINGFENCE_DATA_DIR", data);
        }
        command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
    };
    let reported = async |data: Option<&str>| {
        let mut server = start(data);
        let mut lines = printed(&mut server);
        assert!(next_line(&mut lines).await.starts_with("ringfenced is ready on "));
        let line = next_line(&mut lines).await;
        server.kill().await.unwrap();
        line
    };
    // Quote the path, as a Docker env file would pass it.
    let data = directory.path().join("data");
    let quoted = format!("\"{}\"", data.display());
    assert_eq!(reported(Some(&quoted)).await, format!("its data are in {}", data.display()));
    assert!(data.join("log").is_dir());
    assert_eq!(reported(Some("here")).await, format!("its data are in {}", directory.path().join("here").display()));
    let temporary = reported(None).await;
    assert!(temporary.starts_with("its data are in /") && temporary.ends_with(", until it stops"), "{temporary}");
    // Imitate an earlier version, which put its data into a directory with quotes in its name.
    fs::rename(&data, directory.path().join("'odd'")).unwrap();
    let odd = reported(Some("'odd'")).await;
    assert_eq!(odd, format!("its data are in {}/'odd'", directory.path().display()));
    assert!(!directory.path().join("odd").exists());
}

#[tokio::test]
async fn transactions_and_values_from_files_and_pipes() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("txn.json");
    let txn = "{\"then\": [{\"put\": {\"key\": \"größe\", \"value\": \"1\"}}]}\r\n";
    for bytes in [txn.as_bytes().to_vec(), format!("\u{feff}{txn}").into_bytes(), utf16(txn)] {
        fs::write(&file, &bytes).unwrap();
        cli.text(&["kv", "txn", "--file", path(&file)]).await;
        assert_eq!(cli.text(&["kv", "get", "größe", "--raw"]).await, "1");
        cli.text(&["kv", "delete", "größe"]).await;
    }
    let message = async |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        cli.fails(2, &["kv", "txn", "--file", path(&file)]).await["message"].as_str().unwrap().to_owned()
    };
    assert!(message(b"").await.contains("the transaction is empty"));
    assert!(message(b"{\"then\": [{\"get\": {\"key\": \"gr\xf6\xdfe\"}}]}").await.contains("is not UTF-8: line 1"));

    // A value is stored byte for byte, even if it looks like UTF-16 text.
    let bytes = utf16("a\r\n");
    fs::write(&file, &bytes).unwrap();
    for line in [
        "ringfence kv put k --file txn.json",
        "ringfence kv put k <txn.json",
        "cat txn.json | ringfence kv put k --file -",
        "ringfence kv put k --file <(cat txn.json)",
        "HOME=$PWD; export HOME; ringfence kv put k --file='~/txn.json'",
    ] {
        cli.text(&["kv", "put", "k", "before"]).await;
        let (code, _, said) = shell(&cli, directory.path(), line).await;
        assert_eq!(code, Some(0), "{line}: {said}");
        assert_eq!(cli.run(&["kv", "get", "k", "--raw"]).await.stdout, bytes, "{line}");
    }
    let (code, _, said) = shell(&cli, directory.path(), "ringfence kv put k --file /dev/zero").await;
    assert!(code == Some(71) && said.contains("more than"), "{code:?}: {said}");
}

#[tokio::test]
async fn a_backup_can_be_written_to_files_pipes_and_devices() {
    let cluster = TestCluster::start(1).await;
    cluster.raw(1).put("k", "v").await.unwrap();
    let cli = Cli::of(&cluster);
    let directory = tempfile::tempdir().unwrap();
    let whole = async |file: &str| cli.object(&["backup", "inspect", path(&directory.path().join(file))]).await;
    for (line, file) in [
        ("ringfence backup - >one", "one"),
        ("ringfence backup /dev/stdout >two", "two"),
        ("ringfence backup /dev/stdout | cat >three", "three"),
        (
            "ringfence backup --force >(cat >four.new; mv four.new four); until [[ -e four ]]; do sleep 0.01; done",
            "four",
        ),
        ("mkfifo pipe; cat pipe >five & ringfence backup pipe --force && wait && test -p pipe", "five"),
        ("ln -s real link; ringfence backup link && ringfence backup link --force && test -L link", "real"),
        ("ringfence backup - | tee six | ringfence backup inspect - && ringfence backup inspect <(cat six)", "six"),
        ("ringfence backup /dev/null && test -c /dev/null && touch seven && ringfence backup seven --force", "seven"),
    ] {
        let (code, _, said) = shell(&cli, directory.path(), line).await;
        assert_eq!(code, Some(0), "{line}: {said}");
        assert_eq!(whole(file).await["keys"], 1, "{line}");
    }
    // The JSON report goes to standard error, since the backup itself goes to standard output.
    let (_, _, said) = shell(&cli, directory.path(), "ringfence --json backup - >eight").await;
    assert_eq!(serde_json::from_str::<Value>(&said).unwrap()["checksum"], whole("eight").await["checksum"]);

    for (line, code, words) in [
        ("ringfence backup link", 2, "already exists"),
        ("ringfence backup .", 2, "is a directory"),
        // The pipe's only reader is closed before the program starts.
        ("mkfifo unread; exec 3<>unread 4>unread 3<&-; rm unread; ringfence backup - >&4", 71, "Broken pipe"),
        ("ringfence backup /dev/full", 71, "No space left"),
    ] {
        if line.contains("/dev/full") && ringfence_harness::lacks_linux("/dev/full") {
            continue;
        }
        let (ended, _, said) = shell(&cli, directory.path(), line).await;
        assert!(ended == Some(code) && said.contains(words), "{line}: {ended:?}, {said}");
    }
    // The new file keeps the old one's permissions.
    let private = directory.path().join("seven");
    fs::set_permissions(&private, fs::Permissions::from_mode(0o600)).unwrap();
    symlink("seven", directory.path().join("to-seven")).unwrap();
    cli.text(&["backup", path(&directory.path().join("to-seven")), "--force"]).await;
    assert_eq!(fs::metadata(&private).unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn deleting_a_prefix_leaves_the_locks_under_it() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    for key in ["app/a", "app/z", "apple", "app/0/deep"] {
        cli.text(&["kv", "put", key, "v"]).await;
    }
    let held = cli.object(&["lock", "try", "app", "--detach", "--ttl", "1h"]).await;
    let token = held["token"].to_string();
    let listed = cli.text(&["kv", "list", "app/"]).await;
    assert_eq!(listed.lines().filter(|line| line.ends_with("(claim of a lock or an election)")).count(), 1, "{listed}");

    let deleted = cli.object(&["kv", "delete", "app/", "--prefix", "--prev"]).await;
    assert_eq!((&deleted["deleted"], &deleted["claims_left"]), (&3.into(), &1.into()), "{deleted}");
    assert_eq!(deleted["prev"].as_array().unwrap().len(), 3);
    for gone in ["app/a", "app/z", "app/0/deep"] {
        assert_eq!(cli.run(&["kv", "get", gone]).await.status.code(), Some(3));
    }
    assert_eq!(cli.text(&["kv", "get", "apple"]).await.trim(), "v");
    assert_eq!(cli.object(&["lock", "validate", "app", &token]).await["owner"], true);
    // The server still refuses to delete a claim by its exact key. It also refuses a transaction
    // that would delete a claim, since a transaction is applied as written or not at all.
    let key = held["key"].as_str().unwrap();
    assert_eq!(cli.fails(1, &["kv", "delete", key]).await["error"], "KEY_IS_CLAIM");
    assert_eq!(cli.fails(1, &["kv", "txn", "--then", "delete app/ prefix"]).await["error"], "KEY_IS_CLAIM");
    // With `--holds`, the deletion needs the right token.
    cli.text(&["kv", "put", "app/a", "v"]).await;
    let (right, wrong) = (format!("app={token}"), "app=1".to_owned());
    assert_eq!(cli.fails(3, &["kv", "delete", "app/", "--prefix", "--holds", &wrong]).await["error"], "NOT_HELD");
    assert_eq!(cli.object(&["kv", "delete", "app/", "--to", "app0", "--holds", &right]).await["deleted"], 1);
}

#[tokio::test]
async fn a_deletion_that_is_too_large_names_the_option_that_splits_it() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let client = cluster.client().await.with_deadline(PATIENCE);
    for batch in 0..101 {
        // With these values, even a part of the keys exceeds the limit for `--prev`.
        let puts = (0..100).map(|number| Op::put(format!("jobs/{batch}/{number}"), vec![b'v'; 700]));
        client.kv().txn(puts.fold(Txn::new(), Txn::then)).await.unwrap();
    }
    cli.text(&["kv", "put", "jobs0", "v"]).await;
    let delete = ["--timeout", "60s", "kv", "delete", "jobs/", "--prefix"];
    let refusal = cli.fails(1, &delete).await;
    assert!(refusal["next"].as_str().unwrap().contains("--in-parts"), "{refusal}");
    let deleted = cli.object(&[&delete[..], &["--in-parts", "--prev"]].concat()).await;
    assert_eq!((deleted["deleted"].as_u64(), deleted["prev"].as_array().unwrap().len()), (Some(10_100), 10_100));
    assert_eq!(cli.object(&["kv", "list", "jobs", "--count"]).await["count"], 1);
}

#[tokio::test]
async fn endpoints_and_certificates_are_accepted_as_env_files_write_them() {
    let cluster = TestCluster::of(ringfence_cluster::Cluster::builder().nodes(1).tls()).await;
    let own = ringfence_cluster::certs::of_name(&cluster.certs(), "client");
    let ca = cluster.certs().join("ca.pem");
    let run = async |endpoints: String, ca: String, rest: &[&str]| {
        let mut command = Cli::plain(&endpoints).command(rest);
        command.env("RINGFENCE_CACERT", ca);
        command.env("RINGFENCE_CERT", format!("'{}'", own.cert.display())).env("RINGFENCE_CERT_KEY", &own.key);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let _ = child.stdin.take().unwrap().write_all(&fs::read(cluster.certs().join("ca.pem")).unwrap()).await;
        within("the command to end", child.wait_with_output()).await.unwrap()
    };
    let address = cluster.node(1).client_address();
    let good = format!("\"{}\"\r", ca.display());
    for (endpoints, ca) in [
        (format!("\"HTTPS://{address}/\"\r"), good.clone()),
        (format!(" {address} , "), good.clone()),
        (address.to_owned(), "/dev/stdin".to_owned()),
    ] {
        let output = run(endpoints.clone(), ca, &["kv", "list"]).await;
        assert!(output.status.success(), "{endpoints}: {output:?}");
    }
    let output = run(address.to_owned(), "\"/ca.pem".to_owned(), &["kv", "list"]).await;
    assert!(text(&output.stderr).contains("--cacert or RINGFENCE_CACERT has an unmatched quote"), "{output:?}");
}
