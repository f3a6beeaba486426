//! Reads values by type, and reports invalid ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::RangeInclusive,
    path::PathBuf,
};

use tracing_subscriber::filter::Targets;

mod browsers;
mod data_dir;
mod jobs;

use ringfence_consensus::Member;
use ringfence_input::address;
use ringfence_listen::TlsFiles;
use ringfence_service::{AuditLog, quotas::Most};

use super::{
    LogFormat,
    error::Problems,
    origin::Origin,
    source::{Value, Values},
};

/// Largest node id: ids fit into signed 64 bits.
pub const NODE_ID_MAX: u64 = i64::MAX as u64;

/// Reads typed values, and collects their problems. For an invalid value, a method records the
/// problem and returns `None`.
pub struct Reader<'a> {
    /// The given values.
    pub values: &'a Values,
    /// The problems found so far.
    pub problems: Problems,
}

impl<'a> Reader<'a> {
    /// Creates a reader for these values.
    pub fn new(values: &'a Values) -> Self {
        Self { values, problems: Problems::default() }
    }

    /// Records that a required key is missing.
    pub fn missing(&mut self, key: &str, what: &str) {
        if self.problems.is_empty()
            && let Some(emptiness) = self.values.emptiness()
        {
            self.problems.general(emptiness);
        }
        let variable = format!("RINGFENCE_{}", key.to_ascii_uppercase());
        let flag = key.replace('_', "-");
        self.problems
            .general(format!("{key} is missing; it must be {what} (in the file, by --{flag}, or in {variable})"));
    }

    /// Records that a key's value is invalid.
    pub fn bad(&mut self, key: &str, what: impl std::fmt::Display) {
        self.problems.at(&self.values.origin(key), key, what);
    }

    fn wrong(&mut self, key: &str, value: &Value, origin: &Origin, wanted: &str) {
        let what = match value {
            Value::Unclear { why, .. } => format!("is {value}, which {why}"),
            _ => format!("is {value}; it must be {wanted}"),
        };
        self.problems.at(origin, key, what);
    }

