//! Measures how long clients wait when the leader is lost. It runs three servers, and repeatedly
//! kills, stops, freezes or cuts off the leader. See `scripts/failover`.
//!
//! Clients keep writing, locking and watching. The program prints the longest gaps between writes,
//! between lock grants, and between watch events, and the number of failed calls, for each
//! failover and overall. This is a benchmark; it asserts nothing.

mod arguments;
mod clients;
mod disk;
mod holder;
mod loss;
mod undisturbed;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use clap::Parser as _;
use ringfence_cluster::{
    Builder, Cluster,
    times::{ms, spread},
};
use ringfence_simulation::history::Machine;
use ringfence_torture::{
    clean,
    firewall::Firewall,
    machines,
    net::{self, Host, Net},
};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    arguments::{Arguments, How},
    clients::{Clients, Kind, Pause, Successes},
    disk::Disk,
    holder::Contest,
    loss::Loss,
};

const NODES: u8 = 3;
/// The number of writers, and also of clients that take their own locks.
const CLIENTS: usize = 8;
/// The pause between a client's calls, so that the CPU isn't the bottleneck.
const REST: Duration = Duration::from_millis(5);
/// The time for the cluster to settle before each failover.
const SETTLE_FOR: Duration = Duration::from_secs(2);
/// How long each failover is observed.
const OBSERVE_FOR: Duration = Duration::from_secs(8);
/// A failover is observed at most this much longer, while the clients still pause.
const OVERTIME_MAX: Duration = Duration::from_secs(30);
/// The clients' host when the servers have their own networks. No fault cuts it off.
const CLIENTS_HOST: Host = Host::Machine(Machine::Client(1));
/// The exit code after Ctrl-C or TERM.
const INTERRUPTED: u8 = 130;

/// Removes the named run's networks when this guard is dropped.
struct CleanupGuard(String);

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        clean::networks(&self.0);
    }
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.clean {
        clean::networks(&arguments.name);
        return Ok(ExitCode::SUCCESS);
    }
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Ok(ExitCode::from(INTERRUPTED)),
        _ = terminate.recv() => Ok(ExitCode::from(INTERRUPTED)),
        done = run(arguments) => done.map(|()| ExitCode::SUCCESS),
    }
}

/// Runs the measurement. Dropping the future kills the servers and removes their networks.
async fn run(arguments: Arguments) -> Result<()> {
    let mut cluster = Cluster::builder().nodes(NODES.into()).name("failover");
    if arguments.tight {
        cluster = tightened(cluster);
    }
    if let Some(minutes) = arguments.undisturbed {
        return undisturbed::watch(&cluster.start().await?, minutes, &arguments).await;
    }
    if arguments.holder {
        let cluster = cluster.start().await?;
        return measure_takeovers(&arguments, Loss { how: How::Killed, cluster, firewall: None }).await;
    }
    if arguments.how() != How::CutOff {
        let cluster = cluster.start().await?;
        return measure(&arguments, Loss { how: arguments.how(), cluster, firewall: None }).await;
    }
    if let Some(why) = net::why_not() {
        bail!("networks can't be made here ({why}): it needs root, ip, tc and iptables");
    }
    let _made = CleanupGuard(arguments.name.clone());
    let net = Net::make(&arguments.name, NODES, 1)?;
    let servers: Vec<u64> = (1..=u64::from(NODES)).collect();
    cluster = cluster.members(net::members(NODES)).environment("RINGFENCE_TRUSTED_NETWORK", "all");
    for id in &servers {
        cluster = cluster.through(*id, net.there(Host::Machine(Machine::Server(*id))));
    }
    // The measuring process must be able to reach the servers.
    let there =
        machines::Machine::start("clients", Some(&net.file(CLIENTS_HOST))).context("start the clients' machine")?;
    let firewall = Firewall::new(net, servers);
    let measuring = there.handle().spawn(async move {
        let cluster = cluster.start().await?;
        measure(&arguments, Loss { how: How::CutOff, cluster, firewall: Some(firewall) }).await
    });
    measuring.await?
}

