//! ZooKeeper's four-letter commands ("words"). Monitoring tools parse the answers, so the answers
//! keep ZooKeeper's wording.

use ringfence_core::{
    SessionKind, State,
    tree::{Children, NodeCount},
};
use ringfence_service::{
    Service,
    metrics::{Text, process},
};
use tokio::time::timeout;

use crate::{client::Client, frontend::Frontend, limits::READ_ONLY_AFTER, traffic::LastReply};

/// The ZooKeeper version that this server reports. Clients can expect that version's behaviour. The
/// date is included because some clients can't parse the line without one.
const VERSION: &str = "3.8.4-ringfence, built on 01/01/1970 00:00 UTC";

/// The answer of a member that isn't serving. Readiness probes treat any other answer as ready.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Returns the answer to a four-letter word, which must be in lower case.
pub async fn answer(word: &str, frontend: &Frontend, service: &Service) -> String {
    let has_majority = async || matches!(timeout(READ_ONLY_AFTER, service.catch_up()).await, Ok(Ok(())));
    match word {
        "ruok" => "imok".to_owned(),
        "isro" => if has_majority().await { "rw" } else { "ro" }.to_owned(),
        "srvr" | "stat" | "mntr" if frontend.readiness.check().is_err() || !has_majority().await => {
            NOT_SERVING.to_owned()
        }
        "srvr" => summary(frontend, ""),
        "stat" => summary(frontend, &format!("Clients:\n{}", clients(frontend, service, false))),
        "cons" => clients(frontend, service, true),
        "mntr" => monitor(frontend, service).await,
        "conf" => configuration(frontend, service),
        "envi" => format!(
            "Environment:\nzookeeper.version={VERSION}\nringfence.version={}\nos.name={}\nos.arch={}\n",
            env!("CARGO_PKG_VERSION"),
            std::env::consts::OS,
            std::env::consts::ARCH
        ),
        "wchs" => {
            let (clients, paths, watches) = frontend.watches.0.lock().counts();
            format!("{clients} connections watching {paths} paths\nTotal watches:{watches}\n")
        }
        _ => format!("{word} is not executed because it is not in the whitelist.\n"),
    }
}

fn mode(frontend: &Frontend) -> &'static str {
    if frontend.members.all().len() == 1 {
        "standalone"
    } else if frontend.members.leadership().is_me {
        "leader"
    } else if frontend.members.own_status().member.is_some_and(|member| member.voter) {
        "follower"
    } else {
        "observer"
    }
}

/// Counts the nodes that a client would find. The result is at least four, because the first client
/// to connect causes the tree to be created with four nodes.
fn node_count(frontend: &Frontend) -> u64 {
    frontend.replica.read(&NodeCount).unwrap_or_default().max(4)
}

fn summary(frontend: &Frontend, clients: &str) -> String {
    let (zxid, mode, nodes) = (frontend.replica.revision(), mode(frontend), node_count(frontend));
    let table = frontend.watches.0.lock();
    let (traffic, connections) = (table.traffic(), table.clients().len());
    let (min, mean, max) = traffic.latency_ms();
    format!(
        "Zookeeper version: {VERSION}\n{clients}Latency min/avg/max: {min}/{mean:.4}/{max}\nReceived: {}\nSent: {}\n\
         Connections: {connections}\nOutstanding: {}\nZxid: {zxid:#x}\nMode: {mode}\nNode count: {nodes}\n",
        traffic.received, traffic.sent, traffic.queued
    )
}

