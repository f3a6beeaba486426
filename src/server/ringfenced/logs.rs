//! Structured logs on standard error, and where traces part from them.

use ringfence_server::config::{LogFormat, Settings};
use ringfence_service::trace::SPANS;
use tracing::{Level, level_filters::LevelFilter};
use tracing_subscriber::{Layer, filter::Targets, fmt, layer::SubscriberExt, registry, util::SubscriberInitExt};

use crate::traces::{self, Collector};

/// What the crates below us tell at `info` is of use to their authors only.
const QUIET: &str = "openraft=error,sled=warn,h2=warn,hyper=warn,hyper_util=warn,tower=warn,tonic=warn";

/// What people call the server in directives.
const SERVER: &str = "ringfence_server";

/// The parts of [`SERVER`] that directives may name, and where each of them is.
const PARTS: &[(&str, &str)] = &[
    ("account", "ringfence_service::account"),
    ("api", "ringfence_grpc"),
    ("http", "ringfence_http"),
    ("incoming", "ringfence_listen::incoming"),
    ("levels", "ringfence_service::levels"),
    ("open_files", "ringfence_listen::open_files"),
    ("proposer", "ringfence_service::proposer"),
    ("raft", "ringfence_raft"),
    ("raft::standing", "ringfence_raft::participation"),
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

/// Log targets of released versions, and their names today.
const RENAMED: &[(&str, &str)] = &[("ringfence_raft::standing", "ringfence_raft::participation")];

/// Starts logging, and gives the way of traces to their collector, if there is one. Call it once.
pub fn start(settings: &Settings) -> Option<Collector> {
    let level = &settings.log_level;
    let lone = level.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let directives = if lone { format!("{level},{QUIET}") } else { level.clone() };
    // The configuration has checked it.
    let filter = of_all_rooms(&directives.parse::<Targets>().unwrap_or_default());
    let lines = fmt::layer().with_writer(std::io::stderr);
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
        eprintln!("ringfenced: logging can't be started: {error}");
    }
    if let Some(why) = wrong {
        tracing::warn!("no traces are sent: {why}");
    }
    log_panics();
    collector
}

/// Directives for `ringfence_server` mean the whole server, whatever crates it is made of; and
/// those for a part of it, the crate that the part is in. A directive that names one of these
/// crates wins.
fn of_all_rooms(given: &Targets) -> Targets {
    let meant = given.iter().flat_map(|(target, level)| {
        PARTS.iter().filter_map(move |(part, place)| Some((meant_by(target, part, place)?, level)))
    });
    let own = given.iter().map(|(target, level)| {
        let renamed = RENAMED.iter().find(|(released, _)| *released == target);
        (renamed.map_or(target, |(_, today)| today).to_owned(), level)
    });
    // Nobody means them who doesn't name them.
    let all = Targets::new().with_target(SPANS, LevelFilter::OFF).with_targets(meant.chain(own));
    given.default_level().map_or(all.clone(), |level| all.with_default(level))
}

/// What a target means of this part of the server, which is at that place.
fn meant_by(target: &str, part: &str, place: &str) -> Option<String> {
    if target == SERVER {
        return place.split("::").next().map(str::to_owned);
    }
    let inside = target.strip_prefix(SERVER)?.strip_prefix("::")?.strip_prefix(part)?;
    (inside.is_empty() || inside.starts_with("::")).then(|| format!("{place}{inside}"))
}

/// Logs a panic and ends the process: a part that is missing would make promises that nobody keeps.
fn log_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if let Some(error) = ringfence_raft::disk::damage_behind_panic() {
            tracing::error!(%panic, "can't start: {error}");
            std::process::exit(crate::exit::CANNOT_START.into());
        }
        tracing::error!(%panic, "this is a bug in ringfenced, which ends now; please report it");
        before(panic);
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logs(directives: &str, target: &str, level: Level) -> bool {
        of_all_rooms(&directives.parse().unwrap()).would_enable(target, &level)
    }

    #[test]
    fn the_server_is_all_of_its_crates() {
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
    fn a_part_of_it_is_where_the_part_is_now() {
        let raft = "warn,ringfence_server::raft::network=debug";
        assert!(logs(raft, "ringfence_raft::network::pool", Level::DEBUG));
        assert!(!logs(raft, "ringfence_raft::quorum", Level::DEBUG));
        assert!(logs("warn,ringfence_server::proposer=debug", "ringfence_service::proposer::leader", Level::DEBUG));
        assert!(logs("warn,ringfence_server::api=debug", "ringfence_grpc::watch", Level::DEBUG));
        assert!(logs("warn,ringfence_server::serving=debug", "ringfence_listen::http", Level::DEBUG));
    }

    #[test]
    fn parts_of_traces_are_logged_to_whoever_names_them() {
        assert!(!logs("trace", SPANS, Level::INFO));
        assert!(logs("info,ringfence::spans=info", SPANS, Level::INFO));
    }

    #[test]
    fn who_names_a_crate_has_the_last_word() {
        let directives = "ringfence_raft=error,ringfence_server=debug";
        assert!(!logs(directives, "ringfence_raft::quorum", Level::INFO));
        assert!(logs(directives, "ringfence_service::reader", Level::DEBUG));
    }
}
