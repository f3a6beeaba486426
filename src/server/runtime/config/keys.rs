//! The table of configuration keys. It defines the file's keys, the flags, the environment
//! variables and the help, and a test checks the documentation against the table.

/// A key of the configuration.
#[derive(Debug)]
pub struct Key {
    /// The key's name in the file. The flag is the name with dashes, and the environment variable
    /// is `RINGFENCE_` plus the name in capitals.
    pub name: &'static str,
    /// The placeholder for the value in the help, such as `FILE`.
    pub form: &'static str,
    /// The key's help text, in one sentence.
    pub help: &'static str,
}

impl Key {
    /// Returns the flag's name, without the leading `--`.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Returns the name of the key's environment variable.
    pub fn variable(&self) -> String {
        format!("RINGFENCE_{}", self.name.to_ascii_uppercase())
    }
}

const fn key(name: &'static str, form: &'static str, help: &'static str) -> Key {
    Key { name, form, help }
}

/// All keys, in the order in which they are shown.
pub const KEYS: &[Key] = &[
    key("cluster", "NAME", "Cluster name, the same on all members; members and data of other clusters are refused"),
    key("node_id", "NUMBER", "This member's id; never reuse the id of an earlier member"),
    key("data_dir", "DIRECTORY", "Directory for the log and snapshots, absolute or relative to the working directory"),
    key("client_listen", "IP:PORT", "Address to listen on for clients"),
    key("client_address", "HOST:PORT", "Address advertised to clients, if it differs from client_listen"),
    key("peer_listen", "IP:PORT", "Address to listen on for the other members"),
    key("peer_address", "HOST:PORT", "Address advertised to the other members, if it differs from peer_listen"),
    key(
        "trusted_network",
        "none|peers|all",
        "Callers that need prove nothing: \"peers\" on the peer port, or \"all\" on every port while roles are off",
    ),
    key("client_tls_cert", "FILE", "Certificate of the client port (PEM); if set, the port requires TLS"),
    key("client_tls_key", "FILE", "Private key for client_tls_cert (PEM)"),
    key(
        "client_tls_ca",
        "FILE",
        "CA certificates (PEM); if set, clients must present a certificate from one of these CAs",
    ),
    key(
        "client_certificates",
        "required|optional",
        "With client_tls_ca: \"optional\" also accepts clients without a certificate, such as those with passwords",
    ),
    key(
        "peer_tls_cert",
        "FILE",
        "Certificate of the peer port (PEM); if set, the port requires TLS. Needs peer_tls_key and peer_tls_ca",
    ),
    key("peer_tls_key", "FILE", "Private key for peer_tls_cert (PEM)"),
    key("peer_tls_ca", "FILE", "CA certificates that verify the members' certificates (PEM)"),
    key("jwt_keys", "FILE", "Public keys of the JWT issuer: PEM or a JWKS document"),
    key("jwt_issuer", "TEXT", "Required JWT issuer (iss)"),
    key("jwt_audience", "TEXT", "Required JWT audience (aud)"),
    key("jwt_algorithms", "NAME,…", "Allowed JWT signature algorithms; by default all supported public-key algorithms"),
    key("metrics_listen", "IP:PORT", "Address to serve /livez, /readyz and /metrics on; off by default"),
    key("http_names", "NAMES", "Extra host names that browsers may use for this member, separated by commas"),
    key(
        "http_origins",
        "ORIGINS",
        "Sites whose pages may use the HTTP API, such as https://ops.example.org, separated by commas",
    ),
    key("zookeeper_listen", "IP:PORT", "Address to listen on for ZooKeeper clients, without TLS; off by default"),
    key(
        "zookeeper_tls_listen",
        "IP:PORT",
        "Address to listen on for ZooKeeper clients with TLS, using the client port's certificate and CAs",
    ),
    key(
        "zookeeper_reads",
        "local|linearizable",
        "Consistency of ZooKeeper clients' reads: local reads may be stale, as in ZooKeeper",
    ),
    key("zookeeper_timeout_ms_min", "MS", "Shortest session timeout that a ZooKeeper client gets"),
    key("zookeeper_timeout_ms_max", "MS", "Longest session timeout that a ZooKeeper client gets"),
    key("zookeeper_request_bytes_max", "BYTES", "Maximum size of a ZooKeeper client's request, like jute.maxbuffer"),
    key("zookeeper_container_ms", "MS", "How long a container node outlives its last child"),
    key("zookeeper_hard_quotas", "BOOL", "Whether ZooKeeper's hard quotas refuse writes, or only warn"),
    key("zookeeper_super_digest", "USER:HASH", "The digest login that passes every ACL, as ZooKeeper's superDigest"),
    key("zookeeper_sasl_jaas", "FILE", "JAAS file whose Server section lists the users for SASL DIGEST-MD5"),
    key("zookeeper_sasl_superusers", "NAMES", "The SASL users that pass every ACL, separated by commas"),
    key("zookeeper_x509_superuser", "SUBJECT", "The subject of the certificate that passes every ACL"),
    key(
        "zookeeper_ensemble_names",
        "NAMES",
        "Ensemble names that ZooKeeper clients may use for this cluster, separated by commas",
    ),
    key("redis_listen", "IP:PORT", "Address to listen on for Redis clients, without TLS; off by default"),
    key(
        "redis_tls_listen",
        "IP:PORT",
        "Address to listen on for Redis clients with TLS, using the client port's certificate and CAs",
    ),
    key("redis_flush", "BOOL", "Whether Redis clients may delete all their keys with FLUSHDB and FLUSHALL"),
    key("redis_idle_ms", "MS", "How long a Redis connection may stay without a command or subscription; 0 for ever"),
    key("join", "BOOL", "Wait to be added to a running cluster, instead of founding one"),
    key(
        "members",
        "ID=CLIENT/PEER,…",
        "The founding members; in the file, a list of tables with id, client_address and peer_address",
    ),
    key("founding_wait_ms", "MS", "How long a lone founder or a restored member listens for an existing cluster"),
    key(
        "found_without",
        "ID,…",
        "Ids of founding members that have never run; the others found the cluster without waiting for them",
    ),
    key("leader_priority", "NUMBER", "The healthy voter with the highest priority leads"),
    key("heartbeat_ms", "MS", "Interval between an idle leader's heartbeats"),
    key(
        "election_timeout_ms_min",
        "MS",
        "Minimum time without hearing from the leader before a member starts an election",
    ),
    key(
        "election_timeout_ms_max",
        "MS",
        "Maximum election timeout; each member picks a random timeout between the minimum and this",
    ),
    key("snapshot_entries", "NUMBER", "Write a snapshot after this many log entries"),
    key("snapshot_bytes", "BYTES", "Also write a snapshot after this many bytes of log entries"),
    key(
        "keep_entries",
        "NUMBER",
        "Log entries to keep before a snapshot, so that a slightly lagging member can catch up from the log",
    ),
    key("disk_reserve_bytes", "BYTES", "Minimum free disk space; below it, the member accepts no writes"),
    key("scrub_interval_ms", "MS", "Time between two checks of this member's files for damage; 0 turns them off"),
    key("self_repair", "BOOL", "After a start on damaged files, keep them and get the leader's state; on by default"),
    key("history_bytes", "BYTES", "Maximum total size of the old versions of keys that are kept"),
    key("key_record_bytes", "BYTES", "Maximum size of this member's lasting record of replaced and deleted keys"),
    key(
        "state_bytes_max",
        "BYTES",
        "Maximum memory for keys, claims and sessions; by default derived from the member with the least memory",
    ),
    key("requests_per_second_each", "NUMBER", "Maximum reads and writes per second for each user on this member"),
    key("watches_each", "NUMBER", "Maximum open watches for each user on this member"),
    key("keys_each", "NUMBER", "Maximum number of keys in the ranges that a user may write"),
    key("bytes_each", "BYTES", "Maximum size of the keys and values in the ranges that a user may write"),
    key("audit_log", "FILE|stderr", "Where to write the audit trail, one JSON object per line; off by default"),
    key(
        "monitored_jobs",
        "NAME=TIME,…",
        "Jobs whose last success is a metric, each with the age at which it is overdue",
    ),
    key(
        "slow_request_ms",
        "MS",
        "Log reads and writes that take longer than this, with a breakdown of their time; 0 turns it off",
    ),
    key(
        "otlp_endpoint",
        "URL",
        "Collector that traces are sent to (OTLP over gRPC), such as http://127.0.0.1:4317; OTEL_EXPORTER_OTLP_ENDPOINT also sets it",
    ),
    key("traces_per_second", "NUMBER", "Traces to start per second for requests without a trace id; 0 starts none"),
    key("threads", "NUMBER", "Number that sizes all pools of threads; by default the number of CPUs, at most 8"),
    key("log_format", "text|json", "Format of the logs on standard error"),
    key("log_level", "LEVEL", "error, warn, info, debug, trace, or directives such as info,ringfence_server=debug"),
];

/// Finds a key by its name.
pub fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// If `name` differs from a known variable only in letter case, `_`, `-` and `.`, returns the
/// variable's correct spelling.
pub fn misspelt_variable(name: &str) -> Option<String> {
    let letters = |name: &str| name.replace(['_', '-', '.'], "").to_ascii_uppercase();
    let meant = KEYS.iter().map(Key::variable).find(|variable| letters(variable) == letters(name));
    meant.filter(|variable| variable != name)
}

/// Returns the name of the most similar key, if one is similar enough to suggest.
pub fn nearest(name: &str) -> Option<&'static str> {
    let like = name.to_ascii_lowercase().replace('-', "_");
    KEYS.iter()
        .map(|key| (strsim::levenshtein(&like, key.name), key.name))
        .filter(|(distance, known)| *distance <= known.len() / 3)
        .min()
        .map(|(_, known)| known)
}
