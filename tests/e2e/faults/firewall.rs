//! Puts faulty networks between members, and waits for the members to report them.

use std::time::Duration;

use ringfence_cluster::Builder;
use ringfence_harness::{TestCluster, http, wait::until};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

/// How a firewall treats the connections to its member.
#[derive(Clone, Copy, PartialEq)]
pub enum Rule {
    Open,
    /// Forwards nothing in either direction.
    Closed,
    /// Adds this time to each round trip.
    Far(Duration),
    /// Passes this many bytes a second on each connection.
    Narrow(u32),
    /// Stalls a connection at its first large write, as a wrong MTU does.
    SmallOnly,
}

/// A proxy in front of a member's peer port. Like some real proxies, it closes both directions when
/// one ends.
pub struct Firewall(watch::Sender<Rule>);

impl Firewall {
    pub fn set(&self, rule: Rule) {
        self.0.send_replace(rule);
    }

    /// Returns the firewall and the address at which it listens.
    async fn before(target: String) -> (Self, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, (sets, rule)) = (listener.local_addr().unwrap().to_string(), watch::channel(Rule::Open));
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(relay(caller, target.clone(), rule.clone()));
            }
        });
        (Self(sets), address)
    }
}

async fn relay(mut caller: TcpStream, target: String, rule: watch::Receiver<Rule>) {
    let Ok(mut member) = TcpStream::connect(target).await else { return };
    let _ = (caller.set_nodelay(true), member.set_nodelay(true));
    let ((from_caller, mut to_caller), (mut from_member, to_member)) = (caller.split(), member.split());
    let mut changes = rule.clone();
    tokio::select! {
        biased;
        _ = changes.wait_for(|rule| *rule == Rule::Closed) => {}
        () = forward(from_caller, to_member, rule) => return,
        _ = copy(&mut from_member, &mut to_caller) => return,
    }
    let _ = changes.wait_for(|rule| *rule != Rule::Closed).await;
}

async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, mut rule: watch::Receiver<Rule>) {
    let (queue, mut queued) = mpsc::unbounded_channel();
    let reading = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let _ = queue.send((Instant::now(), buffer[..count].to_vec()));
        }
    };
    let writing = async {
        while let Some((read, bytes)) = queued.recv().await {
            let now = *rule.borrow();
            match now {
                Rule::Far(round_trip) => sleep_until(read + round_trip).await,
                Rule::Narrow(rate) => sleep(Duration::from_secs(bytes.len() as u64) / rate).await,
                Rule::SmallOnly if bytes.len() > 4000 => drop(rule.wait_for(|rule| *rule != now).await),
                _ => {}
            }
            let _ = to.write_all(&bytes).await;
        }
    };
    tokio::select! {
        biased;
        () = writing => {}
        () = reading => {}
    }
}

/// Starts three members. Returns the cluster, and the members' firewalls in the order of the member
/// ids.
pub async fn behind_firewalls(builder: Builder) -> (TestCluster, Vec<Firewall>) {
    let cluster = TestCluster::prepare(builder.http());
    let (mut firewalls, mut members) = (Vec::new(), cluster.node(1).settings().members.clone());
    for member in &mut members {
        let (firewall, address) = Firewall::before(member.peer_address.clone()).await;
        member.peer_address = address;
        firewalls.push(firewall);
    }
    for member in &members {
        let mut settings = cluster.node(member.id).settings().clone();
        (settings.peer_address, settings.members) = (member.peer_address.clone(), members.clone());
        settings.save(cluster.node(member.id).config()).unwrap();
        cluster.node(member.id).spawn().unwrap();
    }
    cluster.wait_ready().await.unwrap();
    cluster.level().await;
    (cluster, firewalls)
}

/// Waits until a member's `/readyz` response contains `words`.
pub async fn readyz_says(cluster: &TestCluster, id: u64, words: &str) {
    let code = if words == "ok\n" { 200 } else { 503 };
    until(words, async || match http::ask(cluster.node(id).http_address().unwrap(), "GET", "/readyz").await {
        Ok(answer) if answer.body.contains(words) && answer.code == code => Ok(()),
        other => Err(other),
    })
    .await;
}

/// Waits until a member's overview has a problem of this kind. Returns the problem and the
/// overview.
pub async fn problem(cluster: &TestCluster, id: u64, kind: &str) -> (Value, Value) {
    until(kind, async || {
        let answer = http::ask(cluster.node(id).client_address(), "GET", "/v1/overview").await;
        let answer = answer.map_err(|error| error.to_string())?;
        let overview: Value = serde_json::from_str(&answer.body).map_err(|_| answer.body.clone())?;
        let found = overview["problems"].as_array().into_iter().flatten().find(|it| it["kind"] == kind).cloned();
        found.map(|found| (found, overview)).ok_or(answer.body)
    })
    .await
}
