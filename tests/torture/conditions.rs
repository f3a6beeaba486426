//! Conditions that last for a whole run: distance, narrow links, loss, a wrong MTU, a dead name
//! server and slow disks. `router.py` applies those of the network to real packets.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result};
use clap::ValueEnum;
use ringfence_cluster::{Builder, Cluster, settings::MemberSettings};
use ringfence_simulation::history::Machine;

use crate::net::{self, Host, Net};

/// The resolver waits 5 s for the first name server, which doesn't exist.
const RESOLVER: &str = "nameserver 10.77.3.2\nnameserver 10.77.3.1\n";

/// A lasting condition. Those of the network apply to clients too, except the MTU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Condition {
    /// Round trips of 300 ms.
    Distance,
    /// 2 Mbit/s from each machine to each other.
    Narrow,
    /// 2 % of the packets are lost.
    Loss,
    /// One server's links to the others drop packets of over 1400 bytes.
    Mtu,
    /// Servers have names, and each lookup waits 5 s for a dead name server.
    Lookups,
    /// Each sync takes 100 ms longer.
    Syncs,
}

/// The conditions of a run. Dropping this value ends the router.
#[derive(Debug, Default)]
pub struct Conditions {
    all: Vec<Condition>,
    router: Mutex<Option<Child>>,
}

/// Starts this program anew with private mounts, in which the run's name servers replace the
/// host's. Returns if that has happened already.
///
/// # Errors
/// If the file can't be written, or `unshare` is missing.
pub fn use_own_name_servers(directory: &Path) -> Result<()> {
    if fs::read_to_string("/etc/resolv.conf").is_ok_and(|text| text == RESOLVER) {
        return Ok(());
    }
    let file = directory.join("resolv.conf");
    fs::write(&file, RESOLVER).context("write the resolver's settings")?;
    let mut again = Command::new("unshare");
    again.args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#]);
    Err(again.arg(file).arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).exec()).context("start unshare")
}

impl Conditions {
    /// Applies the conditions to the networks.
    ///
    /// # Errors
    /// If the router doesn't start.
    pub fn start(all: &[Condition], net: &Net) -> Result<Self> {
        let options = all.iter().filter_map(|condition| match condition {
            Condition::Distance => Some("--round-trip-ms=300"),
            Condition::Narrow => Some("--bits-per-second=2000000"),
            Condition::Loss => Some("--loss=0.02"),
            Condition::Mtu | Condition::Lookups | Condition::Syncs => None,
        });
        let mut router = Command::new("ip");
        router.args(["netns", "exec", &net.bridge(), "python3", "-c", include_str!("router.py")]).args(options);
        router.args(net.hosts().map(|host| format!("{}={}", net.namespace(host), net::address(host))));
        let router = router.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let conditions = Self { all: all.to_vec(), router: Mutex::new(Some(router.context("start the router")?)) };
        conditions.set_small_mtu(None)?;
        Ok(conditions)
    }

    /// The run's conditions.
    #[must_use]
    pub fn all(&self) -> &[Condition] {
        &self.all
    }

    /// The extra time of each sync, in microseconds.
    #[must_use]
    pub fn sync_delay_us(&self) -> i64 {
        if self.all.contains(&Condition::Syncs) { 100_000 } else { 0 }
    }

    /// Under [`Condition::Mtu`], makes only this server's links drop large packets. Returns how
    /// many packets all conditions have delayed or dropped so far.
    ///
    /// # Errors
    /// If the router has ended.
    pub fn set_small_mtu(&self, server: Option<u64>) -> Result<u64> {
        let mut router = self.router.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(Child { stdin: Some(input), stdout: Some(output), .. }) = &mut *router else { return Ok(0) };
        let server = server.filter(|_| self.all.contains(&Condition::Mtu));
        let address = server.map(|id| net::address(Host::Machine(Machine::Server(id))).to_string());
        let mut answer = String::new();
        input.write_all((address.unwrap_or_default() + "\n").as_bytes()).context("write to the router")?;
        BufReader::new(output).read_line(&mut answer)?;
        answer.trim().parse().context("the router has ended; it needs python3 and /dev/net/tun")
    }

    /// Writes the files of servers in the private networks, with names if lookups are slow.
    ///
    /// # Errors
    /// If a file can't be written.
    pub fn build(&self, builder: Builder, servers: u8) -> Result<Cluster> {
        let numeric = net::members(servers);
        let builder = builder.environment("RINGFENCE_TRUSTED_NETWORK", "all");
        if !self.all.contains(&Condition::Lookups) {
            return Ok(builder.members(numeric).build()?);
        }
        let named = |member: &MemberSettings| MemberSettings {
            id: member.id,
            client_address: format!("s{}.torture.test:{}", member.id, net::CLIENT_PORT),
            peer_address: format!("s{}.torture.test:{}", member.id, net::PEER_PORT),
        };
        let cluster = builder.members(numeric.iter().map(named).collect()).build()?;
        for (node, member) in cluster.nodes().iter().zip(numeric) {
            let mut settings = node.settings().clone();
            (settings.client_listen, settings.peer_listen) = (member.client_address, member.peer_address);
            settings.save(node.config())?;
        }
        Ok(cluster)
    }
}

impl Drop for Conditions {
    fn drop(&mut self) {
        if let Some(router) = self.router.get_mut().unwrap_or_else(PoisonError::into_inner) {
            // Waiting closes the router's input, which ends it.
            drop(router.wait());
        }
    }
}
