//! `INFO`, `COMMAND` and `CONFIG`, with the fields that clients read when they connect.

use bytes::Bytes;
use ringfence_service::metrics::REDIS_CONNECTIONS;

use crate::{
    commands::{self, Action, Command, Control, arguments::option},
    glob,
    reply::{Answer, Error, Reply},
    shared::Shared,
};

/// The Redis version that this server reports. Clients use it to decide which commands to send.
pub const REDIS_VERSION: &str = "7.2.0";

/// The values that `CONFIG GET` reports: the settings of a Redis that behaves like this server.
const CONFIG: &[(&str, &str)] = &[
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "16"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", ""),
    ("save", ""),
];

pub fn info(shared: &Shared, wanted: &[Bytes], tls: bool) -> Reply {
    let port = if tls { shared.settings.tls_listen } else { shared.settings.listen }.map_or(0, |it| it.port());
    let server = format!(
        "redis_version:{REDIS_VERSION}\nringfence_version:{}\nredis_mode:standalone\narch_bits:{}\ntcp_port:{port}\n\
         uptime_in_seconds:{}",
        env!("CARGO_PKG_VERSION"),
        usize::BITS,
        shared.started.elapsed().as_secs(),
    );
    let sections = [
        ("Server", server),
        ("Clients", format!("connected_clients:{}", REDIS_CONNECTIONS.get())),
        ("Memory", "maxmemory:0\nmaxmemory_policy:noeviction".to_owned()),
        ("Persistence", "loading:0\naof_enabled:1".to_owned()),
        ("Replication", "role:master\nconnected_slaves:0".to_owned()),
        ("Cluster", "cluster_enabled:0".to_owned()),
    ];
    let is_named = |name: &str| wanted.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let wants_all = wanted.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);
    let chosen = sections.iter().filter(|(name, _)| wants_all || is_named(name));
    let texts: Vec<_> = chosen.map(|(name, fields)| format!("# {name}\n{fields}\n")).collect();
    Reply::Text(texts.join("\n").replace('\n', "\r\n"))
}

pub fn command(arguments: &[Bytes]) -> Answer {
    let subcommand = arguments.first().map_or(b"INFO".to_vec(), |word| option(word));
    Ok(match (&subcommand[..], arguments.get(1..).unwrap_or_default()) {
        (b"INFO", []) => Reply::Array(commands::ALL.iter().map(describe).collect()),
        (b"INFO", names) => {
            Reply::Array(names.iter().map(|name| commands::named(name).map_or(Reply::Nil, describe)).collect())
        }
        (b"COUNT", []) => Reply::count(commands::ALL.len()),
        (b"LIST", []) => Reply::Array(commands::ALL.iter().map(|command| Reply::bulk(command.name)).collect()),
        // `COMMAND DOCS` also gets this error, after which redis-cli falls back on its built-in
        // help.
        _ => return Err(Error::subcommand("COMMAND", &arguments[0])),
    })
}

/// Describes a command for `COMMAND`. The key positions are 0, since only clients of Redis Cluster
/// use them.
fn describe(command: &Command) -> Reply {
    let flag = match command.action {
        Action::Read(_) => "readonly",
        Action::Write(_) | Action::Connection(Control::Flush { .. }) => "write",
        Action::Connection(_) => "noscript",
    };
    let mut fields = vec![Reply::bulk(command.name), Reply::Integer(command.arity.into())];
    fields.push(Reply::Array(vec![Reply::Status(flag.into())]));
    fields.extend([0; 3].map(Reply::Integer));
    fields.resize(10, Reply::Array(Vec::new()));
    Reply::Array(fields)
}

pub fn config(shared: &Shared, arguments: &[Bytes]) -> Answer {
    let (b"GET", patterns @ [_, ..]) = (&option(&arguments[0])[..], &arguments[1..]) else {
        return Err(Error::subcommand("CONFIG", &arguments[0]));
    };
    patterns.iter().try_for_each(|pattern| glob::prefix(pattern).map(drop))?;
    let timeout = ("timeout", Reply::bulk(shared.settings.idle_ms.div_ceil(1000).to_string()));
    let all = CONFIG.iter().map(|(name, value)| (*name, Reply::bulk(*value))).chain([timeout]);
    Ok(Reply::map(all.filter(|(name, _)| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes())))))
}
