//! A run without faults. Under lasting [conditions](crate::conditions), with TLS and default
//! settings, a client holds a lock and writes a little. Any election, lost lock or failed call
//! fails the run.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use ringfence_client::{Client, ClientBuilder};
use ringfence_cluster::{
    Cluster,
    certs::{Authority, Validity},
    times,
};
use ringfence_simulation::history::Machine;
use tokio::time::sleep;

use crate::{
    conditions::{Condition, Conditions},
    control::{self, Control},
    machines,
    net::{Host, Net},
};

const STARTS_WITHIN: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);
/// Several packets, so that a wrong MTU matters.
const VALUE_BYTES: usize = 4000;
/// The number of each server's log lines that a failure shows.
const LOG_LINES: usize = 25;

/// The configuration of a steady run.
#[derive(Debug)]
pub struct Steady {
    /// The number of servers.
    pub servers: u8,
    /// How long the client holds its lock.
    pub time: Duration,
    /// The networks.
    pub net: Net,
    /// The lasting conditions.
    pub conditions: Arc<Conditions>,
    /// The working directory.
    pub directory: PathBuf,
    /// The server's program.
    pub program: PathBuf,
}

impl Steady {
    /// Runs the servers and the client, and returns a line of figures.
    ///
    /// # Errors
    /// If the setup fails, or the cluster doesn't hold steady.
    pub async fn run(&self, library: Option<&Path>) -> Result<String> {
        let cluster = self.cluster(library)?;
        cluster.nodes().iter().try_for_each(|node| node.spawn())?;
        let machine = machines::Machine::start("client", Some(&self.net.file(Host::Machine(Machine::Client(1)))))?;
        let held = machine.handle().spawn(hold(cluster.client_builder(), self.conditions.clone(), self.time)).await?;
        if held.is_err() {
            for node in cluster.nodes() {
                eprintln!("The log of server {} ends:\n{}\n", node.id(), node.log_tail(LOG_LINES));
            }
        }
        held
    }

    fn cluster(&self, library: Option<&Path>) -> Result<Cluster> {
        let file = self.directory.join("control");
        let mut builder =
            Cluster::builder().several_workers().name("torture").directory(&self.directory).binary(&self.program).tls();
        for id in 1..=u64::from(self.servers) {
            let mut through = self.net.there(Host::Machine(Machine::Server(id)));
            through.extend(library.into_iter().flat_map(|library| control::preloading(library, &file)));
            builder = builder.through(id, through);
        }
        let cluster = self.conditions.build(builder, self.servers)?;
        Control::make(file)?.with_sync_delay(self.conditions.sync_delay_us())?;
        let hosts: Vec<&str> =
            cluster.nodes().iter().filter_map(|node| node.client_address().split(':').next()).collect();
        Authority::open(&cluster.certs())?.sign_all(hosts.len(), &hosts, Validity::Days(365))?;
        Ok(cluster)
    }
}

async fn hold(builder: ClientBuilder, conditions: Arc<Conditions>, time: Duration) -> Result<String> {
    let (leader, term) = started(&builder.clone().build()?).await?;
    conditions.set_small_mtu(Some(if leader == 1 { 2 } else { 1 }))?;
    let client = builder.build()?;
    let guard = client.lock("steady").acquire().await.context("take the lock")?;
    let session = guard.session().clone();
    let (begun, mut writes) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        let (at, value, sent) = (begun.elapsed().as_secs(), format!("{:VALUE_BYTES$}", writes.len()), Instant::now());
        session.kv().put("key", &value).await.with_context(|| format!("a write failed after {at} s"))?;
        writes.push(sent.elapsed());
        let read = client.kv().get("key").await.with_context(|| format!("a read failed after {at} s"))?;
        ensure!(read.is_some_and(|read| read.value == value), "a read missed a write after {at} s");
        sleep(PAUSE).await;
        let now = client.cluster().status(true).await?.term;
        ensure!(now == term, "an election after {at} s: the term went from {term} to {now}");
        ensure!(session.is_valid(), "the lock was lost after {at} s");
    }
    guard.release().await.context("release the lock")?;
    let packets = conditions.set_small_mtu(None)?;
    ensure!(packets > 0 || conditions.all().iter().all(|one| *one == Condition::Syncs), "no packet was affected");
    ensure!(started(&client).await? == (leader, term), "an election at the end");
    Ok(format!(
        "no election and no lost lock in {} s; {packets} packets delayed or dropped; {} writes: {}",
        time.as_secs(),
        writes.len(),
        times::spread(writes)
    ))
}

/// Waits until a write commits and all servers follow one leader. Returns the leader and its term.
async fn started(client: &Client) -> Result<(u64, u64)> {
    let begun = Instant::now();
    loop {
        let (written, status) = (client.kv().put("started", "").await, client.cluster().status(false).await);
        if let (Ok(_), Ok(status)) = (&written, &status)
            && let Some(leader) = status.leader
            && status.members.iter().all(|member| member.leader == Some(leader))
        {
            return Ok((leader, status.term));
        }
        if begun.elapsed() > STARTS_WITHIN {
            bail!("the servers don't agree on a leader: {written:?}, {status:?}");
        }
        sleep(PAUSE).await;
    }
}
