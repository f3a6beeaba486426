//! Measures the servers' CPU time per put in several variants: over gRPC, HTTP and etcd's API, with
//! the operators' web page open, with tracing, and with access rules enforced.
//!
//! The benchmark runs three members. Each client has its own connection, and sends puts in a closed
//! loop. In each round, every variant gets one turn. Variants are compared only within a round, so
//! that they run under the same machine load. The reported figure is the total CPU time of all
//! servers, which depends little on other load. The benchmark asserts nothing.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_server::{TraceService, TraceServiceServer},
};
use ringfence_client::{Client, Credentials, Keys, Rights, Role, Rule};
use ringfence_cluster::Cluster;
use ringfence_etcd::proto::etcdserverpb::{PutRequest, RangeRequest, kv_client::KvClient};
use ringfence_harness::raw::{Raw, put};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, transport::Server};

const CLIENTS: u64 = 64;
/// The total number of puts that the clients send in one turn.
const PUTS: u64 = 20_000;
/// The number of puts in a turn that uses Ringfence's own client. It is higher than `PUTS`, because
/// these puts are cheaper.
const LINK_PUTS: u64 = 60_000;
/// The default number of rounds. Each variant gets one turn in each round.
const ROUNDS: usize = 5;
const PAGES: usize = 100;
/// The refresh interval of the operators' page.
const PAGE_PAUSE: Duration = Duration::from_secs(2);
const VALUE: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Grpc,
    Http,
    Etcd,
    /// Over etcd's API, with a read after each put.
    EtcdReads,
    /// Over gRPC, while many copies of the operators' web page are open.
    Pages,
    /// Over gRPC, with a separate trace for each put.
    Traced,
    /// Through Ringfence's own client, which uses its link protocol instead of gRPC.
    Links,
    /// Like `Links`, but with access rules enforced, for a user whose role has ten rules.
    Rules,
}

/// Each variant with its title, and the variant that it is compared with.
const VARIANTS: [(Variant, &str, Variant); 8] = [
    (Variant::Grpc, "gRPC", Variant::Grpc),
    (Variant::Http, "HTTP", Variant::Grpc),
    (Variant::Etcd, "etcd's API", Variant::Grpc),
    (Variant::EtcdReads, "etcd's API, each read again", Variant::Etcd),
    (Variant::Pages, "gRPC, a hundred pages open", Variant::Grpc),
    (Variant::Traced, "gRPC, each in a trace", Variant::Grpc),
    (Variant::Links, "links", Variant::Links),
    (Variant::Rules, "links, rules enforced", Variant::Links),
];

#[tokio::main]
async fn main() -> Result<()> {
    let (numbers, names): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|argument| argument.parse::<usize>().is_ok());
    let rounds = numbers.first().and_then(|number| number.parse().ok()).unwrap_or(ROUNDS);
    let named = |variant: &Variant| {
        names.is_empty() || names.iter().any(|name| format!("{variant:?}").eq_ignore_ascii_case(name))
    };
    let variants = VARIANTS.into_iter().filter(|(variant, ..)| named(variant)).collect::<Vec<_>>();
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    let collector = Server::builder().add_service(TraceServiceServer::new(DiscardingCollector));
    tokio::spawn(collector.serve_with_incoming(TcpListenerStream::new(listener)));
    // Set the collector through the environment, because earlier server versions, which may be
    // measured too, would refuse this setting in their configuration file.
    let cluster = Cluster::builder().nodes(3).environment("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint).start().await?;
    let ruled = Cluster::builder().nodes(3).start().await?;
    enforce_rules(&ruled).await?;

    let mut costs = vec![Vec::new(); variants.len()];
    for round in 0..=rounds {
        let mut order: Vec<usize> = (0..variants.len()).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for index in order {
            let (variant, ..) = variants[index];
            let cluster = if variant == Variant::Rules { &ruled } else { &cluster };
            let address = cluster.node(cluster.leader().await?)?.client_address().to_owned();
            let mut pages = JoinSet::new();
            if variant == Variant::Pages {
                (0..PAGES).for_each(|page| drop(pages.spawn(poll_page(address.clone(), page))));
            }
            let before = processor_ms(cluster)?;
            let puts = match variant {
                Variant::Links | Variant::Rules => turn_of_links(cluster).await?,
                _ => turn(variant, &address).await?,
            };
            // The first round is a warm-up, and isn't measured.
            if round > 0 {
                costs[index].push((processor_ms(cluster)? - before) as f64 * 1000.0 / puts as f64);
            }
        }
    }
    println!("{CLIENTS} clients, {rounds} turns of each way");
    println!("{:<30}{:>14}{:>14}{:>24}", "", "µs a put", "compared", "middle half of turns");
    for ((_, name, base), variant) in variants.iter().zip(&costs) {
        let base = variants
            .iter()
            .position(|(variant, ..)| variant == base)
            .with_context(|| format!("{name} is compared with {base:?}: name both"))?;
        let compared = sorted(variant.iter().zip(&costs[base]).map(|(variant, base)| variant / base));
        let at = |share: f64| compared[((compared.len() - 1) as f64 * share).round() as usize];
        let cost = sorted(variant.iter().copied())[rounds / 2];
        println!("{name:<30}{cost:>14.1}{:>14.3}{:>14.3} to {:.3}", at(0.5), at(0.25), at(0.75));
    }
    cluster.stop().await?;
    ruled.stop().await?;
    Ok(())
}