/// Lists the connections, if the caller has permission to read the whole tree.
fn clients(frontend: &Frontend, service: &Service, with_sessions: bool) -> String {
    let line = |client: &Client| {
        let traffic = *client.traffic.lock();
        let mut fields = format!("queued={},recved={},sent={}", traffic.queued, traffic.received, traffic.sent);
        if with_sessions {
            let (id, since, timeout) = (client.session.0, client.since_wall_ms, client.timeout.as_millis());
            let (min, mean, max) = traffic.latency_ms();
            let (LastReply { xid, zxid, wall_ms, latency, .. }, op) = (traffic.last, traffic.last.operation());
            fields += &format!(
                ",sid={id:#x},lop={op},est={since},to={timeout},lcxid={xid:#x},lzxid={zxid:#x},lresp={wall_ms},\
                 llat={},minlat={min},avglat={mean:.0},maxlat={max}",
                latency.as_millis()
            );
        }
        format!(" /{}[1]({fields})\n", client.address)
    };
    let is_allowed = service.is_allowed(&Children(b"/"));
    let clients: Vec<_> = frontend.watches.0.lock().clients().filter(|_| is_allowed).cloned().collect();
    clients.iter().map(|client| line(client)).collect::<String>() + "\n"
}

async fn monitor(frontend: &Frontend, service: &Service) -> String {
    let (status, mode) = (frontend.members.own_status(), mode(frontend));
    let (traffic, connections, (_, _, watches)) = {
        let table = frontend.watches.0.lock();
        (table.traffic(), table.clients().len(), table.counts())
    };
    let (min, mean, max) = traffic.latency_ms();
    let role = match mode {
        "follower" => "following",
        "observer" => "observing",
        _ => "leading",
    };
    let mut lines = vec![
        ("version", VERSION.to_owned()),
        ("server_state", mode.to_owned()),
        ("peer_state", format!("{role} - broadcast")),
        ("avg_latency", format!("{mean:.4}")),
        ("max_latency", max.to_string()),
        ("min_latency", min.to_string()),
        ("packets_received", traffic.received.to_string()),
        ("packets_sent", traffic.sent.to_string()),
        ("num_alive_connections", connections.to_string()),
        ("outstanding_requests", traffic.queued.to_string()),
        ("znode_count", node_count(frontend).to_string()),
        ("watch_count", watches.to_string()),
        ("approximate_data_size", status.state_bytes.to_string()),
        ("uptime", status.uptime_ms.to_string()),
    ];
    let replica = frontend.replica.clone();
    lines.extend(service.read_long(move || slow_figures(&replica.state().1)).await.unwrap_or_default());
    if mode == "leader" {
        let others = frontend.members.other_statuses().await;
        let voters = others.iter().filter(|other| other.member.as_ref().is_some_and(|member| member.voter));
        let followers = voters.filter(|other| other.reachable);
        lines.push(("followers", followers.clone().count().to_string()));
        lines.push(("synced_followers", followers.filter(|other| other.caught_up != Some(false)).count().to_string()));
    }
    lines.iter().map(|(name, value)| format!("zk_{name}\t{value}\n")).collect()
}

/// Computes the figures that need a pass over every session or every open file.
fn slow_figures(state: &State) -> Vec<(&'static str, String)> {
    let attached = state.session_refs().filter(|session| session.kind() == SessionKind::Attached);
    let (sessions, ephemerals) =
        attached.fold((0_usize, 0), |(sessions, keys), session| (sessions + 1, keys + session.key_count()));
    let mut metrics = Text::of_full_names();
    process::write(&mut metrics);
    let metrics = metrics.finish();
    let mut figures = vec![("global_sessions", format!("{sessions}")), ("ephemerals_count", format!("{ephemerals}"))];
    for (name, metric) in
        [("open_file_descriptor_count", "process_open_fds "), ("max_file_descriptor_count", "process_max_fds ")]
    {
        figures.extend(metrics.lines().find_map(|line| Some((name, line.strip_prefix(metric)?.to_owned()))));
    }
    figures
}

fn configuration(frontend: &Frontend, service: &Service) -> String {
    let settings = &frontend.settings;
    let [plain, tls] = [settings.listen, settings.tls_listen].map(|at| at.map_or(-1, |at| i32::from(at.port())));
    let (min, max, id) = (settings.timeout_ms_min, settings.timeout_ms_max, service.header(0).member);
    format!(
        "clientPort={plain}\nsecureClientPort={tls}\ntickTime={}\nmaxClientCnxns=0\nminSessionTimeout={min}\n\
         maxSessionTimeout={max}\nserverId={id}\n",
        min / 2
    )
}
