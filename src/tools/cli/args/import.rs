//! The arguments of `ringfence import`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use ringfence_client::environment::endpoints::{self, Endpoints};
use ringfence_input::typed;

use super::number;
use super::tls::file;

/// The systems that can be imported.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Copy the keys and leases of a running etcd, and keep copying its changes until --switch.
    #[command(after_help = "\
Examples:
  ringfence import etcd --from etcd1:2379,etcd2:2379             copies, then follows the changes
  ringfence import etcd --from etcd1:2379,etcd2:2379 --switch    ends it, once etcd's writers are stopped
  ringfence import etcd --from https://etcd1:2379 --from-cacert ca.pem --from-user root

You can interrupt an import and repeat it: it compares all keys, and copies the missing ones. With --switch it takes over from a
running import. Exit code 0 means that all of etcd's keys are here: start the writers with the new endpoints. While programs still write to etcd or hold its locks, it refuses to end.
It ends by comparing both sides, and fails with INCOMPLETE if the cluster refuses any key.

Keys keep their order by creation. Their versions begin again at 1; `ringfenced restore` of a snapshot keeps those too.

Until the switch, the keys belong to the import, which deletes keys that etcd doesn't have. So it refuses a cluster that has keys, unless you give --replace.

The import first advances the cluster's revisions above those of etcd, so that programs that watch etcd can resume here. While access rules are enforced, that
needs an admin.")]
    Etcd(EtcdArgs),
    /// Copy the nodes of a running ZooKeeper, and keep copying its changes until --switch.
    #[command(after_help = "\
Examples:
  ringfence import zookeeper --from zk1,zk2,zk3             copies, then follows the changes
  ringfence import zookeeper --from zk1,zk2,zk3 --switch    ends it, once the clients are stopped
  ringfence import zookeeper --from zk1:2181/kafka          only /kafka and the nodes below it
  ringfence import zookeeper --from zk1:2281 --from-cacert ca.pem --from-user super

Nodes keep their paths, data, ACLs, versions, times and sequence numbers. Ephemeral nodes aren't
copied. Containers and TTL nodes become persistent. The import changes no node in ZooKeeper.

You can interrupt an import and repeat it. With --switch it takes over from the running one, and
ends once the nodes are equal and no longer change. Then start the clients with the new hosts.

The import deletes nodes that ZooKeeper doesn't have. So it refuses a cluster whose nodes are in
use, unless you give --replace. It advances the cluster's revision beyond ZooKeeper's zxid, which
compacts the cluster's history. While access rules are enforced, it needs an admin.")]
    Zookeeper(ZookeeperArgs),
}

/// The arguments of `import etcd`.
#[derive(Debug, Args)]
pub struct EtcdArgs {
    /// The etcd members to copy from, in the format of --endpoints.
    #[arg(long, value_name = "LIST", value_parser = members)]
    pub from: Endpoints,
    /// Copy only the keys with this prefix, and their leases.
    #[arg(long, value_name = "KEYS", default_value = "")]
    pub prefix: OsString,
    /// Also copy users and roles, without passwords: set those with `ringfence user password`.
    /// Fails if the cluster has one of their names with other rights.
    #[arg(long)]
    pub users: bool,
    /// End the import once all keys are copied. Refused while programs still write to etcd, or
    /// renew the leases of its keys.
    #[arg(long)]
    pub switch: bool,
    /// Switch even if some keys couldn't be copied.
    #[arg(long, requires = "switch")]
    pub allow_incomplete: bool,
    /// Switch even while clients renew leases in etcd. If such a client doesn't move here within
    /// its TTL, its lock can get a second owner.
    #[arg(long, requires = "switch")]
    pub allow_held: bool,
    /// How long --switch waits until no lease has been renewed for half of its TTL.
    #[arg(long, value_name = "DURATION", default_value = "45s", value_parser = super::duration)]
    pub wait: std::time::Duration,
    /// Replace the cluster's keys with the keys from etcd.
    #[arg(long)]
    pub replace: bool,
    /// CAs of etcd's certificates, a PEM file; enables TLS for connections to etcd.
    #[arg(long, value_name = "FILE", value_parser = file("--from-cacert"))]
    pub from_cacert: Option<PathBuf>,
    /// This client's certificate for etcd, a PEM file.
    #[arg(long, value_name = "FILE", requires_all = ["from_cacert", "from_cert_key"], value_parser = file("--from-cert"))]
    pub from_cert: Option<PathBuf>,
    /// The certificate's key, a PEM file.
    #[arg(long, value_name = "FILE", requires = "from_cert", value_parser = file("--from-cert-key"))]
    pub from_cert_key: Option<PathBuf>,
    /// The user that logs in to etcd, if etcd requires a login. This user must be able to read all
    /// of the keys.
    #[arg(long, value_name = "NAME")]
    pub from_user: Option<String>,
    /// Read that user's password from this file, `-` for standard input, instead of asking for it.
    #[arg(long, value_name = "FILE", requires = "from_user", value_parser = file("--from-password-file"))]
    pub from_password_file: Option<PathBuf>,
}

