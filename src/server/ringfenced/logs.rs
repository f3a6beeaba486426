//! Sets up structured logs on standard error, and routes trace spans to the exporter.

use std::backtrace::{Backtrace, BacktraceStatus};

use ringfence_server::config::{LogFormat, Settings};
use ringfence_service::trace::SPANS;
use tracing::{Level, level_filters::LevelFilter};
use tracing_subscriber::{Layer, filter::Targets, fmt, layer::SubscriberExt, registry, util::SubscriberInitExt};

use crate::{
    output::complain,
    traces::{self, Collector},
};

/// Directives that quieten our dependencies, whose `info` messages are of no use to operators.
const QUIET: &str = "openraft=error,sled=warn,h2=warn,hyper=warn,hyper_util=warn,tower=warn,tonic=warn";

/// The log target that stands for the whole server in directives.
const SERVER: &str = "ringfence_server";

/// The names that a directive may append to [`SERVER`], each with the real log target that the name
/// stands for.
const PARTS: &[(&str, &str)] = &[
    ("account", "ringfence_service::account"),
    ("api", "ringfence_grpc"),
    ("http", "ringfence_http"),
    ("incoming", "ringfence_listen::incoming"),
    ("levels", "ringfence_service::levels"),
    ("open_files", "ringfence_listen::open_files"),
    ("proposer", "ringfence_service::proposer"),
    ("raft", "ringfence_raft"),
    ("reader", "ringfence_service::reader"),
    ("readiness", "ringfence_service::readiness"),
    ("replica", "ringfence_replica"),
    ("serving", "ringfence_grpc::transport"),
    ("serving", "ringfence_listen::http"),
    ("serving::connections", "ringfence_listen::http"),
    ("spilling", "ringfence_service::spilling"),
    ("state_bound", "ringfence_service::state_bound"),
    ("watch", "ringfence_service::watch"),
];

/// Modules whose log targets have another last name than in earlier releases.
const RENAMED: &[(&str, &str)] = &[
    ("ringfence_raft::engine", "ringfence_raft::storage::backends"),
    ("ringfence_raft::network", "ringfence_raft::peer_port"),
    ("ringfence_raft::network", "ringfence_raft::replication"),
    ("ringfence_raft::network::admission", "ringfence_raft::membership::sender_check"),
    ("ringfence_raft::standing", "ringfence_raft::membership::participation"),
    ("ringfence_raft::upkeep", "ringfence_raft::node::purging"),
    ("ringfence_service::account", "ringfence_service::cluster::status"),
    ("ringfence_service::history", "ringfence_service::observe::timeline"),
    ("ringfence_service::spilling", "ringfence_service::limits::history_files"),
    ("ringfence_service::waiting", "ringfence_service::locks"),
];

/// The folders that a directive may leave out between a crate and its module.
const ROOMS: &[(&str, &[&str])] = &[
    ("ringfence_raft", &["admin", "leadership", "membership", "network", "node", "offline", "storage"]),
    ("ringfence_service", &["access", "calls", "cluster", "limits", "observe", "proposer", "telemetry"]),
];

/// Starts logging. Returns the trace exporter, if traces are configured. Call it once.
pub fn start(settings: &Settings) -> Option<Collector> {
    let level = &settings.log_level;
    let lone = level.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let directives = if lone { format!("{level},{QUIET}") } else { level.clone() };
    // Parsing can't fail, because the configuration has validated the directives.
    let filter = expand(&directives.parse::<Targets>().unwrap_or_default());
    let lines = fmt::layer().with_writer(|| ringfence_console::Log);
    let lines = match settings.log_format {
        LogFormat::Text => {
            lines.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr())).with_target(false).boxed()
        }
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let (traces, wrong) = match traces::begin(settings) {
        Ok(traces) => (traces, None),
        Err(why) => (None, Some(why)),
    };
    let (spans, collector) = traces.unzip();
    let spans = spans.map(|spans| spans.with_filter(Targets::new().with_target(SPANS, Level::INFO)));
    let started = registry().with(lines.with_filter(filter)).with(spans).try_init();
    if let Err(error) = started {
        complain(&format!("ringfenced: logging can't be started: {error}"));
    }
    if let Some(why) = wrong {
        tracing::warn!("no traces are sent: {why}");
    }
    log_panics();
    collector
}

/// Expands the directives for `ringfence_server` to the server's crates. `ringfence_server` alone
/// covers all those crates, and `ringfence_server::PART` maps to the target that `PARTS` lists for
/// that part. A directive that names a crate directly takes precedence.
fn expand(given: &Targets) -> Targets {
    let meant = given.iter().flat_map(|(target, level)| {
        PARTS.iter().filter_map(move |(part, place)| Some((target_for(target, part, place)?, level)))
    });
    let own = given.iter().map(|(target, level)| (target.to_owned(), level));
    let named = meant.chain(own).flat_map(|(target, level)| aliases(target).into_iter().map(move |one| (one, level)));
    // Trace spans are logged only if a directive names their target.
    let all = Targets::new().with_target(SPANS, LevelFilter::OFF).with_targets(named);
    given.default_level().map_or(all.clone(), |level| all.with_default(level))
}

