//! `ringfence-cluster`, which the packages install and `scripts/cluster` calls.

use std::{
    fs::File,
    io::{ErrorKind, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

// Unlike the standard macros, these don't panic on a closed pipe, as in `… | head`.
use anstream::{eprintln, println};
use clap::{Parser, Subcommand};
use ringfence_cluster::{
    Cluster, ClusterError, Condition, Node, Ports,
    certs::{self, Authority, LOCAL_NAMES, Validity},
    command_name,
    local::{DIRECTORY, Place},
    roll::{Step, roll},
};

/// Starts, kills, pauses and restarts the nodes of a cluster on this machine.
#[derive(Parser)]
#[command(name = command_name(), bin_name = command_name(), version, arg_required_else_help = true)]
struct Arguments {
    /// The directory for data, logs and pid files.
    #[arg(long, default_value = DIRECTORY, global = true)]
    directory: PathBuf,
    /// The directory with node1.toml and so on, which give a new cluster its ports and settings
    /// [default: cluster/local, if it exists].
    #[arg(long, global = true)]
    configuration: Option<PathBuf>,
    #[command(subcommand)]
    command: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Start all stopped nodes with their existing data, and wait until all are ready.
    Up {
        /// The number of nodes in a new cluster [default: one for each file, which is 3].
        #[arg(long, value_parser = clap::value_parser!(u8).range(1..=9))]
        nodes: Option<u8>,
        /// Give a new cluster free ports instead of those in its files.
        #[arg(long)]
        free_ports: bool,
        /// Give a new cluster TLS, with certificates in `certs` in its directory.
        #[arg(long)]
        tls: bool,
    },
    /// Stop all nodes, and keep their data.
    Down,
    /// Show each node's state, address and leader.
    Status {
        /// Print one JSON object for each node.
        #[arg(long)]
        json: bool,
    },
    /// Kill a node (kill -9).
    Kill { node: u64 },
    /// Pause a node (SIGSTOP): it keeps its connections but doesn't answer.
    Pause { node: u64 },
    /// Resume a paused node.
    Resume { node: u64 },
    /// Stop a node if it runs, start it, and wait until it is ready.
    Restart { node: u64 },
    /// Restart the nodes one by one, as in an upgrade, while a client writes and holds a lock;
    /// report the client's waits.
    Roll {
        /// Print one JSON object for each node.
        #[arg(long)]
        json: bool,
    },
    /// Make test certificates: a CA, unless one is there, and one certificate for each node and for
    /// a client.
    Certs {
        /// The directory for the certificates. Each directory has its own CA.
        #[arg(default_value = ".ringfence/certs")]
        certs: PathBuf,
        /// The number of nodes.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
        nodes: u8,
        /// A host name or address of the nodes, besides localhost, 127.0.0.1 and ::1.
        #[arg(long = "host")]
        hosts: Vec<String>,
        /// Days for which the nodes' and the client's certificates are valid. The CA is valid for
        /// ten years.
        #[arg(long, default_value_t = 365, conflicts_with = "expired")]
        days: u32,
        /// Make certificates that expired yesterday.
        #[arg(long)]
        expired: bool,
    },
    /// Kill all nodes, and delete their data.
    Wipe,
    /// Show the end of a node's log.
    Logs {
        node: u64,
        /// The number of lines.
        #[arg(short = 'n', long, default_value_t = 50)]
        lines: usize,
        /// Keep printing as the log grows, until interrupted.
        #[arg(short, long)]
        follow: bool,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<(), ClusterError> {
    let place = Place { directory: arguments.directory, configuration: arguments.configuration.map(resolve_for_user) };
    let has_nodes = place.has_nodes();
    if !has_nodes && !matches!(arguments.command, Task::Up { .. } | Task::Certs { .. }) {
        warn_of_no_nodes(&place.directory);
    }
    match arguments.command {
        // Scripts clean up with these before they know whether a cluster exists.
        Task::Down if !has_nodes => {}
        Task::Wipe if !has_nodes => place.wipe().await?,
        Task::Up { nodes, free_ports, tls } => {
            let cluster = place.open_or_create(nodes.map(usize::from), free_ports.then_some(Ports::Auto), tls)?;
            Place::check_ports(&cluster)?;
            place.note_programs()?;
            match cluster.nodes().iter().filter(|node| node.condition() == Condition::Gone).count() {
                0 => {}
                1 => eprintln!("Starting 1 node …"),
                stopped => eprintln!("Starting {stopped} nodes …"),
            }
            cluster.start().await?;
            show(&cluster, false).await;
            print_environment(&cluster);
        }
        Task::Certs { certs, nodes, hosts, days, expired } => {
            let validity = if expired { Validity::Expired } else { Validity::Days(days) };
            let hosts: Vec<&str> = LOCAL_NAMES.into_iter().chain(hosts.iter().map(String::as_str)).collect();
            Authority::open(&certs)?.sign_all(usize::from(nodes), &hosts, validity)?;
            println!("The certificates are in {}.", certs.display());
        }
        Task::Down => {
            place.open()?.stop().await?;
            println!("All nodes are stopped; their data stays in {}.", place.directory.display());
        }
        Task::Status { json } => show(&place.open()?, json).await,
        Task::Kill { node } => {
            place.open()?.node(node)?.kill().await?;
            println!("Node {node} was killed.");
        }
        Task::Pause { node } => {
            place.open()?.node(node)?.pause().await?;
            println!("Node {node} is paused.");
        }
        Task::Resume { node } => {
            place.open()?.node(node)?.resume().await?;
            println!("Node {node} was resumed.");
        }
        Task::Restart { node } => {
            let cluster = place.open()?;
            cluster.node(node)?;
            place.note_programs()?;
            cluster.restart(node).await?;
            println!("Node {node} is ready.");
        }
        Task::Roll { json } => {
            let cluster = place.open()?;
            place.note_programs()?;
            roll(&cluster, |step| print_step(step, json)).await?;
            if !json {
                println!("All nodes were restarted; no acknowledged write was lost, and a lock was held all the time.");
            }
        }
        Task::Wipe => {
            place.wipe().await?;
            println!("Nothing is left of the nodes in {}.", place.directory.display());
        }
        Task::Logs { node, lines, follow } => logs(place.open()?.node(node)?, lines, follow).await?,
    }
    Ok(())
}

/// Names the whole path, because the usual cause is a terminal in another directory.
fn warn_of_no_nodes(directory: &Path) {
    let whole = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    eprintln!("There are no nodes in {}; `{} up` starts three.", whole.display(), command_name());
    eprintln!("If you started a cluster elsewhere, go there, or name its {DIRECTORY} with --directory.");
}

fn print_step(step: &Step, json: bool) {
    let ms = |time: Duration| (time.as_secs_f64() * 1e6).round() / 1e3;
    let (p50, p99, max) = (ms(step.within(500)), ms(step.within(990)), ms(step.within(1000)));
    if json {
        let line = serde_json::json!({
            "node": step.node, "led": step.led, "away_ms": ms(step.away), "writes": step.writes.len(),
            "write_p50_ms": p50, "write_p99_ms": p99, "write_max_ms": max,
        });
        println!("{line}");
    } else {
        println!(
            "node {}{} was away for {:.1} s; {} writes meanwhile: p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms",
            step.node,
            if step.led { ", which led," } else { "" },
            step.away.as_secs_f64(),
            step.writes.len(),
        );
    }
}

/// Resolves a relative path against the user's working directory. `scripts/cluster` changes to the
/// repository's root before it starts this program, so the user's directory is in `OLDPWD`.
fn resolve_for_user(named: PathBuf) -> PathBuf {
    let seen = std::env::var_os("OLDPWD").map(|before| Path::new(&before).join(&named));
    seen.filter(|seen| !named.exists() && seen.exists()).unwrap_or(named)
}

/// Prints a shell `export` line that lets the `ringfence` command reach this cluster from any
/// directory.
fn print_environment(cluster: &Cluster) {
    let mut line = format!("export RINGFENCE_ENDPOINTS={}", cluster.endpoints().join(","));
    let certs = std::path::absolute(cluster.certs()).unwrap_or_else(|_| cluster.certs());
    let client = certs::of_name(&certs, "client");
    if cluster.has_tls() && client.cert.exists() {
        let files = [("CACERT", certs.join("ca.pem")), ("CERT", client.cert), ("CERT_KEY", client.key)];
        for (name, file) in files {
            line += &format!(" RINGFENCE_{name}={}", for_shell(&file.display().to_string()));
        }
    } else if cluster.has_tls() {
        line += " RINGFENCE_CACERT=FILE  # the CA of the certificates in the nodes' configuration";
    }
    let zookeeper: Vec<_> = cluster.nodes().iter().filter_map(Node::zookeeper_address).collect();
    if !zookeeper.is_empty() {
        println!("For ZooKeeper's clients: {}", zookeeper.join(","));
    }
    let redis: Vec<_> = cluster.nodes().iter().filter_map(Node::redis_address).collect();
    if !redis.is_empty() {
        println!("For Redis' clients: {}", redis.join(", "));
    }
    println!("For the command line:\n  {line}");
}

/// Quotes a word for the shell, if necessary.
fn for_shell(word: &str) -> String {
    let plain = |letter: char| letter.is_alphanumeric() || "/._-+:,@%=".contains(letter);
    if word.chars().all(plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Prints one line for each node.
async fn show(cluster: &Cluster, json: bool) {
    for node in cluster.nodes() {
        let condition = match node.condition() {
            Condition::Running => "running",
            Condition::Paused => "paused",
            Condition::Gone if node.has_died() => "died",
            Condition::Gone => "stopped",
        };
        let pid = node.process().map(|process| process.pid());
        let own = if condition == "running" { cluster.status_local(node.id()).await.ok() } else { None };
        let leader = own.as_ref().map(|own| own.leader);
        let term = own.as_ref().map(|own| own.term);
        if json {
            let line = serde_json::json!({
                "node": node.id(), "condition": condition, "pid": pid, "leader": leader, "term": term,
                "client_address": node.client_address(), "peer_address": node.peer_address(),
                "zookeeper_address": node.zookeeper_address(), "redis_address": node.redis_address(),
                "log": node.log(), "data": node.data(),
            });
            println!("{line}");
        } else {
            let pid = pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
            let role = match (leader, condition) {
                (Some(leader), _) if leader == node.id() => {
                    format!("leads in term {}", term.unwrap_or_default())
                }
                (Some(0), _) => "knows no leader".to_owned(),
                (Some(leader), _) => format!("follows node {leader}"),
                (None, "running") => "does not answer".to_owned(),
                (None, _) => String::new(),
            };
            let line = format!("node {}  {condition:<8} pid {pid:<8} {}  {role}", node.id(), node.client_address());
            println!("{}", line.trim_end());
        }
    }
}

async fn logs(node: &Node, lines: usize, follow: bool) -> Result<(), ClusterError> {
    let failed = |source| ClusterError::Io { what: "read", path: node.log().to_owned(), source };
    let mut log = File::open(node.log()).map_err(failed)?;
    let mut end = log.seek(SeekFrom::End(0)).map_err(failed)?;
    println!("{}", node.log_tail(lines));
    if !follow {
        return Ok(());
    }
    loop {
        log.seek(SeekFrom::Start(end)).map_err(failed)?;
        let mut grown = Vec::new();
        end += log.read_to_end(&mut grown).map_err(failed)? as u64;
        match std::io::stdout().write_all(&grown) {
            // Stop quietly if the reader has closed the pipe.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
            written => written.map_err(failed)?,
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
