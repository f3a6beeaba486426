//! The routes in use, with their upstreams, and the search for the route of a request.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use futures::{FutureExt as _, future::join_all};
use http::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use ringfence_patterns::Upstream;
use serde::Deserialize;

use super::{
    headers::authority,
    refusal::Refusal,
    route::{Route, Routes, Target},
};

/// A record whose host and path are readable. If the rest is not, it still takes its requests and
/// refuses them: they must not fall through to a wider route that may need no token.
pub(super) struct Stored {
    host: Option<String>,
    segments: Vec<String>,
    loose_segments: Vec<String>,
    route: Result<Route, String>,
}

impl Stored {
    pub fn read(routes: &Routes, record: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Place {
            path: String,
            host: Option<String>,
        }
        let text = ringfence_input::text(record).map_err(|why| format!("the record {why}"))?;
        let Place { path, host } = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let segments = segments(path.trim_end_matches('/'));
        Ok(Self { host, segments, loose_segments: loose_segments(&path), route: routes.read(record) })
    }
}

/// A route with its running upstream.
pub(super) struct Active {
    pub route: Route,
    pub upstream: Upstream,
}

struct Entry {
    name: String,
    stored: Arc<Stored>,
    active: Option<Arc<Active>>,
}

#[derive(Default)]
pub(super) struct Table {
    /// The longest path first, and of equal ones the route with a host.
    entries: Vec<Entry>,
    pub upstreams: Vec<(Target, Upstream)>,
}

impl Table {
    /// Builds the next table. Unchanged upstreams keep their breakers and their parts of the rate.
    pub fn renewed(&self, stored: Vec<(String, Arc<Stored>)>, start: impl Fn(&Target) -> Upstream) -> Self {
        let mut table = Self::default();
        let routes = || stored.iter().filter_map(|(_, stored)| stored.route.as_ref().ok());
        for (name, stored) in &stored {
            let active = stored.route.as_ref().ok().map(|route| {
                let target = routes().fold(route.target(), Target::tightened_by);
                let upstream = table.upstream(&target).unwrap_or_else(|| {
                    let upstream = self.upstream(&target).unwrap_or_else(|| start(&target));
                    table.upstreams.push((target, upstream.clone()));
                    upstream
                });
                Arc::new(Active { route: route.clone(), upstream })
            });
            table.entries.push(Entry { name: name.clone(), stored: stored.clone(), active });
        }
        table.entries.sort_by_key(|entry| (Reverse(entry.stored.segments.len()), entry.stored.host.is_none()));
        table
    }

    fn upstream(&self, target: &Target) -> Option<Upstream> {
        self.upstreams.iter().find(|(known, _)| known == target).map(|(_, upstream)| upstream.clone())
    }

    pub fn find<B>(&self, request: &Request<B>) -> Result<Arc<Active>, Refusal> {
        let path = request.uri().path();
        if request.method() == Method::CONNECT || !path.starts_with('/') {
            return Err(Refusal::bad_request("the gateway forwards only requests for a path"));
        }
        let authority = authority(request)?;
        let host = authority.as_ref().map_or("", |authority| authority.host().trim_end_matches('.'));
        let on_host = |stored: &Stored| {
            stored.host.as_ref().is_none_or(|wanted| wanted.trim_end_matches('.').eq_ignore_ascii_case(host))
        };
        let entries = || self.entries.iter().filter(|entry| on_host(&entry.stored));
        let (exact, loose) = (segments(path), loose_segments(path));
        let Some(entry) = entries().find(|entry| exact.starts_with(&entry.stored.segments)) else {
            return Err(Refusal::new(StatusCode::NOT_FOUND, "NO_ROUTE", "no route matches this host and path"));
        };
        // A service may read /ADMIN, //admin or /x/../admin as /admin, whose route needs a token.
        let loosely = entries().find(|entry| loose.starts_with(&entry.stored.loose_segments));
        if loose.iter().any(|part| part == "." || part == "..") || loosely.is_none_or(|other| other.name != entry.name)
        {
            return Err(Refusal::bad_request("the path has a dot segment, or is another spelling of a route's path"));
        }
        entry.active.clone().ok_or_else(|| {
            let message = format!("the route {:?} is invalid; `ringfence gateway route list` says why", entry.name);
            Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "BAD_ROUTE", message)
        })
    }

    pub fn problems(&self, has_keys: bool) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        if self.entries.is_empty() {
            problems.insert("there are no routes; add one with `ringfence gateway route put`".to_owned());
        }
        for Entry { name, stored, .. } in &self.entries {
            let why = match &stored.route {
                Err(why) => why,
                Ok(route) if route.jwt && !has_keys => "it needs a token, and the gateway has no --jwt-keys",
                Ok(_) => continue,
            };
            problems.insert(format!("the route {name:?} refuses all requests: {why}"));
        }
        for (target, upstream) in &self.upstreams {
            if let Some(Err(error)) = upstream.ready().now_or_never() {
                problems.insert(format!("the upstream {}: {error}", target.to));
            }
        }
        problems
    }

    pub async fn close(&self) {
        join_all(self.upstreams.iter().map(|(_, upstream)| upstream.clone().close())).await;
    }
}

fn segments(path: &str) -> Vec<String> {
    let parts = path.strip_prefix('/').unwrap_or(path).split_terminator('/');
    parts.map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned()).collect()
}

/// Splits a path as the most forgiving server would.
fn loose_segments(path: &str) -> Vec<String> {
    let path = percent_decode_str(path).decode_utf8_lossy().to_lowercase();
    let parts = path.split(['/', '\\']).filter_map(|part| part.split(';').next());
    parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
}
