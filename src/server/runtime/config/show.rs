//! Prints settings as an equivalent configuration file, with the origin of each value.

use std::fmt::Write;

use ringfence_service::{AuditLog, state_bound::StateBound};

use super::{
    LogFormat, Settings,
    source::{Values, quoted},
};

impl Settings {
    /// Formats all effective values as a TOML file. A comment after each value says where the value
    /// comes from.
    pub fn show(&self, values: &Values) -> String {
        let mut lines = vec![
            ("cluster", quoted(&self.cluster)),
            ("node_id", self.node.id.to_string()),
            ("data_dir", self.data_dir().map_or_else(String::new, |path| quoted(&path.display().to_string()))),
            ("client_listen", quoted(&self.client_listen.to_string())),
            ("client_address", quoted(&self.node.client_address)),
            ("peer_listen", quoted(&self.node.peer_listen.to_string())),
            ("peer_address", quoted(&self.node.peer_address)),
        ];
        lines.extend(self.security());
        lines.extend(self.metrics_listen.map(|listen| ("metrics_listen", quoted(&listen.to_string()))));
        for (key, list) in [("http_names", &self.http_names), ("http_origins", &self.http_origins)] {
            if !list.is_empty() {
                lines.push((key, quoted(&list.join(", "))));
            }
        }
        lines.extend(super::zookeeper::show(&self.zookeeper));
        lines.extend(redis(&self.redis));
        let format = match self.log_format {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        };
        let state_bytes_max = StateBound::new(self.node.id, self.state_bytes_max, self.history_bytes).own();
        lines.extend([
            ("join", self.join.to_string()),
            ("founding_wait_ms", self.node.listens_before_founding.as_millis().to_string()),
            ("leader_priority", self.node.leader_priority.to_string()),
            ("heartbeat_ms", self.node.heartbeat_ms.to_string()),
            ("election_timeout_ms_min", self.node.election_timeout_ms_min.to_string()),
            ("election_timeout_ms_max", self.node.election_timeout_ms_max.to_string()),
            ("snapshot_entries", self.node.snapshot_entries.to_string()),
            ("snapshot_bytes", self.node.snapshot_bytes.to_string()),
            ("keep_entries", self.node.keep_entries.to_string()),
            ("disk_reserve_bytes", self.node.disk_reserve_bytes.to_string()),
            ("scrub_interval_ms", self.node.scrub_interval.as_millis().to_string()),
            ("self_repair", self.node.self_repair.to_string()),
            ("history_bytes", self.history_bytes.to_string()),
            ("key_record_bytes", self.key_record_bytes.to_string()),
            ("slow_request_ms", self.slow_request_ms.to_string()),
            ("traces_per_second", self.traces_per_second.to_string()),
        ]);
        lines.extend(state_bytes_max.map(|bytes| ("state_bytes_max", bytes.to_string())));
        lines.extend(self.threads.map(|count| ("threads", count.to_string())));
        lines.extend(self.found_without().map(|ids| ("found_without", ids)));
        let most = [
            ("requests_per_second_each", self.most_each.requests_per_second.map(u64::from)),
            ("watches_each", self.most_each.watches.map(u64::from)),
            ("keys_each", self.most_each.keys),
            ("bytes_each", self.most_each.bytes),
        ];
        lines.extend(most.into_iter().filter_map(|(key, most)| Some((key, most?.to_string()))));
        if let Some(log) = &self.audit_log {
            let place = match log {
                AuditLog::Stderr => "stderr".to_owned(),
                AuditLog::File(path) => path.display().to_string(),
            };
            lines.push(("audit_log", quoted(&place)));
        }
        if !self.monitored_jobs.is_empty() {
            let jobs =
                self.monitored_jobs.iter().map(|job| format!("{}={}s", job.name, job.overdue_after.as_secs_f64()));
            lines.push(("monitored_jobs", quoted(&jobs.collect::<Vec<_>>().join(", "))));
        }
        if let Some(endpoint) = &self.otlp_endpoint {
            lines.push(("otlp_endpoint", quoted(endpoint)));
        }
        lines.extend([("log_format", quoted(format)), ("log_level", quoted(&self.log_level))]);
        let mut text = String::new();
        // Writing to a string can't fail.
        for (key, value) in lines {
            let _ = writeln!(text, "{key} = {value}  # {}", values.origin(key.trim_start_matches("# ")));
        }
        for member in &self.members {
            let _ = writeln!(
                text,
                "\n[[members]]  # {}\nid = {}\nclient_address = {}\npeer_address = {}",
                values.origin("members"),
                member.id,
                quoted(&member.client_address),
                quoted(&member.peer_address)
            );
        }
        text
    }

    fn security(&self) -> Vec<(&'static str, String)> {
        let mut lines = vec![("trusted_network", quoted(self.trusted_network.name()))];
        for (keys, files) in [
            (["client_tls_cert", "client_tls_key", "client_tls_ca"], &self.client_tls),
            (["peer_tls_cert", "peer_tls_key", "peer_tls_ca"], &self.node.peer_tls),
        ] {
            let Some(files) = files else { continue };
            let paths = [Some(&files.cert), Some(&files.key), files.ca.as_ref()];
            let given = keys.into_iter().zip(paths).filter_map(|(key, path)| Some((key, path?)));
            lines.extend(given.map(|(key, path)| (key, quoted(&path.display().to_string()))));
        }
        if self.has_optional_certificates {
            lines.push(("client_certificates", quoted("optional")));
        }
        if let Some(jwt) = &self.jwt {
            lines.extend([
                ("jwt_keys", quoted(&jwt.keys.display().to_string())),
                ("jwt_issuer", quoted(&jwt.issuer)),
                ("jwt_audience", quoted(&jwt.audience)),
                ("jwt_algorithms", quoted(&jwt.algorithms.join(","))),
            ]);
        }
        lines
    }

    fn found_without(&self) -> Option<String> {
        let ids: Vec<String> = self.node.found_without.iter().map(u64::to_string).collect();
        (!ids.is_empty()).then(|| quoted(&ids.join(",")))
    }
}

/// Returns the Redis settings that differ from their defaults, as configuration keys and values.
fn redis(settings: &ringfence_redis::Settings) -> impl Iterator<Item = (&'static str, String)> {
    let ports = [("redis_listen", settings.listen), ("redis_tls_listen", settings.tls_listen)];
    let ports = ports.into_iter().filter_map(|(key, address)| Some((key, format!("\"{}\"", address?))));
    let has_own_idle = settings.idle_ms != ringfence_redis::Settings::default().idle_ms;
    let idle = has_own_idle.then(|| ("redis_idle_ms", settings.idle_ms.to_string()));
    ports.chain(settings.flush.then(|| ("redis_flush", true.to_string()))).chain(idle)
}