/// Returns `target`, and the targets of today that it may stand for.
fn aliases(target: String) -> Vec<String> {
    let inside = |module: &str| target.strip_prefix(module).filter(|rest| rest.is_empty() || rest.starts_with("::"));
    let mut all: Vec<_> = RENAMED.iter().filter_map(|(then, now)| Some(format!("{now}{}", inside(then)?))).collect();
    for (name, rooms) in ROOMS {
        if let Some(module) = inside(name).filter(|module| !module.is_empty()) {
            all.extend(rooms.iter().map(|room| format!("{name}::{room}{module}")));
        }
    }
    all.push(target);
    all
}

/// Translates a directive's `target` for one entry of `PARTS`. Returns `None` if the directive
/// doesn't cover that part.
fn target_for(target: &str, part: &str, place: &str) -> Option<String> {
    if target == SERVER {
        return place.split("::").next().map(str::to_owned);
    }
    let inside = target.strip_prefix(SERVER)?.strip_prefix("::")?.strip_prefix(part)?;
    (inside.is_empty() || inside.starts_with("::")).then(|| format!("{place}{inside}"))
}

/// Installs a hook that logs a panic and ends the process. If the server kept running without the
/// task that panicked, it could break its guarantees. The default hook isn't called, because it
/// would block on a full pipe.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        ringfence_raft::disk::stay_if_recovering();
        tracing::error!(%panic, "this is a bug in ringfenced, which ends now; please report it");
        complain(&format!("thread '{}' {panic}", std::thread::current().name().unwrap_or("<unnamed>")));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            complain(&format!("stack backtrace:\n{backtrace}"));
        }
        ringfence_console::finish();
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logs(directives: &str, target: &str, level: Level) -> bool {
        expand(&directives.parse().unwrap()).would_enable(target, &level)
    }

    #[test]
    fn the_server_target_covers_all_its_crates() {
        for target in [
            "ringfence_server::server",
            "ringfence_raft::quorum",
            "ringfence_service::proposer",
            "ringfence_grpc::watch",
        ] {
            assert!(logs("info,ringfence_server=debug", target, Level::DEBUG), "{target}");
            assert!(!logs("info,ringfence_server=debug", target, Level::TRACE), "{target}");
            assert!(!logs("info,ringfence_server=off", target, Level::ERROR), "{target}");
        }
        assert!(!logs("info,ringfence_server=debug", "h2", Level::DEBUG));
    }

    #[test]
    fn a_module_of_the_server_maps_to_its_crate() {
        let raft = "warn,ringfence_server::raft::network=debug";
        assert!(logs(raft, "ringfence_raft::network::pool", Level::DEBUG));
        assert!(!logs(raft, "ringfence_raft::quorum", Level::DEBUG));
        assert!(logs("warn,ringfence_server::proposer=debug", "ringfence_service::proposer::leader", Level::DEBUG));
        assert!(logs("warn,ringfence_server::api=debug", "ringfence_grpc::watch", Level::DEBUG));
        assert!(logs("warn,ringfence_server::serving=debug", "ringfence_listen::http", Level::DEBUG));
    }

    #[test]
    fn the_targets_of_earlier_releases_select_their_modules() {
        for (given, today) in [
            ("ringfence_raft::founding", "ringfence_raft::membership::founding"),
            ("ringfence_raft::engine::sled", "ringfence_raft::storage::backends::sled"),
            ("ringfence_raft::network::client", "ringfence_raft::replication::client"),
            ("ringfence_server::raft::standing", "ringfence_raft::membership::participation"),
            ("ringfence_server::readiness", "ringfence_service::cluster::readiness"),
            ("ringfence_server::spilling", "ringfence_service::limits::history_files"),
        ] {
            assert!(logs(&format!("warn,{given}=debug"), today, Level::DEBUG), "{given}");
            assert!(!logs(&format!("warn,{given}=debug"), "ringfence_raft::node", Level::DEBUG), "{given}");
        }
    }

    #[test]
    fn spans_are_logged_only_if_a_directive_names_them() {
        assert!(!logs("trace", SPANS, Level::INFO));
        assert!(logs("info,ringfence::spans=info", SPANS, Level::INFO));
    }

    #[test]
    fn a_directive_for_a_crate_takes_precedence() {
        let directives = "ringfence_raft=error,ringfence_server=debug";
        assert!(!logs(directives, "ringfence_raft::quorum", Level::INFO));
        assert!(logs(directives, "ringfence_service::reader", Level::DEBUG));
    }
}