/// Measures the requested number of failovers.
async fn measure(arguments: &Arguments, loss: Loss) -> Result<()> {
    let clients = Clients::start(&loss.cluster, CLIENTS, REST).await?;
    let successes = &clients.successes;
    let disk = Disk::watch(loss.cluster.directory())?;
    let observe_for = if arguments.brief { OBSERVE_FOR / 2 } else { OBSERVE_FOR };
    let mut all = [const { Vec::new() }; 3];
    let mut failures = 0;
    for number in 1..=arguments.times {
        tokio::time::sleep(SETTLE_FOR).await;
        let leader = loss.cluster.leader().await?;
        successes.clear();
        let begun = Instant::now();
        loss.strike(leader).await?;
        tokio::time::sleep_until((begun + observe_for).into()).await;
        until_clients_work(successes).await;
        let took = Kind::ALL.map(|(kind, _)| successes.longest_without(kind, begun));
        all.iter_mut().zip(took).for_each(|(all, pause)| all.push(pause.took));
        let written = begun + took[0].after;
        let failed = successes.failures();
        failures += failed;
        print(number, leader, took, disk.slow_within(written, written + took[0].took), failed, arguments);
        loss.mend(leader).await?;
    }
    clients.end().await;
    if !arguments.json {
        for ((_, what), all) in Kind::ALL.into_iter().zip(all) {
            println!("longest without a {what}, ms: {}", spread(all));
        }
        println!("failed calls: {failures}");
    }
    loss.cluster.stop().await?;
    Ok(())
}

/// Measures how long after the TTL a waiter gets a lock whose holder died together with the leader.
async fn measure_takeovers(arguments: &Arguments, loss: Loss) -> Result<()> {
    let mut all = Vec::new();
    for number in 1..=arguments.times {
        tokio::time::sleep(SETTLE_FOR).await;
        let leader = loss.cluster.leader().await?;
        let waiter = Contest::begin(loss.cluster.endpoints()).await?.end_holder().await?;
        let died = Instant::now();
        loss.strike(leader).await?;
        let granted = tokio::time::timeout(OVERTIME_MAX, waiter).await.context("the waiter got no lock")???;
        let late = granted.saturating_duration_since(died + holder::TTL);
        all.push(late);
        let (settings, late) = (arguments.settings(), ms(late));
        if arguments.json {
            println!(
                "{{\"system\":\"ringfence\",\"settings\":\"{settings}\",\"time\":{number},\"leader\":{leader},\"takeover_ms\":{late:.1}}}"
            );
        } else {
            println!("{number:>3}: node {leader} led; the waiter got the lock {late:>7.1} ms after the TTL");
        }
        loss.mend(leader).await?;
    }
    if !arguments.json {
        println!("from the TTL's end to the waiter's grant, ms: {}", spread(all));
    }
    Ok(loss.cluster.stop().await?)
}

/// Waits for the end of a pause that is under way, which would otherwise seem shorter than it is.
async fn until_clients_work(successes: &Successes) {
    let begun = Instant::now();
    while !successes.has_each_kind_since(begun) && begun.elapsed() < OVERTIME_MAX {
        tokio::time::sleep(10 * REST).await;
    }
}

/// Shortens Raft's timeouts, so that followers start an election after 100 to 200 ms of silence.
fn tightened(builder: Builder) -> Builder {
    builder.setting("heartbeat_ms", 20).setting("election_timeout_ms_min", 100).setting("election_timeout_ms_max", 200)
}

/// Prints the results of one failover. For the pause in writes, also prints when the pause began,
/// and how much of it was spent in slow disk syncs.
fn print(number: usize, leader: u64, pauses: [Pause; 3], disk: Duration, failed: usize, arguments: &Arguments) {
    let ([write, grant, event], after, disk) = (pauses.map(|pause| ms(pause.took)), ms(pauses[0].after), ms(disk));
    if arguments.json {
        let settings = arguments.settings();
        println!(
            "{{\"system\":\"ringfence\",\"settings\":\"{settings}\",\"time\":{number},\"leader\":{leader},\"write_ms\":{write:.1},\"grant_ms\":{grant:.1},\"event_ms\":{event:.1},\"write_after_ms\":{after:.1},\"write_disk_ms\":{disk:.1},\"failed_calls\":{failed}}}"
        );
    } else {
        println!(
            "{number:>3}: node {leader} led; longest without a write {write:>7.1} ms (from {after:>6.1} ms on, {disk:>5.1} of them in syncs of the disk), without a lock granted {grant:>7.1} ms, without a change seen {event:>7.1} ms; {failed} calls failed"
        );
    }
}
