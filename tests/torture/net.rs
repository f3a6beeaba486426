//! Private networks. Each machine has its own network namespace, and all machines are connected to
//! one bridge, which is in a further namespace. The host's network is never touched.

use std::{
    io::Write,
    net::Ipv4Addr,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail};
use ringfence_cluster::settings::MemberSettings;
use ringfence_simulation::history::Machine;

/// The programs that are needed, each with an argument that prints its version.
const PROGRAMS: &[(&str, &str)] =
    &[("ip", "-Version"), ("tc", "-Version"), ("iptables-restore", "--version"), ("iptables-save", "--version")];
/// The name of a machine's network interface.
pub const LINK: &str = "eth0";

/// All servers use the same ports, each at its own address.
pub(crate) const CLIENT_PORT: u16 = 7601;
pub(crate) const PEER_PORT: u16 = 7611;

/// The owner of a network namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// A server or a client, which faults can cut off.
    Machine(Machine),
    /// The watcher, which no fault cuts off.
    Watcher,
}

/// The networks of a run. They exist until [`remove`] is called.
#[derive(Clone, Debug)]
pub struct Net {
    run: String,
    servers: u8,
    clients: u8,
}

/// The reason why private networks are impossible here; `None` if they are possible.
#[must_use]
pub fn why_not() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("not root".to_owned());
    }
    let missing = PROGRAMS.iter().find(|(program, version)| {
        let tried = Command::new(program).arg(version).stdout(Stdio::null()).stderr(Stdio::null()).status();
        !tried.is_ok_and(|status| status.success())
    });
    missing.map(|(program, _)| format!("no {program}"))
}

/// Runs a program until it exits.
///
/// # Errors
/// If the program can't be started, or fails. The error includes the program's output.
pub fn run(words: &[&str], input: &str) -> Result<String> {
    let [program, arguments @ ..] = words else { bail!("no program") };
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("start {program}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).with_context(|| format!("write to {program}"))?;
    }
    let output = child.wait_with_output().with_context(|| format!("wait for {program}"))?;
    if !output.status.success() {
        bail!("{}: {}", words.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn prefix(run: &str) -> String {
    format!("rf-{run}-")
}

impl Net {
    /// Makes networks for these machines and for the watcher.
    ///
    /// # Errors
    /// If a step fails. The caller must then call [`remove`].
    pub fn make(name: &str, servers: u8, clients: u8) -> Result<Self> {
        let net = Self { run: name.to_owned(), servers, clients };
        let bridge = net.bridge();
        run(&["ip", "netns", "add", &bridge], "")?;
        run(&["ip", "-n", &bridge, "-batch", "-"], "link add br0 type bridge\nlink set br0 up\n")?;
        for host in net.hosts() {
            let (own, port, address) = (net.namespace(host), short(host), address(host));
            run(&["ip", "netns", "add", &own], "")?;
            run(
                &["ip", "-n", &own, "-batch", "-"],
                &format!(
                    "link add {LINK} type veth peer name {port} netns {bridge}\naddr add {address}/16 dev {LINK}\n\
                     link set {LINK} up\nlink set lo up\n"
                ),
            )?;
            run(&["ip", "-n", &bridge, "-batch", "-"], &format!("link set {port} master br0\nlink set {port} up\n"))?;
        }
        Ok(net)
    }

    pub(crate) fn hosts(&self) -> impl Iterator<Item = Host> {
        let servers = (1..=u64::from(self.servers)).map(Machine::Server);
        let clients = (1..=u32::from(self.clients)).map(Machine::Client);
        servers.chain(clients).map(Host::Machine).chain([Host::Watcher])
    }

    /// The name of the bridge's namespace.
    pub(crate) fn bridge(&self) -> String {
        format!("{}br", prefix(&self.run))
    }

    /// The namespace's name.
    #[must_use]
    pub fn namespace(&self, host: Host) -> String {
        format!("{}{}", prefix(&self.run), short(host))
    }

    /// The namespace's file.
    #[must_use]
    pub fn file(&self, host: Host) -> PathBuf {
        PathBuf::from("/run/netns").join(self.namespace(host))
    }

    /// The command prefix that runs a program in a host's namespace.
    #[must_use]
    pub fn there(&self, host: Host) -> Vec<String> {
        ["ip", "netns", "exec"].iter().map(|word| (*word).to_owned()).chain([self.namespace(host)]).collect()
    }
}

fn short(host: Host) -> String {
    match host {
        Host::Machine(Machine::Server(id)) => format!("s{id}"),
        Host::Machine(Machine::Client(number)) => format!("c{number}"),
        Host::Watcher => "w".to_owned(),
    }
}

/// A machine's address in the networks of a run.
#[must_use]
pub fn address(host: Host) -> Ipv4Addr {
    let number = |number: u64| u8::try_from(number).unwrap_or(u8::MAX);
    match host {
        Host::Machine(Machine::Server(id)) => Ipv4Addr::new(10, 77, 0, number(id)),
        Host::Machine(Machine::Client(client)) => Ipv4Addr::new(10, 77, 1, number(client.into())),
        Host::Watcher => Ipv4Addr::new(10, 77, 2, 1),
    }
}

/// Returns the member settings for this many servers, with their addresses in the private network.
#[must_use]
pub fn members(servers: u8) -> Vec<MemberSettings> {
    let member = |id: u64| {
        let address = address(Host::Machine(Machine::Server(id)));
        MemberSettings {
            id,
            client_address: format!("{address}:{CLIENT_PORT}"),
            peer_address: format!("{address}:{PEER_PORT}"),
        }
    };
    (1..=u64::from(servers)).map(member).collect()
}

/// Finds the machine with this address.
#[must_use]
pub fn machine_at(address: Ipv4Addr) -> Option<Machine> {
    match address.octets() {
        [10, 77, 0, id] => Some(Machine::Server(id.into())),
        [10, 77, 1, number] => Some(Machine::Client(number.into())),
        _ => None,
    }
}

/// The processes in this run's networks. The run itself has started all of these processes.
#[must_use]
pub fn processes(name: &str) -> Vec<u32> {
    let pids = |namespace: &String| run(&["ip", "netns", "pids", namespace], "").unwrap_or_default();
    let text: String = namespaces(name).iter().map(pids).collect();
    text.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

fn namespaces(name: &str) -> Vec<String> {
    let list = run(&["ip", "netns", "list"], "").unwrap_or_default();
    let names = list.lines().filter_map(|line| line.split_whitespace().next());
    names.filter(|found| found.starts_with(&prefix(name))).map(ToOwned::to_owned).collect()
}

/// Removes all networks of a run, with their interfaces.
pub fn remove(name: &str) {
    for namespace in namespaces(name) {
        if let Err(error) = run(&["ip", "netns", "del", &namespace], "") {
            eprintln!("{error:#}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_identifies_its_machine() {
        for machine in [Machine::Server(5), Machine::Client(16)] {
            assert_eq!(machine_at(address(Host::Machine(machine))), Some(machine));
        }
        assert_eq!(machine_at(address(Host::Watcher)), None);
    }
}
