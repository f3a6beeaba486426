//! The admin port: the gateway's health, and the instances of its upstreams for other programs.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt as _;
use http::{Request, Response, StatusCode, Uri};
use serde_json::{Value, json};

use super::{
    refusal::{Refusal, json_response},
    table::Table,
};
use crate::outgoing::{Body, uri};

pub(super) fn answer<B>(request: &Request<B>, table: &Table, problems: &BTreeSet<String>) -> Response<Body> {
    let list = match request.uri().path().trim_end_matches('/') {
        "/health" => Ok(json!({ "serving": true, "problems": problems })),
        "/prometheus" => instances(table).map(prometheus),
        "/traefik" => instances(table).map(traefik),
        _ => Err(Refusal::new(StatusCode::NOT_FOUND, "NOT_FOUND", "this port has /health, /prometheus and /traefik")),
    };
    list.map_or_else(Refusal::into_response, |list| json_response(&list))
}

/// For each upstream, the scheme and the `host:port` of its instances.
type Instances<'a> = BTreeMap<&'a str, BTreeSet<(String, String)>>;

fn instances(table: &Table) -> Result<Instances<'_>, Refusal> {
    let mut instances = Instances::new();
    for (target, upstream) in &table.upstreams {
        // A poller keeps its last list after an error, but would believe an empty one.
        if upstream.ready().now_or_never().is_none() {
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "LOADING", "the instances aren't loaded yet"));
        }
        let parts = |url: Uri| Some((url.scheme()?.to_string(), url.authority()?.to_string()));
        let addresses = upstream.addresses().into_iter().filter_map(|address| parts(uri(&address, "/").ok()?));
        instances.entry(&target.to).or_default().extend(addresses);
    }
    Ok(instances)
}

/// The format of Prometheus's `http_sd_configs`.
fn prometheus(instances: Instances<'_>) -> Value {
    let groups = instances.into_iter().flat_map(|(name, addresses)| {
        let group =
            move |(scheme, host)| json!({ "targets": [host], "labels": { "service": name, "__scheme__": scheme } });
        addresses.into_iter().map(group)
    });
    groups.collect()
}

/// The format of Traefik's HTTP provider.
fn traefik(instances: Instances<'_>) -> Value {
    let services = instances.into_iter().filter(|(_, addresses)| !addresses.is_empty()).map(|(name, addresses)| {
        let servers: Value =
            addresses.iter().map(|(scheme, host)| json!({ "url": format!("{scheme}://{host}") })).collect();
        (traefik_name(name), json!({ "loadBalancer": { "servers": servers } }))
    });
    let services: serde_json::Map<_, _> = services.collect();
    if services.is_empty() { json!({}) } else { json!({ "http": { "services": services } }) }
}

/// Writes `/` as `_`, and other punctuation but `-` as `__` and hex digits, so that names stay
/// distinct. Traefik gives `@` and `.` meanings of its own.
fn traefik_name(name: &str) -> String {
    let escape = |byte: u8| match byte {
        b'/' => "_".to_owned(),
        _ if byte == b'-' || byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("__{byte:02x}"),
    };
    name.bytes().map(escape).collect()
}
