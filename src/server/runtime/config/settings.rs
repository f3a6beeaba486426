//! The settings of a server: complete, validated and consistent.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use ringfence_consensus::Member;
use ringfence_listen::TlsFiles;
use ringfence_raft::{DataPlace, NodeSettings, free_space::volume_bytes};
use ringfence_service::{AuditLog, JwtSettings, key_history::KEY_RECORD_BYTES, quotas::Most};

use super::{
    error::ConfigError,
    log_format::LogFormat,
    read::{NODE_ID_MAX, Reader},
    source::Values,
    trusted_network::TrustedNetwork,
};

/// The default size of the history of old key versions. It covers half an hour at a hundred small
/// writes a second.
const HISTORY_BYTES: u64 = 64 << 20;

/// The default threshold for slow requests: about the length of an election, and longer than a
/// healthy disk or network takes.
const SLOW_REQUEST_MS: u64 = 1000;

/// A year. An operator who wants fewer checks can switch them off.
const SCRUB_INTERVAL_MS_MAX: u64 = 365 * 24 * 3_600_000;

/// A lone founder with an empty disk waits for this many election timeouts before it founds a
/// cluster. This member may have led a larger cluster before it lost its disk. In that case, the
/// other members need time to elect a new leader, which then contacts this member.
const FOUNDING_WAIT_ELECTIONS: u64 = 6;

/// A server's complete configuration. `docs/configuration.md` describes the keys.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The cluster's name.
    pub cluster: String,
    /// The raft node's settings: its identity, data location and peer communication.
    pub node: NodeSettings,
    /// Returns the revision at which a new cluster starts. It is called at the founding, which may
    /// come long after the start.
    pub first_revision: Option<fn() -> u64>,
    /// Where to listen for clients.
    pub client_listen: SocketAddr,
    /// The client port's TLS files, if it uses TLS. Ignored in simulation.
    pub client_tls: Option<TlsFiles>,
    /// Whether a client may connect without a certificate, although `client_tls` has CAs.
    pub has_optional_certificates: bool,
    /// The callers that need prove nothing.
    pub trusted_network: TrustedNetwork,
    /// Whether `trusted_network` is `"none"` by choice, and not by default. The operator then
    /// expects a port on loopback to refuse other users.
    pub has_chosen_none: bool,
    /// An external JWT issuer whose tokens are accepted in addition to the cluster's own tokens.
    /// Ignored in simulation.
    pub jwt: Option<JwtSettings>,
    /// The address for health checks and metrics over HTTP.
    pub metrics_listen: Option<SocketAddr>,
    /// Host names that browsers may use for this member, in addition to the members' own names.
    pub http_names: Vec<String>,
    /// The origins whose web pages may use the HTTP API.
    pub http_origins: Vec<String>,
    /// The ports and options for ZooKeeper's clients.
    pub zookeeper: ringfence_zookeeper::Settings,
    /// The ports and options for Redis' clients.
    pub redis: ringfence_redis::Settings,
    /// Whether to wait to be added to a running cluster, instead of founding one.
    pub join: bool,
    /// The founding members. The list is ignored, and may be empty, if `join` is set or the
    /// member's data already belongs to a cluster.
    pub members: Vec<Member>,
    /// Maximum size of the history of old key versions, in bytes.
    pub history_bytes: u64,
    /// Maximum size of this member's lasting record of keys, in bytes.
    pub key_record_bytes: u64,
    /// Maximum memory for the state, in bytes. If `None`, the limit is derived from this member's
    /// memory.
    pub state_bytes_max: Option<u64>,
    /// This member's per-caller limits.
    pub most_each: Most,
    /// Where the audit trail is written. Ignored in simulation.
    pub audit_log: Option<AuditLog>,
    /// The jobs whose last success is a metric.
    pub monitored_jobs: Vec<ringfence_service::MonitoredJob>,
    /// Writes and reads that take longer than this are logged. 0 turns that logging off. Ignored in
    /// simulation.
    pub slow_request_ms: u64,
    /// The collector that traces are sent to. The `ringfenced` binary sets up the exporter.
    pub otlp_endpoint: Option<String>,
    /// How many traces to start per second for requests that have no trace id. Ignored in
    /// simulation.
    pub traces_per_second: u32,
    /// The number that sizes all pools of threads, unless the CPUs do. Ignored in simulation.
    pub threads: Option<usize>,
    /// The format of the logs.
    pub log_format: LogFormat,
    /// The log filter: a level or directives.
    pub log_level: String,
}

