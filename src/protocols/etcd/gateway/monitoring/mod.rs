//! etcd's monitoring endpoints: version, health and metrics.

mod checks;
mod metrics;
mod probes;

use axum::{
    extract::{RawQuery, State},
    http::{StatusCode, header::CONTENT_TYPE},
    response::IntoResponse,
};
use serde_json::json;
use tonic::Status;

use self::checks::{linearizable_read, serializable_read};
pub use self::{metrics::metrics, probes::probes};
use super::state::Gateway;
use crate::{
    errors,
    version::{CLUSTER_VERSION, VERSION},
};

const JSON: [(axum::http::HeaderName, &str); 1] = [(CONTENT_TYPE, "application/json")];

pub async fn version() -> impl IntoResponse {
    let versions = json!({ "etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION, "storage": CLUSTER_VERSION });
    (JSON, versions.to_string())
}

/// Reports a member as healthy if it can serve linearizable reads. With `serializable=true`, a
/// local read is enough. Liveness probes set that flag, because restarting a member doesn't help
/// when the majority is lost.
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
