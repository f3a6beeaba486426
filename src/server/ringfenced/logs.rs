//! Sets up structured logs on standard error, and routes trace spans to the exporter.

use std::backtrace::{Backtrace, BacktraceStatus};

use ringfence_raft::{ECHOING_TARGETS, NO_ECHO};
use ringfence_server::config::{LogFormat, Settings};
use ringfence_service::trace::SPANS;
use tracing::{Event, Level, Subscriber, field::Field, level_filters::LevelFilter};
use tracing_subscriber::{
    Layer,
    filter::Targets,
    fmt::{self, FmtContext, FormatEvent, FormatFields, format::Writer},
    layer::SubscriberExt,
    registry,
    registry::LookupSpan,
    util::SubscriberInitExt,
};

use crate::{
    output::complain,
    traces::{self, Collector},
};

/// Directives that quieten our dependencies, whose `info` messages are of no use to operators.
const QUIET: &str = "openraft=error,sled=warn,h2=warn,hyper=warn,hyper_util=warn,tower=warn,tonic=warn";

/// The log target that stands for the whole server in directives.
const SERVER: &str = "ringfence_server";

/// The prefix of the log targets of all our crates.
const CRATES: &str = "ringfence_";

/// Drops the errors that only repeat that Raft's core has stopped. Any call in flight causes them
/// at a clean stop. If the core stops for a fault, the core itself logs that fault.
///
/// It wraps the format, because a layer's filter that rejects an event by its message also loses
/// the thread's next event.
struct WithoutEchoes<F>(F);

impl<S, N, F> FormatEvent<S, N> for WithoutEchoes<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, line: Writer<'_>, event: &Event<'_>) -> std::fmt::Result {
        if is_echo(event) { Ok(()) } else { self.0.format_event(context, line, event) }
    }
}

fn is_echo(event: &Event<'_>) -> bool {
    if *event.metadata().level() != Level::ERROR || !ECHOING_TARGETS.contains(&event.metadata().target()) {
        return false;
    }
    let mut text = String::new();
    event.record(&mut |_: &Field, value: &dyn std::fmt::Debug| text += &format!("{value:?}"));
    !text.contains(NO_ECHO)
}

/// Starts logging. Returns the trace exporter, if traces are configured. Call it once.
pub fn start(settings: &Settings) -> Option<Collector> {
    let level = &settings.log_level;
    let lone = level.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let directives = if lone { format!("{level},{QUIET}") } else { level.clone() };
    // Parsing can't fail, because the configuration has validated the directives.
    let filter = expand(&directives.parse::<Targets>().unwrap_or_default());
    let lines = fmt::layer().with_writer(|| ringfence_console::Log);
    let lines = match settings.log_format {
        LogFormat::Text => lines
            .fmt_fields(ringfence_console::escape::Fields)
            .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
            .with_target(false)
            .map_event_format(WithoutEchoes)
            .boxed(),
        LogFormat::Json => lines.json().flatten_event(true).map_event_format(WithoutEchoes).boxed(),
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

/// Makes a directive for `ringfence_server` cover all our crates. A directive that names a crate
/// takes precedence, because its target is longer.
fn expand(given: &Targets) -> Targets {
    let named = given.iter().map(|(target, level)| (if target == SERVER { CRATES } else { target }, level));
    // Trace spans are logged only if a directive names their target.
    let all = Targets::new().with_target(SPANS, LevelFilter::OFF).with_targets(named);
    given.default_level().map_or(all.clone(), |level| all.with_default(level))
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
    fn spans_are_logged_only_if_a_directive_names_them() {
        assert!(!logs("trace", SPANS, Level::INFO));
        assert!(logs("info,ringfence::spans=info", SPANS, Level::INFO));
    }

    #[test]
    fn only_the_echoes_of_a_stopped_core_are_dropped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = fmt::layer().with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(registry().with(lines.map_event_format(WithoutEchoes)), || {
            tracing::error!(target: ECHOING_TARGETS[0], "failed to receive from RaftCore: None");
            tracing::error!(target: ECHOING_TARGETS[0], "response dropped while RaftCore is running");
            tracing::error!("RaftCore::main error: the disk has failed");
        });
        let logged = std::fs::read_to_string(file.path()).unwrap();
        assert!(logged.lines().count() == 2 && !logged.contains("failed to receive"), "{logged}");
    }

    #[test]
    fn a_directive_for_a_crate_takes_precedence() {
        let directives = "ringfence_raft=error,ringfence_server=debug";
        assert!(!logs(directives, "ringfence_raft::quorum", Level::INFO));
        assert!(logs(directives, "ringfence_service::reader", Level::DEBUG));
    }
}
