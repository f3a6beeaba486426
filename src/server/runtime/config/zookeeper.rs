//! Reads and shows the keys that begin with `zookeeper_`.

use ringfence_core::limits::{TTL_MS_MAX, TTL_MS_MIN};
use ringfence_zookeeper::Settings;

use super::read::Reader;

const READS: &str = "\"local\" or \"linearizable\"";

/// Reads the keys, and notes their problems.
pub fn read(reader: &mut Reader<'_>) -> Settings {
    let default = Settings::default();
    let (listen, tls_listen) = (reader.listen("zookeeper_listen"), reader.listen("zookeeper_tls_listen"));
    if tls_listen.is_some() && reader.values.get("client_tls_cert").is_none() {
        reader.bad("zookeeper_tls_listen", "needs a certificate: set client_tls_cert and client_tls_key");
    }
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
    Settings { listen, tls_listen, linearizable_reads, timeout_ms_min, timeout_ms_max }
}

/// Returns the keys with their values in TOML. Returns none if all have their defaults.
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
    ];
    ports.chain(others).collect()
}
