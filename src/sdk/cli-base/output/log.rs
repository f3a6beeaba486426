//! Sets up logging for long-running commands.

use tracing::Level;
use tracing_subscriber::{filter::Targets, layer::SubscriberExt, util::SubscriberInitExt};

/// Logs the events of Ringfence's own crates to standard error.
pub fn start(is_json: bool) {
    let log = tracing_subscriber::fmt().with_writer(|| ringfence_console::Log).with_target(false).with_ansi(false);
    let own = Targets::new().with_target("ringfence", Level::INFO).with_target("ringfence_client", Level::WARN);
    // This fails only if there is a subscriber already.
    let _ = match is_json {
        true => log.json().flatten_event(true).finish().with(own).try_init(),
        false => log.fmt_fields(ringfence_console::escape::Fields).finish().with(own).try_init(),
    };
}
