//! The keys: one table from which the file, the flags, the environment, the help and the
//! documentation's test all come.

/// A key of the configuration.
#[derive(Debug)]
pub struct Key {
    /// The name in the file. The flag is `--` and the name with dashes, the variable `RINGFENCE_`
    /// and the name in capitals.
    pub name: &'static str,
    /// How a value looks, for the help.
    pub form: &'static str,
    /// The key's help text, in one sentence.
    pub help: &'static str,
    /// The name in earlier releases, which still works in the file, as a flag and as a variable.
    pub old_name: Option<&'static str>,
}

impl Key {
    /// The same key under its old name.
    pub fn old(&self) -> Option<Self> {
        self.old_name.map(|name| key(name, self.form, self.help))
    }

    /// The flag, without the dashes before it.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// The environment's variable.
    pub fn variable(&self) -> String {
        format!("RINGFENCE_{}", self.name.to_ascii_uppercase())
    }
}

const fn key(name: &'static str, form: &'static str, help: &'static str) -> Key {
    Key { name, form, help, old_name: None }
}

/// All keys, in the order in which they are shown.
pub const KEYS: &[Key] = &[
    key("cluster", "NAME", "Name of the cluster, the same on all members; members and data of another one are refused"),
    key("node_id", "NUMBER", "This member's number in the cluster; never one that another member had before"),
    key("data_dir", "DIRECTORY", "Where the log and the snapshots are; relative to where the server is started"),
    key("client_listen", "IP:PORT", "Where to listen for clients"),
    key("client_address", "HOST:PORT", "Where clients find this member, if that isn't client_listen"),
    key("peer_listen", "IP:PORT", "Where to listen for the other members"),
    key("peer_address", "HOST:PORT", "Where the other members find this one, if that isn't peer_listen"),
    key("client_tls_cert", "FILE", "Certificate for clients, PEM; with it and its key the client port has TLS alone"),
    key("client_tls_key", "FILE", "Its key, PEM"),
    key("client_tls_ca", "FILE", "CAs of clients' certificates, PEM; with it clients must present one"),
    key(
        "peer_tls_cert",
        "FILE",
        "Certificate for the other members, PEM; with it, its key and the CA members speak TLS alone",
    ),
    key("peer_tls_key", "FILE", "Its key, PEM"),
    key("peer_tls_ca", "FILE", "CAs of the members' certificates, PEM"),
    key("jwt_keys", "FILE", "Public keys of whoever gives tokens (JWT): PEM, or a JWKS document"),
    key("jwt_issuer", "TEXT", "Who gives them, as they say (iss)"),
    key("jwt_audience", "TEXT", "For whom they are, as they say (aud)"),
    key("jwt_algorithms", "NAME,…", "How they may be signed; all ways with public keys unless given"),
    Key {
        old_name: Some("http_listen"),
        ..key("metrics_listen", "IP:PORT", "Where to answer /livez, /readyz and /metrics; nowhere unless given")
    },
    key("http_names", "NAMES", "Further names under which browsers find this member, parted by commas"),
    key(
        "http_origins",
        "ORIGINS",
        "Sites whose pages may use the HTTP API, such as https://ops.example.org, parted by commas",
    ),
    key("zookeeper_listen", "IP:PORT", "Where to listen for ZooKeeper clients, without TLS; off unless given"),
    key("zookeeper_tls_listen", "IP:PORT", "The same with TLS, using the client port's certificate and CAs"),
    key(
        "zookeeper_reads",
        "local|linearizable",
        "Whether ZooKeeper clients may read stale data, as in ZooKeeper, or never",
    ),
    key("zookeeper_timeout_ms_min", "MS", "Shortest session timeout that a ZooKeeper client gets"),
    key("zookeeper_timeout_ms_max", "MS", "Longest session timeout that a ZooKeeper client gets"),
    key("zookeeper_request_bytes_max", "BYTES", "Longest request of a ZooKeeper client, as jute.maxbuffer"),
    key("zookeeper_container_ms", "MS", "How long a container node outlives its last child"),
    key("zookeeper_hard_quotas", "BOOL", "Whether ZooKeeper's hard quotas refuse writes, or only warn"),
    key("zookeeper_super_digest", "USER:HASH", "The digest login that passes every ACL, as ZooKeeper's superDigest"),
    key("zookeeper_sasl_jaas", "FILE", "JAAS file whose section Server has the users for SASL DIGEST-MD5"),
    key("zookeeper_sasl_superusers", "NAMES", "The SASL users that pass every ACL, separated by commas"),
    key("zookeeper_x509_superuser", "SUBJECT", "The subject of the certificate that passes every ACL"),
    key("zookeeper_ensemble_names", "NAMES", "The names that a ZooKeeper client may expect of this cluster"),
    key("redis_listen", "IP:PORT", "Where to listen for Redis clients, without TLS; off unless given"),
    key("redis_tls_listen", "IP:PORT", "The same with TLS, using the client port's certificate and CAs"),
    key("redis_flush", "BOOL", "Whether Redis clients may delete all their keys with FLUSHDB and FLUSHALL"),
    key("join", "BOOL", "Wait to be added to a running cluster, instead of founding one"),
    key(
        "members",
        "ID=CLIENT/PEER,…",
        "Who founds the cluster; in the file a list of tables with id, client_address and peer_address",
    ),
    key("founding_wait_ms", "MS", "How long a lone founder with an empty disk listens for an existing cluster"),
    key("found_without", "ID,…", "Founders that never ran, and won't soon: the others found the cluster without them"),
    key("heartbeat_ms", "MS", "How often a leader that has nothing to say is heard"),
    key("election_timeout_ms_min", "MS", "Shortest silence of the leader after which a member stands for election"),
    key("election_timeout_ms_max", "MS", "Longest such silence; each member draws its own between the two"),
    key("snapshot_entries", "NUMBER", "A snapshot is written after so many log entries"),
    key("snapshot_bytes", "BYTES", "A snapshot is also written after so many bytes of log entries"),
    key("keep_entries", "NUMBER", "So many entries before a snapshot stay in the log, for members that lag a little"),
    key(
        "disk_reserve_bytes",
        "BYTES",
        "With less room on the disk than this, no more writes are taken until there is room",
    ),
    key("history_bytes", "BYTES", "Old versions of keys are kept as long as all of them take no more than this"),
    key(
        "state_bytes_max",
        "BYTES",
        "Keys are refused that would make the state take more memory; by default what the member with the least memory bears",
    ),
    key("requests_per_second_each", "NUMBER", "Reads and writes that this member does in a second for each who asks"),
    key("watches_each", "NUMBER", "Watches that this member has open for each who asks"),
    key("keys_each", "NUMBER", "Keys that there may be where somebody's roles let it write"),
    key("bytes_each", "BYTES", "What these keys and their values may take"),
    key("audit_log", "FILE|stderr", "Where to write who did what, a line of JSON each; nowhere unless given"),
    key("slow_request_ms", "MS", "Writes and reads that take longer are logged, with where their time went; 0: none"),
    key(
        "otlp_endpoint",
        "URL",
        "Collector that traces are sent to (OTLP over gRPC), such as http://127.0.0.1:4317; OTEL_EXPORTER_OTLP_ENDPOINT says the same",
    ),
    key("traces_per_second", "NUMBER", "Requests that begin a trace in a second, if they belong to none; 0: none does"),
    key("log_format", "text|json", "Form of the logs on standard error"),
    key("log_level", "LEVEL", "error, warn, info, debug, trace, or directives such as info,ringfence_server=debug"),
];

