//! The admin port. It serves the gateway's health and metrics, and lists the upstreams' instances
//! for other programs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
};

use futures::FutureExt as _;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use serde_json::{Value, json};

use super::{
    Gateway, metrics,
    refusal::{Refusal, json_response},
    routing::Table,
};
use crate::outgoing::{Body, full, uri};

pub(super) fn answer<B>(request: &Request<B>, gateway: &Gateway) -> Response<Body> {
    let list = match request.uri().path().trim_end_matches('/') {
        "/health" => return health(gateway),
        "/metrics" => {
            let mut response = Response::new(full(metrics::text(gateway)));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4"));
            return response;
        }
        "/prometheus" => instances(&gateway.table()).map(prometheus),
        "/traefik" => instances(&gateway.table()).map(traefik),
        _ => {
            let message = "this port has /health, /metrics, /prometheus and /traefik";
            Err(Refusal::new(StatusCode::NOT_FOUND, "NOT_FOUND", message))
        }
    };
    list.map_or_else(Refusal::into_response, |list| json_response(&list))
}

/// Answers `/health`, which fails only while the gateway is stopping. Problems are listed but don't
/// fail the check. All gateways have the same problems, so a failing check would make a load
/// balancer drop every gateway, although most routes work.
fn health(gateway: &Gateway) -> Response<Body> {
    let is_serving = !gateway.is_stopping.load(Ordering::Relaxed);
    let mut response = json_response(&json!({ "serving": is_serving, "problems": gateway.problems() }));
    if !is_serving {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    response
}

/// For each upstream, the scheme and the `host:port` of its instances.
type Instances<'a> = BTreeMap<&'a str, BTreeSet<(String, String)>>;

fn instances(table: &Table) -> Result<Instances<'_>, Refusal> {
    let mut instances = Instances::new();
    for ((name, _), running) in &table.upstreams {
        let upstream = &running.upstream;
        // Fail instead of returning an empty list. A poller such as Prometheus keeps its last list
        // after an error, but would drop all targets after an empty list.
        if upstream.ready().now_or_never().is_none() {
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "LOADING", "the instances aren't loaded yet"));
        }
        let parts = |url: Uri| Some((url.scheme()?.to_string(), url.authority()?.to_string()));
        let addresses = upstream.addresses().into_iter().filter_map(|address| parts(uri(&address, "/").ok()?));
        instances.entry(name).or_default().extend(addresses);
    }
    Ok(instances)
}

/// Formats the instances for Prometheus's `http_sd_configs`.
fn prometheus(instances: Instances<'_>) -> Value {
    let groups = instances.into_iter().flat_map(|(name, addresses)| {
        let group =
            move |(scheme, host)| json!({ "targets": [host], "labels": { "service": name, "__scheme__": scheme } });
        addresses.into_iter().map(group)
    });
    groups.collect()
}

/// Formats the instances for Traefik's HTTP provider.
fn traefik(instances: Instances<'_>) -> Value {
    let services = instances.into_iter().filter(|(_, addresses)| !addresses.is_empty()).map(|(name, addresses)| {
        let servers: Value =
            addresses.iter().map(|(scheme, host)| json!({ "url": format!("{scheme}://{host}") })).collect();
        (traefik_name(name), json!({ "loadBalancer": { "servers": servers } }))
    });
    let services: serde_json::Map<_, _> = services.collect();
    if services.is_empty() { json!({}) } else { json!({ "http": { "services": services } }) }
}

/// Escapes a name for Traefik, in which `@` and `.` have special meanings. A slash becomes `_`, and
/// a hyphen is kept. Other punctuation becomes `__` and two hex digits, so that names stay
/// distinct.
fn traefik_name(name: &str) -> String {
    let escape = |byte: u8| match byte {
        b'/' => "_".to_owned(),
        _ if byte == b'-' || byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("__{byte:02x}"),
    };
    name.bytes().map(escape).collect()
}