impl Settings {
    /// Creates default settings for a member that founds a cluster alone. For a cluster with
    /// several members, set [`Settings::members`] afterwards.
    pub fn new(
        cluster: &str,
        node_id: u64,
        client_listen: SocketAddr,
        peer_listen: SocketAddr,
        data: DataPlace,
    ) -> Self {
        let mut node = NodeSettings::new(Self::cluster_id_of(cluster), node_id, peer_listen, data);
        node.client_address = client_listen.to_string();
        let founder = Member {
            id: node_id,
            client_address: node.client_address.clone(),
            peer_address: node.peer_address.clone(),
            voter: true,
        };
        Self {
            cluster: cluster.to_owned(),
            node,
            first_revision: None,
            client_listen,
            client_tls: None,
            has_optional_certificates: false,
            trusted_network: TrustedNetwork::None,
            has_chosen_none: true,
            jwt: None,
            metrics_listen: None,
            http_names: Vec::new(),
            http_origins: Vec::new(),
            zookeeper: ringfence_zookeeper::Settings::default(),
            redis: ringfence_redis::Settings::default(),
            join: false,
            members: vec![founder],
            history_bytes: HISTORY_BYTES,
            key_record_bytes: KEY_RECORD_BYTES,
            state_bytes_max: None,
            most_each: Most::default(),
            audit_log: None,
            monitored_jobs: Vec::new(),
            slow_request_ms: SLOW_REQUEST_MS,
            otlp_endpoint: None,
            traces_per_second: 0,
            threads: None,
            log_format: LogFormat::Text,
            log_level: "info".to_owned(),
        }
    }

    /// Builds the settings from these values.
    ///
    /// # Errors
    /// All problems found, each with its key, its origin and the acceptable values.
    pub fn from_values(values: &Values) -> Result<Self, ConfigError> {
        let mut reader = Reader::new(values);
        let settings = Self::read(&mut reader);
        if reader.problems.is_empty() {
            settings.check(&mut reader);
        }
        reader.problems.into_result()?;
        Ok(settings)
    }

    /// Reads every value, even after an error, so that all problems are reported. If there is a
    /// problem, the result may hold placeholders and must not be used.
    fn read(reader: &mut Reader<'_>) -> Self {
        let cluster = required(reader, "cluster", "a name, the same on all members", Reader::cluster);
        let node_id = required(reader, "node_id", "a whole number that is unique to this member", |reader| {
            reader.number("node_id", 1..=NODE_ID_MAX, "")
        });
        let data_dir = required(reader, "data_dir", "a directory that only this member uses", Reader::data_dir);
        let listen = "an IP address and a port";
        let client_listen = required(reader, "client_listen", listen, |reader| reader.listen("client_listen"));
        let peer_listen = required(reader, "peer_listen", listen, |reader| reader.listen("peer_listen"));

        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let (client, peer) = (client_listen.unwrap_or(nowhere), peer_listen.unwrap_or(nowhere));
        let data = DataPlace::Directory(data_dir.unwrap_or_default());
        let mut settings = Self::new(&cluster.unwrap_or_default(), node_id.unwrap_or_default(), client, peer, data);

        let client_address = reader.address("client_address");
        let peer_address = reader.address("peer_address");
        settings.client_tls = reader.tls("client", false);
        settings.has_optional_certificates = reader.optional_certificates();
        settings.node.peer_tls = reader.tls("peer", true);
        let trusted = reader.parsed("trusted_network", "\"none\", \"peers\" or \"all\"", TrustedNetwork::parse);
        settings.trusted_network = trusted.unwrap_or_default();
        settings.has_chosen_none = trusted == Some(TrustedNetwork::None);
        settings.jwt = super::jwt::read(reader);
        settings.metrics_listen = reader.listen("metrics_listen");
        settings.http_names = reader.names("http_names").unwrap_or_default();
        settings.http_origins = reader.origins("http_origins").unwrap_or_default();
        settings.zookeeper = super::zookeeper::read(reader);
        let (listen, tls_listen) = reader.ports("redis_listen", "redis_tls_listen");
        let flush = reader.flag("redis_flush").unwrap_or_default();
        let idle_ms =
            reader.number("redis_idle_ms", 0..=86_400_000, " of milliseconds").unwrap_or(settings.redis.idle_ms);
        settings.redis = ringfence_redis::Settings { listen, tls_listen, flush, idle_ms };
        settings.join = reader.flag("join").unwrap_or(settings.join);
        settings.members = reader.members().unwrap_or_default();
        // If `members` lists this member, its addresses default to the ones in that list.
        let own = settings.members.iter().find(|member| member.id == settings.node.id).cloned();
        let own_client = own.as_ref().map(|own| own.client_address.clone());
        let own_peer = own.map(|own| own.peer_address);
        settings.node.client_address = client_address.or(own_client).unwrap_or(settings.node.client_address);
        settings.node.peer_address = peer_address.or(own_peer).unwrap_or(settings.node.peer_address);

        let node = &mut settings.node;
        node.found_without = reader.found_without().unwrap_or_default();
        let mut ms = |key, range| reader.number(key, range, " of milliseconds");
        let founding_wait_ms = ms("founding_wait_ms", 0..=3_600_000);
        node.heartbeat_ms = ms("heartbeat_ms", 10..=10_000).unwrap_or(node.heartbeat_ms);
        node.election_timeout_ms_min =
            ms("election_timeout_ms_min", 30..=60_000).unwrap_or(node.election_timeout_ms_min);
        node.election_timeout_ms_max =
            ms("election_timeout_ms_max", 31..=120_000).unwrap_or(node.election_timeout_ms_max);
        let scrub_interval_ms = ms("scrub_interval_ms", 0..=SCRUB_INTERVAL_MS_MAX);
        node.scrub_interval = scrub_interval_ms.map_or(node.scrub_interval, Duration::from_millis);
        let elections_ms = FOUNDING_WAIT_ELECTIONS * node.election_timeout_ms_max;
        node.listens_before_founding = Duration::from_millis(founding_wait_ms.unwrap_or(elections_ms));
        node.leader_priority = reader.number("leader_priority", 0..=100, "").map_or(0, |priority| priority as u32);
        let snapshot_entries = reader.number("snapshot_entries", 100..=1_000_000_000, "");
        node.snapshot_entries = snapshot_entries.unwrap_or(node.snapshot_entries);
        node.snapshot_scaling.entries = snapshot_entries.is_none();
        let snapshot_bytes = reader.number("snapshot_bytes", 1 << 20..=1 << 40, " of bytes");
        node.keep_entries = reader.number("keep_entries", 0..=1_000_000_000, "").unwrap_or(node.keep_entries);
        node.disk_reserve_bytes =
            reader.number("disk_reserve_bytes", 1 << 20..=1 << 40, " of bytes").unwrap_or(node.disk_reserve_bytes);
        node.self_repair = reader.flag("self_repair").unwrap_or(node.self_repair);
        let history_bytes = reader.number("history_bytes", 1 << 20..=1 << 40, " of bytes");
        let key_record_bytes = reader.number("key_record_bytes", 1 << 20..=1 << 32, " of bytes");
        settings.fit_volume(snapshot_bytes, history_bytes, key_record_bytes);
        settings.state_bytes_max = reader.number("state_bytes_max", 1 << 20..=1 << 50, " of bytes");
        settings.most_each = reader.most_each();
        settings.audit_log = reader.audit_log();
        settings.monitored_jobs = reader.monitored_jobs().unwrap_or_default();
        settings.slow_request_ms =
            reader.number("slow_request_ms", 0..=3_600_000, " of milliseconds").unwrap_or(settings.slow_request_ms);
        settings.otlp_endpoint = reader.otlp_endpoint();
        settings.traces_per_second = reader.number("traces_per_second", 0..=500, "").map_or(0, |number| number as u32);
        settings.threads = reader.number("threads", 1..=256, "").map(|number| number as usize);
        settings.log_format = reader.log_format().unwrap_or(settings.log_format);
        settings.log_level = reader.log_level().unwrap_or(settings.log_level);
        settings
    }

