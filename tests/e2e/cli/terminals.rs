//! Other users' texts never reach a terminal as commands.

use std::{fs::File, io::Read as _};

use ringfence_harness::{cli::Cli, wait::within};

const FORGERY: &str = "web-1\x1b[2K\r\u{9b}1A\u{202e}\nforged";

/// Runs a command whose output and errors go to a terminal, and returns what arrives there.
async fn shown(cli: &Cli, arguments: &[&str]) -> String {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut command = cli.command(arguments);
    command.stdout(terminal.slave.try_clone().unwrap()).stderr(terminal.slave.try_clone().unwrap());
    within("the command", command.spawn().unwrap().wait()).await.unwrap();
    // Other tests' children may inherit the terminal, so a zero marks the end.
    nix::unistd::write(&terminal.slave, b"\0").unwrap();
    let bytes = std::io::BufReader::new(File::from(terminal.master)).bytes().map(Result::unwrap);
    String::from_utf8(bytes.take_while(|byte| *byte != 0).collect()).unwrap().replace("\r\n", "\n")
}

#[tokio::test]
async fn results_and_errors_are_escaped() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let _leader = cli.start(&["elect", "run", "chair", "--value", FORGERY, "--", "sleep", "600"]);
    cli.until_succeeds(&["elect", "leader", "chair"]).await;
    cluster.client().await.kv().put("key", FORGERY).await.unwrap();
    for arguments in [
        &["elect", "leader", "chair"][..],
        &["--json", "elect", "leader", "chair"],
        &["user", "delete", FORGERY],
        &["--json", "role", "delete", FORGERY],
        &["kv", "get", "key"],
        &[FORGERY],
    ] {
        let text = shown(&cli, arguments).await;
        assert!(text.contains("web-1") && !text.contains(['\x1b', '\r', '\u{9b}', '\u{202e}']), "{text:?}");
        assert_eq!(text.contains("\nforged"), arguments[0] == "kv", "only a value has lines: {text:?}");
    }
    assert_eq!(cli.text(&["kv", "get", "key", "--raw"]).await, FORGERY, "a pipe gets the bytes");
    assert_eq!(cli.object(&["kv", "get", "key"]).await["value"], FORGERY);
}
