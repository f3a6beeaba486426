//! etcd's monitoring endpoints: version, health and metrics.

mod figures;
mod probes;

use axum::{
    extract::{RawQuery, State},
    http::{StatusCode, header::CONTENT_TYPE},
    response::IntoResponse,
};
use ringfence_core::query::Stats;
use ringfence_service::{Freshness, ServiceError, readiness::NotReady};
use serde_json::json;
use tonic::{Code, Request, Status};

pub use self::{figures::metrics, probes::probes};
use super::Gateway;
use crate::{
    errors,
    maintenance::{CLUSTER_VERSION, VERSION},
};

const JSON: [(axum::http::HeaderName, &str); 1] = [(CONTENT_TYPE, "application/json")];

pub async fn version() -> impl IntoResponse {
    let versions = json!({ "etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION, "storage": CLUSTER_VERSION });
    (JSON, versions.to_string())
}

/// Reports a member as healthy if it can serve linearizable reads. With `serializable=true`, a
/// local read is enough. Liveness probes use that, since no restart brings a lost majority back.
pub async fn health(State(gateway): State<Gateway>, RawQuery(query): RawQuery) -> impl IntoResponse {
    let is_local = query.unwrap_or_default().split('&').any(|pair| pair == "serializable=true");
    let read = if is_local { serializable_read(&gateway) } else { linearizable_read(&gateway).await };
    let leaderless = Status::from(errors::NO_LEADER);
    let (status, health, reason) = match read {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(error) if error.message() == leaderless.message() => {
            (StatusCode::SERVICE_UNAVAILABLE, "false", "RAFT NO LEADER".to_owned())
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, "false", format!("RANGE ERROR:{}", error.message())),
    };
    (status, JSON, json!({ "health": health, "reason": reason }).to_string())
}

/// Checks that this member can read its local state.
fn serializable_read(gateway: &Gateway) -> Result<(), Status> {
    gateway.frontend.service(&Request::new(()))?.look(&Stats).map(drop).map_err(errors::status)
}

/// Checks that this member can serve a linearizable read. Fails at once without a leader.
async fn linearizable_read(gateway: &Gateway) -> Result<(), Status> {
    match gateway.frontend.members.check_ready() {
        Err(NotReady::Waits(why)) => return Err(errors::status(ServiceError::Apart(why))),
        Err(NotReady::NoLeader) => return Err(errors::NO_LEADER.into()),
        // The read waits until the member has caught up.
        Ok(()) | Err(NotReady::Asking | NotReady::CatchingUp { .. }) => {}
        Err(why) => return Err(errors::own(Code::Unavailable, why)),
    }
    match gateway.frontend.service(&Request::new(()))?.fresh(Freshness::Linearizable).await {
        // The anonymous user's rate limit doesn't make this member unhealthy.
        Ok(()) | Err(ServiceError::Bounded { .. }) => Ok(()),
        Err(error) => Err(errors::status(error)),
    }
}