fn sorted(figures: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures
}

/// Enforces access rules, and gives the anonymous user write access through one of ten rules.
async fn enforce_rules(cluster: &Cluster) -> Result<()> {
    let access = Client::connect(cluster.endpoints()).await?.access();
    let rule = |keys: String, rights| Rule { keys: Keys::Prefix(keys.into()), rights };
    let rights = Rights { read: true, write: true, lock: true, admin: false };
    let teams = (0..9).map(|team| rule(format!("team-{team}/"), rights));
    let rules = teams.chain([rule("doors/".to_owned(), rights)]).collect();
    access.put_role(Role { name: "writer".to_owned(), rules }).await?;
    access.put_role(Role { name: "admin".to_owned(), rules: vec![rule(String::new(), Rights::ALL)] }).await?;
    access.add_user("root", Some("root"), &["admin".to_owned()]).await?;
    access.add_user("", None, &["writer".to_owned()]).await?;
    let token = access.login("root", "root", Duration::from_secs(600)).await?;
    let root = Client::builder(cluster.endpoints()).credentials(Credentials::token(token)).build()?;
    Ok(root.access().enforce(true).await?)
}

/// Runs one turn with Ringfence's own client.
async fn turn_of_links(cluster: &Cluster) -> Result<u64> {
    let left = Arc::new(AtomicU64::new(LINK_PUTS));
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (left, kv) = (left.clone(), Client::builder(cluster.endpoints()).build()?.kv());
        clients.spawn(async move {
            while take(&left) {
                kv.put(format!("doors/{client}"), VALUE).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    Ok(LINK_PUTS)
}

/// Takes one put from the budget, and returns whether any was left.
fn take(left: &AtomicU64) -> bool {
    left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

/// Runs one turn, and returns the number of puts.
async fn turn(variant: Variant, address: &str) -> Result<u64> {
    let left = Arc::new(AtomicU64::new(PUTS));
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (left, address) = (left.clone(), address.to_owned());
        clients.spawn(async move {
            let key = format!("doors/{client}");
            if variant == Variant::Http {
                let mut connection = Connection::open(&address).await?;
                while take(&left) {
                    connection.ask("PUT", &format!("/v1/kv/{key}"), VALUE).await?;
                }
                return anyhow::Ok(());
            }
            if matches!(variant, Variant::Etcd | Variant::EtcdReads) {
                let mut kv = KvClient::connect(format!("http://{address}")).await?;
                while take(&left) {
                    let put = PutRequest { key: key.clone().into(), value: VALUE.into(), ..PutRequest::default() };
                    kv.put(put).await?;
                    if variant == Variant::EtcdReads {
                        kv.range(RangeRequest { key: key.clone().into(), ..RangeRequest::default() }).await?;
                    }
                }
                return Ok(());
            }
            let mut raw = Raw::at(&address);
            for number in 1_u64.. {
                if !take(&left) {
                    break;
                }
                let mut request = Request::new(put(&key, VALUE));
                if variant == Variant::Traced {
                    let trace = format!("00-{:016x}{number:016x}-{number:016x}-01", client + 1);
                    request.metadata_mut().insert("traceparent", trace.parse()?);
                }
                raw.kv.put(request).await?;
            }
            Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    Ok(PUTS)
}

/// Polls a member, as the operators' web page does while it is open.
async fn poll_page(address: String, page: usize) -> Result<()> {
    tokio::time::sleep(PAGE_PAUSE * u32::try_from(page)? / u32::try_from(PAGES)?).await;
    let mut connection = Connection::open(&address).await?;
    loop {
        connection.ask("GET", "/v1/overview", "").await?;
        connection.ask("GET", "/v1/locks?stale&limit=50", "").await?;
        tokio::time::sleep(PAGE_PAUSE).await;
    }
}

/// An HTTP keep-alive connection, as browsers and libraries use.
struct Connection {
    stream: BufReader<TcpStream>,
    address: String,
}

impl Connection {
    async fn open(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(stream), address: address.to_owned() })
    }

    async fn ask(&mut self, method: &str, path: &str, body: &str) -> Result<()> {
        let length = body.len();
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {length}\r\n\r\n{body}", self.address);
        self.stream.get_mut().write_all(request.as_bytes()).await?;
        let (mut line, mut length) = (String::new(), 0);
        self.stream.read_line(&mut line).await?;
        anyhow::ensure!(line.starts_with("HTTP/1.1 200"), "{line}");
        while line != "\r\n" {
            line.clear();
            self.stream.read_line(&mut line).await?;
            if let Some(stated) = line.to_lowercase().strip_prefix("content-length:") {
                length = stated.trim().parse()?;
            }
        }
        self.stream.read_exact(&mut vec![0; length]).await?;
        Ok(())
    }
}

/// The CPU time of all members since they started. The kernel counts it in ticks of 10 ms.
fn processor_ms(cluster: &Cluster) -> Result<u64> {
    let mut ticks = 0;
    for node in cluster.nodes() {
        let pid = node.process().context("a member has ended")?.pid();
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        let fields = stat.rsplit_once(')').context("no end of the name")?.1.split_whitespace();
        ticks += fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap_or(0)).sum::<u64>();
    }
    Ok(ticks * 10)
}

/// A trace collector that discards all spans.
struct DiscardingCollector;

#[tonic::async_trait]
impl TraceService for DiscardingCollector {
    async fn export(
        &self,
        _: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
