//! The gateway's metrics, for Prometheus. Labels name routes and upstreams, never paths or users.

use std::collections::BTreeMap;

use ringfence_metrics::Text;
use ringfence_patterns::Breaker;

use super::Gateway;

pub(super) fn text(gateway: &Gateway) -> String {
    let (table, mut text) = (gateway.table(), Text::default());
    let routes = table.routes().map(|active| (&*active.name, &*active.metrics)).chain([("", &*gateway.unrouted)]);
    let routes: Vec<_> = routes.filter(|(_, metrics)| !metrics.requests.lock().is_empty()).collect();
    let name = "gateway_requests_total";
    text.family(name, "counter", "Finished requests.");
    for (route, metrics) in &routes {
        for ((status, error), count) in metrics.requests.lock().iter() {
            text.sample(name, &[("route", route), ("status", &status.to_string()), ("error", error)], *count);
        }
    }
    let name = "gateway_request_duration_seconds";
    text.family(name, "histogram", "Time from the head of a request to the end of its response.");
    routes.iter().for_each(|(route, metrics)| text.histogram(name, &[("route", route)], &metrics.duration));
    let name = "gateway_cache_hits_total";
    text.family(name, "counter", "Requests that the cache answered.");
    routes.iter().for_each(|(route, metrics)| text.sample(name, &[("route", route)], metrics.cache_hits.get()));

    let mut upstreams = BTreeMap::<&str, (usize, bool)>::new();
    for ((name, _), running) in &table.upstreams {
        let (instances, is_open) = upstreams.entry(name).or_default();
        *instances += running.upstream.addresses().len();
        *is_open |= !matches!(running.upstream.breaker(), Breaker::Closed | Breaker::ForcedClosed);
    }
    let name = "gateway_upstream_instances";
    text.family(name, "gauge", "Instances that get calls.");
    upstreams.iter().for_each(|(upstream, (count, _))| text.sample(name, &[("upstream", upstream)], *count));
    let name = "gateway_upstream_breaker_open";
    text.family(name, "gauge", "1 while the breaker stops this gateway's calls.");
    upstreams.iter().for_each(|(upstream, (_, open))| text.sample(name, &[("upstream", upstream)], u8::from(*open)));

    text.single("gateway_cache_bytes", "gauge", "Memory that cached responses take.", gateway.cache.bytes());
    text.single("gateway_problems", "gauge", "Problems that /health lists.", gateway.problems().len());
    let dropped = gateway.log.as_ref().map_or(0, |log| log.dropped());
    text.single("gateway_access_log_dropped_total", "counter", "Lines that the access log lost.", dropped);
    let dropped = ringfence_metrics::LOG_LINES_DROPPED.get();
    text.single("gateway_log_lines_dropped_total", "counter", "Log lines that no reader took.", dropped);
    text.finish()
}