/// The key of this name.
pub fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name || key.old_name == Some(name))
}

/// Returns the variable that `name` misspells, if they differ only in case, `_`, `-` and `.`.
pub fn misspelt_variable(name: &str) -> Option<String> {
    let letters = |name: &str| name.replace(['_', '-', '.'], "").to_ascii_uppercase();
    let old = KEYS.iter().filter_map(Key::old).map(|key| key.variable());
    let meant = KEYS.iter().map(Key::variable).chain(old).find(|variable| letters(variable) == letters(name));
    meant.filter(|variable| variable != name)
}

/// The key whose name is most like this one, if one is like it at all.
pub fn nearest(name: &str) -> Option<&'static str> {
    let like = name.to_ascii_lowercase().replace('-', "_");
    KEYS.iter()
        .map(|key| (distance(&like, key.name), key.name))
        .filter(|(distance, known)| *distance <= known.len() / 3)
        .min()
        .map(|(_, known)| known)
}

/// Levenshtein's distance, in bytes: names are ASCII.
fn distance(left: &str, right: &str) -> usize {
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.bytes().enumerate() {
        let mut diagonal = i;
        let mut before = i + 1;
        for (cell, b) in row.iter_mut().skip(1).zip(right.bytes()) {
            let changed = diagonal + usize::from(a != b);
            diagonal = *cell;
            before = changed.min(*cell + 1).min(before + 1);
            *cell = before;
        }
        if let Some(first) = row.first_mut() {
            *first = i + 1;
        }
    }
    row.last().copied().unwrap_or_default()
}
