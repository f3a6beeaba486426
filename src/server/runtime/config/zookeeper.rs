//! Reads and shows the configuration keys that begin with `zookeeper_`.

use std::path::Path;

use ringfence_core::limits::{TTL_MS_MAX, TTL_MS_MIN};
use ringfence_zookeeper::{Logins, REQUEST_BYTES_MAX, SaslUsers, Settings};

use super::{read::Reader, source::quoted};

const READS: &str = "\"local\" or \"linearizable\"";
const DIGEST: &str = "a user, a colon, and the Base64 of the SHA-1 of \"user:password\", as in ZooKeeper's superDigest";
/// Maximum size of the JAAS file. It is ample for thousands of users.
const JAAS_BYTES_MAX: u64 = 1 << 20;

/// Reads the ZooKeeper settings, and records any problems with them.
pub fn read(reader: &mut Reader<'_>) -> Settings {
    let default = Settings::default();
    let (listen, tls_listen) = reader.ports("zookeeper_listen", "zookeeper_tls_listen");
    let reads = reader.text("zookeeper_reads", READS).unwrap_or("local");
    let linearizable_reads = reads.eq_ignore_ascii_case("linearizable");
    if !linearizable_reads && !reads.eq_ignore_ascii_case("local") {
        reader.bad("zookeeper_reads", format!("is {reads:?}; it must be {READS}"));
    }
    let mut timeout = |key| reader.number(key, TTL_MS_MIN..=TTL_MS_MAX, " of milliseconds");
    let timeout_ms_min = timeout("zookeeper_timeout_ms_min").unwrap_or(default.timeout_ms_min);
    let timeout_ms_max = timeout("zookeeper_timeout_ms_max").unwrap_or(default.timeout_ms_max);
    if timeout_ms_max < timeout_ms_min {
        let what = format!("is {timeout_ms_max}; it must be at least zookeeper_timeout_ms_min ({timeout_ms_min})");
        reader.bad("zookeeper_timeout_ms_max", what);
    }
    let request_bytes_max = reader.number("zookeeper_request_bytes_max", 1024..=REQUEST_BYTES_MAX, " of bytes");
    let container_ms = reader.number("zookeeper_container_ms", 1..=TTL_MS_MAX, " of milliseconds");
    Settings {
        listen,
        tls_listen,
        linearizable_reads,
        timeout_ms_min,
        timeout_ms_max,
        request_bytes_max: request_bytes_max.unwrap_or(default.request_bytes_max),
        container_ms: container_ms.unwrap_or(default.container_ms),
        hard_quotas: reader.flag("zookeeper_hard_quotas").unwrap_or(default.hard_quotas),
        logins: logins(reader),
    }
}

fn logins(reader: &mut Reader<'_>) -> Logins {
    let super_digest = reader.text("zookeeper_super_digest", DIGEST).map(str::to_owned);
    if super_digest.as_deref().is_some_and(|digest| !Logins::is_digest(digest)) {
        // The value may be a password, so the message leaves it out.
        reader.bad("zookeeper_super_digest", format!("must be {DIGEST}"));
    }
    let file = reader.text("zookeeper_sasl_jaas", "the name of a file");
    let sasl_users = file.and_then(|file| sasl_users(reader, file));
    let sasl_superusers = names(reader, "zookeeper_sasl_superusers");
    let is_unknown = |name: &&String| sasl_users.as_ref().map_or(file.is_none(), |users| !users.has(name));
    if let Some(name) = sasl_superusers.iter().find(is_unknown) {
        reader.bad("zookeeper_sasl_superusers", format!("has {name:?}, which isn't a user in zookeeper_sasl_jaas"));
    }
    const SUBJECT: &str = "a certificate's whole subject, such as CN=admin,O=Example";
    let whole = |subject: &str| subject.contains('=').then(|| subject.to_owned());
    let x509_superuser = reader.parsed("zookeeper_x509_superuser", SUBJECT, whole);
    let ensemble_names = names(reader, "zookeeper_ensemble_names");
    Logins { super_digest, sasl_superusers, x509_superuser, sasl_users, ensemble_names }
}

fn sasl_users(reader: &mut Reader<'_>, file: &str) -> Option<SaslUsers> {
    let bytes = ringfence_input::read(Path::new(file), JAAS_BYTES_MAX);
    let is_absent = bytes.as_ref().map_or(true, Vec::is_empty);
    let users = bytes.map_err(|why| format!("can't be read: {why}")).and_then(|bytes| {
        SaslUsers::from_jaas(file, &ringfence_input::text(&bytes).map_err(|why| format!("isn't text: {why}"))?)
    });
    if let Err(why) = &users {
        reader.bad("zookeeper_sasl_jaas", format!("is {file:?}, which {why}"));
        if is_absent {
            reader.problems.last_may_pass();
        }
    }
    users.ok()
}

fn names(reader: &mut Reader<'_>, key: &str) -> Vec<String> {
    let names = reader.text(key, "names, separated by commas").unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the keys with their values in TOML. The list is empty if every setting has its default.
pub fn show(settings: &Settings) -> Vec<(&'static str, String)> {
    if *settings == Settings::default() {
        return Vec::new();
    }
    let ports = [("zookeeper_listen", settings.listen), ("zookeeper_tls_listen", settings.tls_listen)];
    let ports = ports.into_iter().filter_map(|(key, address)| Some((key, format!("\"{}\"", address?))));
    let reads = if settings.linearizable_reads { "linearizable" } else { "local" };
    let others = [
        ("zookeeper_reads", format!("\"{reads}\"")),
        ("zookeeper_timeout_ms_min", settings.timeout_ms_min.to_string()),
        ("zookeeper_timeout_ms_max", settings.timeout_ms_max.to_string()),
        ("zookeeper_request_bytes_max", settings.request_bytes_max.to_string()),
        ("zookeeper_container_ms", settings.container_ms.to_string()),
        ("zookeeper_hard_quotas", settings.hard_quotas.to_string()),
    ];
    let Logins { super_digest, sasl_superusers, x509_superuser, sasl_users, ensemble_names } = &settings.logins;
    let list = |names: &[String]| (!names.is_empty()).then(|| names.join(", "));
    let logins = [
        // Hide the digest, because its hash has no salt and people paste this output into bug
        // reports.
        ("# zookeeper_super_digest", super_digest.as_ref().map(|_| "(hidden)".to_owned())),
        ("zookeeper_sasl_jaas", sasl_users.as_ref().map(|users| users.file.clone())),
        ("zookeeper_sasl_superusers", list(sasl_superusers)),
        ("zookeeper_x509_superuser", x509_superuser.clone()),
        ("zookeeper_ensemble_names", list(ensemble_names)),
    ];
    ports.chain(others).chain(logins.into_iter().filter_map(|(key, text)| Some((key, quoted(&text?))))).collect()
}
