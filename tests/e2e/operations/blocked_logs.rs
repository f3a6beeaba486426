//! A server and a gateway keep working, and can end, while nobody reads their output.

use std::{
    io::{ErrorKind, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::Path,
    process::Stdio,
};

use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    http,
    wait::{until, within},
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
};

use crate::common::{listen, path, terminate};

/// Starts a program whose output goes to a full socket, as to a journald that hangs. Also returns
/// the reader's end.
fn start_blocked(mut command: Command) -> (Child, UnixStream) {
    let (reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    let full = std::iter::repeat_with(|| writer.write(b"\n")).find_map(Result::err).unwrap();
    assert_eq!(full.kind(), ErrorKind::WouldBlock);
    writer.set_nonblocking(false).unwrap();
    let output = || Stdio::from(OwnedFd::from(writer.try_clone().unwrap()));
    (command.stdout(output()).stderr(output()).kill_on_drop(true).spawn().unwrap(), reader)
}

fn server(config: &Path) -> Command {
    Cli::plain("").program(binaries::server(), &["--config", path(config)])
}

#[tokio::test]
async fn a_server_serves_and_stops_while_nobody_reads() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(1));
    let (mut child, _reader) = start_blocked(server(cluster.node(1).config()));
    until("a write", async || cluster.raw(1).put("k", "v").await).await;
    terminate(&child);
    assert_eq!(within("the exit", child.wait()).await.unwrap().code(), Some(0));
}

#[tokio::test]
async fn a_reader_that_returns_gets_the_lines_up_to_the_exit() {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(1));
    let (child, reader) = start_blocked(server(cluster.node(1).config()));
    until("a write", async || cluster.raw(1).put("k", "v").await).await;
    reader.set_nonblocking(true).unwrap();
    let mut lines = BufReader::new(tokio::net::UnixStream::from_std(reader).unwrap()).lines();
    let mut read_up_to = async |end: &str| {
        while !within(end, lines.next_line()).await.unwrap().expect(end).contains(end) {}
    };
    read_up_to("ringfenced starts").await;
    terminate(&child);
    read_up_to("INFO stopped").await;
}

#[tokio::test]
async fn a_gateway_serves_and_stops_while_nobody_reads() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let (_, address) = listen().await;
    let (mut child, _reader) =
        start_blocked(cli.command(&["gateway", "edge", "--listen", &address, "--access-log", "-"]));
    let answer = until("an answer", async || within("the gateway", http::ask(&address, "GET", "/")).await).await;
    assert_eq!(answer.code, 404);
    terminate(&child);
    assert_eq!(within("the exit", child.wait()).await.unwrap().code(), Some(0));
}
