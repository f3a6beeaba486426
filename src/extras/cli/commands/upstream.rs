//! `ringfence upstream`: shows and overrides the circuit breaker that an upstream's callers share.

use ringfence_patterns::{Force, Health, Service, Upstream};

use crate::args::service::{Action, UpstreamArgs};
use crate::context::{Context, Done};
use crate::errors::to_failure;
use crate::output::{Object, aligned, escape};

/// Applies the override, if there is one, and shows the state.
pub async fn run(context: &Context, args: UpstreamArgs) -> Done {
    let (client, name) = (&context.client, args.name.as_str());
    if let Some(action) = args.action {
        let force = match action {
            Action::Open => Force::Open,
            Action::Close => Force::Closed,
            Action::Auto => Force::Auto,
        };
        Upstream::force(client, name, force, args.reason.as_deref().unwrap_or_default()).await.map_err(to_failure)?;
    }
    let (status, instances) =
        tokio::try_join!(Upstream::status(client, name), Service::instances(client, name)).map_err(to_failure)?;
    let ready = instances.iter().filter(|instance| instance.health == Health::Ready).count();
    let is_forced = status.forced != Force::Auto;
    // One caller alone can't open the shared breaker. But if every caller has opened its own local
    // breaker, calls are blocked just the same, so show the breaker as open.
    let is_open = status.is_open || (status.votes > 0 && status.votes >= status.callers);
    let breaker = if status.forced == Force::Open || (!is_forced && is_open) { "open" } else { "closed" };
    if instances.is_empty() && status.callers == 0 && status.at_once.or(status.per_second).is_none() {
        context.output.warn(&format!("`{name}` has no registered instance and no known caller; check the name"));
    }
    let object = || {
        Object::new()
            .field("name", name)
            .field("breaker", breaker)
            .field("forced", is_forced)
            .field("reason", status.reason.as_str())
            .field("instances", instances.len())
            .field("ready", ready)
            .field("callers", status.callers)
            .field("votes", status.votes)
            .field("at_once", status.at_once)
            .field("in_flight", status.in_flight)
            .field("per_second", status.per_second)
    };
    let lines = || {
        let rows = [
            ("breaker", Some(format!("{breaker}{}", if is_forced { " (forced)" } else { "" }))),
            ("reason", Some(escape(status.reason.as_bytes())).filter(|reason| !reason.is_empty())),
            ("instances", Some(format!("{ready} of {} ready", instances.len()))),
            ("callers", Some(format!("{} of {} vote to open", status.votes, status.callers))),
            ("at once", status.at_once.map(|limit| format!("{} of {limit}", status.in_flight))),
            ("per second", status.per_second.map(|rate| rate.to_string())),
        ];
        let rows = rows.into_iter().filter_map(|(title, value)| Some(vec![title.to_owned(), value?]));
        aligned(&[], rows).trim_end().to_owned()
    };
    context.finish(object, lines)
}