    /// Reads a non-empty string. `wanted` describes a valid value, for the error message.
    pub fn text(&mut self, key: &str, wanted: &str) -> Option<&'a str> {
        self.parsed(key, wanted, Some)
    }

    /// Reads a non-empty string and parses it. Reports a problem if `parse` returns `None`.
    pub fn parsed<T>(&mut self, key: &str, wanted: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let (value, origin) = self.values.get(key)?;
        if let Value::Word(text) | Value::Text(text) = value
            && !text.is_empty()
            && let Some(parsed) = parse(text)
        {
            return Some(parsed);
        }
        self.wrong(key, value, origin, wanted);
        None
    }

    /// Reads an integer within `range`.
    pub fn number(&mut self, key: &str, range: RangeInclusive<u64>, unit: &str) -> Option<u64> {
        let (value, origin) = self.values.get(key)?;
        if let Value::Word(digits) | Value::Number(digits) = value
            && let Ok(number) = digits.parse::<u64>()
            && range.contains(&number)
        {
            return Some(number);
        }
        let quotes = if matches!(value, Value::Text(_)) { ", without quotes" } else { "" };
        let wanted = format!("a whole number{unit} from {} to {}{quotes}", range.start(), range.end());
        self.wrong(key, value, origin, &wanted);
        None
    }

    /// Reads a boolean. Flags and variables may also use `yes`, `no`, `on`, `off`, `1` and `0`.
    pub fn flag(&mut self, key: &str) -> Option<bool> {
        let (value, origin) = self.values.get(key)?;
        match value {
            Value::Bool(yes) => Some(*yes),
            Value::Word(word) if is_one_of(word, &["true", "yes", "on", "1"]) => Some(true),
            Value::Word(word) if is_one_of(word, &["false", "no", "off", "0"]) => Some(false),
            _ => {
                self.wrong(key, value, origin, "true or false");
                None
            }
        }
    }

    /// Reads an IP address and port to listen on.
    pub fn listen(&mut self, key: &str) -> Option<SocketAddr> {
        const FORM: &str =
            "an IP address and a port from 1 to 65535, such as 127.0.0.1:7601, 0.0.0.0:7601 or [::]:7601";
        self.parsed(key, FORM, |text| {
            // `localhost` is 127.0.0.1 on every machine.
            let address = text.replacen("localhost:", "127.0.0.1:", usize::from(text.starts_with("localhost:")));
            address.parse::<SocketAddr>().ok().filter(|listen| listen.port() != 0)
        })
    }

    /// Reads the addresses of a protocol's plain port and its TLS port.
    pub fn ports(&mut self, key: &str, tls_key: &str) -> (Option<SocketAddr>, Option<SocketAddr>) {
        let (listen, tls_listen) = (self.listen(key), self.listen(tls_key));
        if tls_listen.is_some() && self.values.get("client_tls_cert").is_none() {
            self.bad(tls_key, "needs a certificate: set client_tls_cert and client_tls_key");
        }
        (listen, tls_listen)
    }

    /// Reads an address that is advertised to clients or members.
    pub fn address(&mut self, key: &str) -> Option<String> {
        let text = self.text(key, "host:port, such as node1.example.org:7601")?;
        address::check(text).map_err(|why| self.bad(key, format!("is {text:?}, which {why}"))).ok()?;
        Some(text.to_owned())
    }

    /// Reads the cluster's name.
    pub fn cluster(&mut self) -> Option<String> {
        const FORM: &str = "a name of 1 to 64 letters, digits, dots, dashes and underscores";
        let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        self.parsed("cluster", FORM, |name| (name.len() <= 64 && name.bytes().all(known)).then(|| name.to_owned()))
    }

    /// Reads a port's TLS files from `client_tls_…` or `peer_tls_…`. If any of those settings is
    /// given, the certificate and the private key are required. With `with_ca`, the CA is required
    /// too.
    pub fn tls(&mut self, port: &str, with_ca: bool) -> Option<TlsFiles> {
        let keys = ["cert", "key", "ca"].map(|part| format!("{port}_tls_{part}"));
        let given = keys.each_ref().map(|key| self.values.get(key).is_some());
        if given == [false; 3] {
            return None;
        }
        let needed = [true, true, with_ca];
        for (key, (given, needed)) in keys.iter().zip(given.into_iter().zip(needed)) {
            if needed && !given {
                let group = if with_ca { keys.join(", ") } else { format!("{} and {}", keys[0], keys[1]) };
                self.missing(
                    key,
                    &format!("a file: {group} belong together; set all of them for TLS on the {port} port, or none"),
                );
            }
        }
        let [cert, key, ca] = keys.each_ref().map(|key| self.text(key, "the name of a file").map(PathBuf::from));
        Some(TlsFiles { cert: cert?, key: key?, ca })
    }

    /// Reads whether clients' certificates are optional.
    pub fn optional_certificates(&mut self) -> bool {
        const KEY: &str = "client_certificates";
        let is_optional =
            self.parsed(KEY, "\"required\" or \"optional\"", |text| match text.to_ascii_lowercase().as_str() {
                "required" => Some(false),
                "optional" => Some(true),
                _ => None,
            });
        if is_optional.is_some() && self.values.get("client_tls_ca").is_none() {
            self.bad(KEY, "needs client_tls_ca, which verifies the certificates");
        }
        is_optional.unwrap_or_default()
    }

    /// Reads the per-caller limits.
    pub fn most_each(&mut self) -> Most {
        let mut most = |key| self.number(key, 1..=1_000_000, "").and_then(|number| u32::try_from(number).ok());
        Most {
            requests_per_second: most("requests_per_second_each"),
            watches: most("watches_each"),
            keys: self.number("keys_each", 1..=1 << 40, ""),
            bytes: self.number("bytes_each", 1..=1 << 50, " of bytes"),
        }
    }

    /// Reads the destination of the audit trail.
    pub fn audit_log(&mut self) -> Option<AuditLog> {
        let place = self.text("audit_log", "\"stderr\" or the name of a file")?;
        Some(if is_one_of(place, &["stderr"]) { AuditLog::Stderr } else { AuditLog::File(PathBuf::from(place)) })
    }

    /// Reads the address of the trace collector.
    pub fn otlp_endpoint(&mut self) -> Option<String> {
        let text = self.text("otlp_endpoint", "the address of a collector, such as http://127.0.0.1:4317")?;
        super::collector::endpoint(text).map_err(|why| self.bad("otlp_endpoint", why)).ok()
    }

    /// Reads the log format.
    pub fn log_format(&mut self) -> Option<LogFormat> {
        self.parsed("log_format", "\"text\" or \"json\"", |text| match text {
            text if is_one_of(text, &["text"]) => Some(LogFormat::Text),
            text if is_one_of(text, &["json"]) => Some(LogFormat::Json),
            _ => None,
        })
    }

    /// Reads the log filter.
    pub fn log_level(&mut self) -> Option<String> {
        const FORM: &str = "error, warn, info, debug, trace, off, or directives such as info,ringfence_server=debug";
        let level = self.text("log_level", FORM)?;
        // Refuse a single word that isn't a level. The word would be parsed as a module's name, and
        // nothing would be logged.
        let lone = level.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let known = ["error", "warn", "info", "debug", "trace", "off"].contains(&level.to_ascii_lowercase().as_str());
        let of_modules = |targets: Targets| targets.iter().all(|(target, _)| is_module(target));
        if (lone && !known) || !level.parse().is_ok_and(of_modules) {
            self.bad("log_level", format!("is {level:?}; it must be {FORM}"));
            return None;
        }
        Some(level.to_owned())
    }

    /// Reads the founding members: `1=client/peer,2=client/peer`. A configuration file may use a
    /// list of tables instead.
    pub fn members(&mut self) -> Option<Vec<Member>> {
        let (value, origin) = self.values.get("members")?;
        match value {
            Value::List(list) => {
                let mut members = Vec::new();
                for (fields, line) in list {
                    let place = match origin {
                        Origin::File { path, .. } => Origin::File { path: path.clone(), line: *line },
                        other => other.clone(),
                    };
                    members.push(self.member_of_table(fields, &place));
                }
                members.into_iter().collect()
            }
            Value::Word(word) | Value::Text(word) => {
                let words = word.split(',').map(str::trim).filter(|one| !one.is_empty());
                let members: Vec<_> = words.map(|one| self.member_of_word(one, origin)).collect();
                members.into_iter().collect()
            }
            _ => {
                let wanted = "a list of tables, each [[members]] with id, client_address and peer_address";
                self.wrong("members", value, origin, wanted);
                None
            }
        }
    }

    /// Reads the ids of the founding members that the other founders shouldn't wait for.
    pub fn found_without(&mut self) -> Option<BTreeSet<u64>> {
        const FORM: &str = "the ids of founders that never ran, separated by commas, such as 3";
        let key = "found_without";
        if let Some((Value::Number(digits), _)) = self.values.get(key) {
            return Some(digits.parse().into_iter().collect());
        }
        let ids = self.list(key, FORM, |id| id.parse::<u64>().is_ok())?;
        Some(ids.iter().filter_map(|id| id.parse().ok()).collect())
    }

    fn member_of_table(&mut self, fields: &BTreeMap<String, Value>, place: &Origin) -> Option<Member> {
        let mut good = true;
        for name in fields.keys() {
            if !["id", "client_address", "peer_address"].contains(&name.as_str()) {
                let what = format!("has the unknown key {name}; the keys are id, client_address and peer_address");
                self.problems.at(place, "members", what);
                good = false;
            }
        }
        let text = |name| match fields.get(name) {
            Some(Value::Text(text)) => text.clone(),
            Some(Value::Number(digits)) => digits.clone(),
            _ => String::new(),
        };
        let member = self.member(&text("id"), &text("client_address"), &text("peer_address"), place);
        member.filter(|_| good)
    }

    fn member_of_word(&mut self, word: &str, place: &Origin) -> Option<Member> {
        let parts = word.split_once('=').and_then(|(id, rest)| Some((id, rest.split_once('/')?)));
        let Some((id, (client, peer))) = parts else {
            let what = format!(
                "has {word:?}; each must be id=client address/peer address, such as 1=10.0.0.1:7601/10.0.0.1:7611"
            );
            self.problems.at(place, "members", what);
            return None;
        };
        self.member(id.trim(), client.trim(), peer.trim(), place)
    }

    fn member(&mut self, id: &str, client: &str, peer: &str, place: &Origin) -> Option<Member> {
        let number = id.parse::<u64>().ok().filter(|id| (1..=NODE_ID_MAX).contains(id));
        let mut good = true;
        if number.is_none() {
            let what = format!("has {id:?} for an id; it must be a whole number from 1 to {NODE_ID_MAX}");
            self.problems.at(place, "members", what);
            good = false;
        }
        for (what, address) in [("client_address", client), ("peer_address", peer)] {
            if let Err(why) = address::check(address) {
                self.problems.at(place, "members", format!("has {address:?} for a {what}, which {why}"));
                good = false;
            }
        }
        let member =
            Member { id: number?, client_address: client.to_owned(), peer_address: peer.to_owned(), voter: true };
        good.then_some(member)
    }
}

/// Compares without regard to case, since users write True, JSON and OFF.
fn is_one_of(word: &str, known: &[&str]) -> bool {
    known.iter().any(|known| word.eq_ignore_ascii_case(known))
}

/// Whether a directive's target looks like a module path. The parser accepts any text as a target,
/// so a typo would silently match nothing.
fn is_module(target: &str) -> bool {
    !target.is_empty() && target.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:-".contains(&byte))
}