    /// Sets the sizes that decide the disk usage. Their defaults shrink on a small volume, and
    /// the default of `snapshot_bytes` grows with the state only up to the same share.
    ///
    /// The log's file takes about seven times `snapshot_bytes`. The history is in up to three
    /// snapshots, and in files of its own. So these shares leave almost half for the keys.
    fn fit_volume(&mut self, snapshot_bytes: Option<u64>, history_bytes: Option<u64>, key_record_bytes: Option<u64>) {
        let usable =
            volume_bytes(&self.node.data).map_or(u64::MAX, |all| all.saturating_sub(self.node.disk_reserve_bytes));
        let share = |parts: u64| ((usable / parts) >> 20).max(1) << 20;
        self.node.snapshot_bytes = snapshot_bytes.unwrap_or(self.node.snapshot_bytes.min(share(32)));
        self.node.snapshot_scaling.bytes = snapshot_bytes.is_none();
        self.node.snapshot_scaling.bytes_max = share(32);
        self.history_bytes = history_bytes.unwrap_or(self.history_bytes.min(share(12)));
        self.key_record_bytes = key_record_bytes.unwrap_or(self.key_record_bytes.min(share(32)));
    }

    /// Checks that the values are consistent with each other.
    fn check(&self, reader: &mut Reader<'_>) {
        self.check_addresses(reader);
        self.check_members(reader);
        #[cfg(not(madsim))]
        {
            super::tls::check(self.client_tls.as_ref(), &self.node, reader);
            super::jwt::check(self.jwt.as_ref(), reader);
        }
        let (min, max) = (self.node.election_timeout_ms_min, self.node.election_timeout_ms_max);
        // Allow for one lost and one late heartbeat before a follower starts an election.
        let least = self.node.heartbeat_ms.saturating_mul(3);
        if min < least {
            let what = format!(
                "is {min}; it must be at least three times heartbeat_ms ({}), so {least}",
                self.node.heartbeat_ms
            );
            reader.bad("election_timeout_ms_min", what);
        }
        // Without a range to pick timeouts from, the members would split their votes again and
        // again.
        if max <= min {
            reader
                .bad("election_timeout_ms_max", format!("is {max}; it must be above election_timeout_ms_min ({min})"));
        }
    }

