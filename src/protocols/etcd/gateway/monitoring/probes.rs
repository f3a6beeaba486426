//! `/livez` and `/readyz`, as in etcd 3.6. Each runs several checks. A single check has its own
//! path, such as `/readyz/non_learner`.

use axum::{
    Router,
    extract::{Path, RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use ringfence_service::alarms;
use tonic::Status;

use super::checks::{linearizable_read, serializable_read};
use crate::gateway::state::Gateway;

/// Returns the routes of both probes.
pub fn probes() -> Router<Gateway> {
    let mut routes = Router::new();
    for (path, checks) in [("/livez", LIVEZ), ("/readyz", READYZ)] {
        let all = move |State(gateway): State<Gateway>, RawQuery(query): RawQuery| async move {
            run(&gateway, checks, &Options::of(query.as_deref())).await
        };
        let one = move |State(gateway): State<Gateway>, Path(name): Path<String>, RawQuery(query): RawQuery| async move {
            let Some(check) = checks.iter().find(|check| check.name() == name) else {
                return (StatusCode::NOT_FOUND, "404 page not found\n").into_response();
            };
            // A check that is requested by its own path can't be excluded.
            run(&gateway, &[*check], &Options { excluded: Vec::new(), ..Options::of(query.as_deref()) }).await
        };
        routes = routes.route(path, get(all)).route(&format!("{path}/{{check}}"), get(one));
    }
    routes
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    /// Fails if this member's state differs from the other members'. This check never reports
    /// damage on disk, because such damage makes the member exit.
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] = &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

impl Check {
    fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }

    async fn run(self, gateway: &Gateway) -> Result<(), Status> {
        match self {
            Self::DataCorruption if alarms::differs(&gateway.frontend.members.own_status()) => {
                Err(Status::data_loss("alarm activated: CORRUPT"))
            }
            Self::DataCorruption => Ok(()),
            Self::SerializableRead => serializable_read(gateway),
            Self::LinearizableRead => linearizable_read(gateway).await,
            Self::NonLearner => {
                let is_voter = gateway.frontend.members.own_status().member.is_some_and(|member| member.voter);
                if is_voter { Ok(()) } else { Err(Status::unavailable("not supported for learner")) }
            }
        }
    }
}

/// The parameters of a probe.
#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    excluded: Vec<String>,
    verbose: bool,
}

impl Options {
    fn of(query: Option<&str>) -> Self {
        let mut options = Self::default();
        for pair in query.unwrap_or_default().split('&') {
            match pair.split_once('=').unwrap_or((pair, "")) {
                ("exclude", name) => options.excluded.push(name.to_owned()),
                ("verbose", _) => options.verbose = true,
                _ => {}
            }
        }
        options
    }
}

/// Runs the checks that aren't excluded. The response lists each check's result if any check fails,
/// or if `verbose` is set.
async fn run(gateway: &Gateway, checks: &[Check], options: &Options) -> Response {
    let (mut lines, mut all_passed) = (String::new(), true);
    for check in checks.iter().filter(|check| !options.excluded.iter().any(|name| name == check.name())) {
        match check.run(gateway).await {
            Ok(()) => lines.push_str(&format!("[+]{} ok\n", check.name())),
            Err(error) => {
                all_passed = false;
                lines.push_str(&format!("[-]{} failed: {}\n", check.name(), error.message()));
            }
        }
    }
    match (all_passed, options.verbose) {
        (false, _) => (StatusCode::SERVICE_UNAVAILABLE, format!("{lines}\n")).into_response(),
        (true, true) => format!("{lines}ok\n").into_response(),
        (true, false) => "ok\n".into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_may_repeat_and_lack_a_value() {
        assert_eq!(Options::of(None), Options::default());
        let excluded = ["non_learner", "data_corruption"].map(str::to_owned).to_vec();
        let options = Options::of(Some("verbose&exclude=non_learner&exclude=data_corruption&other=1"));
        assert_eq!(options, Options { excluded, verbose: true });
    }
}