fn members(text: &str) -> Result<Endpoints, String> {
    endpoints::parse(text).map_err(|error| error.describe("--from"))
}

/// The arguments of `import zookeeper`.
#[derive(Debug, Args)]
pub struct ZookeeperArgs {
    /// The connect string: hosts with optional ports (2181), then an optional path.
    #[arg(long, value_name = "HOSTS", value_parser = ensemble)]
    pub from: Ensemble,
    /// End the import once all nodes are copied. Refused while the nodes still change, or while
    /// clients hold ephemeral nodes.
    #[arg(long)]
    pub switch: bool,
    /// Switch even if some nodes or ACLs couldn't be copied. If such nodes may hide ephemeral
    /// nodes, --allow-ephemeral is needed too.
    #[arg(long, requires = "switch")]
    pub allow_incomplete: bool,
    /// Switch even while clients hold ephemeral nodes, or unreadable nodes may hide ephemeral ones.
    /// A lock held through such a node can then get a second owner.
    #[arg(long, requires = "switch")]
    pub allow_ephemeral: bool,
    /// How long --switch waits for ephemeral nodes to disappear. ZooKeeper's sessions last up to
    /// 40s.
    #[arg(long, value_name = "DURATION", default_value = "45s", value_parser = super::duration)]
    pub wait: std::time::Duration,
    /// Discard the nodes that the cluster has at this path.
    #[arg(long)]
    pub replace: bool,
    /// Maximum number of nodes to read each second, 1 to 1000000.
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = number::<u32>(1..=1_000_000))]
    pub rate: u32,
    /// CAs of ZooKeeper's certificates, a PEM file; enables TLS for connections to ZooKeeper.
    #[arg(long, value_name = "FILE", value_parser = file("--from-cacert"))]
    pub from_cacert: Option<PathBuf>,
    /// This client's certificate for ZooKeeper, a PEM file.
    #[arg(long, value_name = "FILE", requires_all = ["from_cacert", "from_cert_key"], value_parser = file("--from-cert"))]
    pub from_cert: Option<PathBuf>,
    /// The certificate's key, a PEM file.
    #[arg(long, value_name = "FILE", requires = "from_cert", value_parser = file("--from-cert-key"))]
    pub from_cert_key: Option<PathBuf>,
    /// A digest user with READ and ADMIN on the nodes, such as the superuser. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub from_user: Vec<String>,
    /// Read each user's password from a file, `-` for standard input, instead of asking for it.
    #[arg(long, value_name = "FILE", requires = "from_user", value_parser = file("--from-password-file"))]
    pub from_password_file: Vec<PathBuf>,
}

/// A ZooKeeper connect string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ensemble {
    /// At least one `host:port`.
    pub hosts: Vec<String>,
    /// The chroot, or `/`.
    pub path: String,
}

fn ensemble(text: &str) -> Result<Ensemble, String> {
    let wrong = |why: &str| format!("{why}; write for example zk1:2181,zk2:2181/kafka");
    let text = typed::value(text, typed::variable).map_err(|why| format!("it {why}"))?;
    let text = match text.split_once("://") {
        Some((scheme, rest)) if ["zk", "zookeeper"].contains(&scheme.to_lowercase().as_str()) => rest,
        Some(_) => return Err(wrong("ZooKeeper's hosts have no scheme (--from-cacert switches TLS on)")),
        None => &text,
    };
    let (list, path) = text.split_once('/').unwrap_or((text, ""));
    let path = path.trim_end_matches('/');
    if path.contains(',') {
        return Err(wrong("the path comes once, after the last host"));
    }
    if !path.is_empty() && path.split('/').any(|name| matches!(name, "" | "." | "..")) {
        return Err(wrong("the path has an empty or relative part"));
    }
    let with_port = |host: &str| {
        let has_port = (host.contains(':') && !host.ends_with(']')) || host.bytes().all(|byte| byte.is_ascii_digit());
        if has_port { host.to_lowercase() } else { format!("{}:2181", host.to_lowercase()) }
    };
    let list = Vec::from_iter(list.split([',', ';', '"', '\'']).flat_map(str::split_whitespace).map(with_port));
    let urls = endpoints::parse(&list.join(",")).map_err(|_| wrong("a host or port is missing or invalid"))?;
    let hosts = urls.0.iter().map(|url| url.trim_start_matches("http://").to_owned()).collect();
    Ok(Ensemble { hosts, path: format!("/{path}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_strings_are_read_as_people_write_them() {
        let clean = Ensemble { hosts: vec!["a:2181".into(), "[::1]:2181".into()], path: "/App/x".into() };
        for text in ["a:2181,[::1]:2181/App/x", " A, [::1]/App/x/\r", "\"a;[::1]/App/x\"", "zk://a,[::1]/App/x"] {
            assert_eq!(ensemble(text).as_ref(), Ok(&clean), "{text:?}");
        }
        for text in ["", "/x", "a:port", "a/x,b/x", "a//x", "a/..", "https://a"] {
            assert!(ensemble(text).is_err(), "{text:?}");
        }
    }
}