    fn check_addresses(&self, reader: &mut Reader<'_>) {
        let ports = [
            ("client_listen", Some(self.client_listen)),
            ("peer_listen", Some(self.node.peer_listen)),
            ("metrics_listen", self.metrics_listen),
            ("zookeeper_listen", self.zookeeper.listen),
            ("zookeeper_tls_listen", self.zookeeper.tls_listen),
            ("redis_listen", self.redis.listen),
            ("redis_tls_listen", self.redis.tls_listen),
        ];
        for (index, (key, address)) in ports.iter().enumerate() {
            for (other, _) in ports.iter().take(index).filter(|(_, other)| address.is_some() && other == address) {
                reader.bad(key, format!("is the same as {other}; each needs a port of its own"));
            }
        }
        for (key, listen, address) in [
            ("client_address", self.client_listen, &self.node.client_address),
            ("peer_address", self.node.peer_listen, &self.node.peer_address),
        ] {
            if *address == listen.to_string() && listen.ip().is_unspecified() {
                let from = key.replace("address", "listen");
                reader.missing(
                    key,
                    &format!("host:port, since others can't connect to {listen}, on which {from} listens"),
                );
            }
        }
    }

    fn check_members(&self, reader: &mut Reader<'_>) {
        let mut seen = std::collections::BTreeMap::new();
        for member in &self.members {
            let names = [
                format!("id {}", member.id),
                format!("the address {}", member.client_address),
                format!("the address {}", member.peer_address),
            ];
            for name in names {
                if seen.insert(name.clone(), ()).is_some() {
                    reader.bad("members", format!("has {name} twice; each must be unique"));
                }
            }
        }
        if self.join {
            return;
        }
        let Some(own) = self.members.iter().find(|member| member.id == self.node.id) else {
            return self.not_a_member(reader);
        };
        let without = &self.node.found_without;
        if let Some(unknown) = without.iter().find(|id| !seen.contains_key(&format!("id {id}"))) {
            reader.bad("found_without", format!("has {unknown}, which isn't among members"));
        } else if without.len() * 2 >= self.members.len() {
            reader.bad("found_without", "leaves no majority of members, which is needed to found a cluster".to_owned());
        }
        for (key, own, given) in [
            ("client_address", &own.client_address, &self.node.client_address),
            ("peer_address", &own.peer_address, &self.node.peer_address),
        ] {
            if own != given {
                let what =
                    format!("is {given:?}, and members says {own:?} for node {}; they must be equal", self.node.id);
                reader.bad(key, what);
            }
        }
    }

    fn not_a_member(&self, reader: &mut Reader<'_>) {
        if self.members.is_empty() {
            // `members` is needed only to found a cluster. A member with a snapshot already knows
            // its cluster, and a restored member has a snapshot from the start.
            if self.has_snapshot() {
                return;
            }
            let what = "the list of all founding members, this one included; or set join = true to wait until this member is added";
            reader.missing("members", what);
            // A restored member's disk may not be mounted yet.
            reader.problems.last_may_pass();
        } else {
            let ids: Vec<_> = self.members.iter().map(|member| member.id.to_string()).collect();
            let what = format!(
                "is {}, which isn't among members ({}); correct one of them, or set join = true to wait until this member is added",
                self.node.id,
                ids.join(", ")
            );
            reader.bad("node_id", what);
        }
    }

    fn has_snapshot(&self) -> bool {
        let place = self.data_dir().map(|directory| directory.join("snapshots"));
        place.and_then(|place| std::fs::read_dir(place).ok()).is_some_and(|mut files| files.next().is_some())
    }

    /// Returns the id of the cluster with this name. The id is a hash of the name, and is never 0.
    pub fn cluster_id_of(name: &str) -> u64 {
        // The hash is FNV-1a. It must never change, because data directories store the id.
        let hash = name
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        hash.max(1)
    }

    /// The data directory; `None` where the disk is simulated.
    pub fn data_dir(&self) -> Option<&PathBuf> {
        match &self.node.data {
            DataPlace::Directory(path) => Some(path),
            DataPlace::Memory(_) => None,
        }
    }
}

fn required<'a, T>(
    reader: &mut Reader<'a>,
    key: &str,
    what: &str,
    read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Option<T> {
    if reader.values.get(key).is_none() {
        reader.missing(key, what);
        return None;
    }
    read(reader)
}
