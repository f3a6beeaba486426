//! The API under `/v1/`. Each file has a table of its [routes](Route); [`Frontend::routes`] serves
//! them all.

mod accept;
mod access;
mod ask;
mod browse;
mod cluster;
mod elections;
mod events;
mod hold;
mod keys;
mod locks;
mod openapi;
mod params;
mod parts;
mod path;
mod route;
mod sessions;
mod signals;

use std::sync::LazyLock;

use axum::{
    Router,
    body::{Body, HttpBody},
    extract::{Request, State},
    http::{
        Method, StatusCode, Uri,
        header::{ALLOW, CONTENT_LENGTH},
        request::Parts,
    },
    response::{IntoResponse, Response},
    routing::any,
};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_service::{Service, members::Members};
use serde_json::Value;

use self::params::Params;
pub use self::{
    ask::{Answer, Ask},
    parts::Frontend,
    route::Route,
};
use crate::{Problem, overview::Overview, page};

static DESCRIPTION: LazyLock<Value> = LazyLock::new(|| openapi::description(all()));

impl Frontend {
    /// Creates the HTTP API. Call this function inside the Tokio runtime. `temporary` means that
    /// this member's data is lost when its process ends.
    pub fn new(service: Service, members: Members, cluster_name: String, temporary: bool) -> Self {
        let overview = Overview::begin(&service, &members, cluster_name, temporary);
        Self {
            service,
            members,
            overview,
            locks: Default::default(),
            sessions: Default::default(),
            description: &DESCRIPTION,
        }
    }

    /// Returns the routes of the API and of the operators' page.
    pub fn routes(&self) -> Router {
        Router::new().route("/v1/{*path}", any(respond)).with_state(self.clone()).merge(page::routes())
    }
}

fn all() -> impl Iterator<Item = &'static Route> {
    [
        keys::ROUTES,
        locks::ROUTES,
        elections::ROUTES,
        sessions::ROUTES,
        signals::ROUTES,
        cluster::ROUTES,
        browse::ROUTES,
        access::ROUTES,
        openapi::ROUTES,
    ]
    .into_iter()
    .flatten()
}

/// Reads the route, name and parameters from a request's method and URI.
///
/// # Errors
/// Fails if no route matches, or the name or a parameter is invalid.
pub fn read(method: &Method, uri: &Uri) -> Result<(&'static Route, Bytes, Params), Problem> {
    let (route, name) = route::find(all(), method, uri.path())?;
    Ok((route, path::name(name)?, Params::read(uri.query().unwrap_or_default(), route.params)?))
}

async fn respond(State(frontend): State<Frontend>, request: Request) -> Response {
    let is_head = request.method() == Method::HEAD;
    let (request, body) = request.into_parts();
    let response = match read(&request.method, &request.uri) {
        Ok((route, name, params)) => {
            let ask = ask(frontend, name, params, request, body);
            let mut response = (route.handler)(ask).await.unwrap_or_else(IntoResponse::into_response);
            // Attach the route, so that the metrics middleware can label the request with it.
            response.extensions_mut().insert(route);
            response
        }
        Err(Problem { allow: Some(allow), .. }) if request.method == Method::OPTIONS => {
            (StatusCode::NO_CONTENT, [(ALLOW, allow)]).into_response()
        }
        Err(problem) => problem.into_response(),
    };
    if !is_head {
        return response;
    }
    // Drop the body of a HEAD response, since a streaming body would never end.
    let length = response.body().size_hint().exact();
    let mut response = response.map(|_| Body::empty());
    response.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, length.into())));
    response
}

fn ask(frontend: Frontend, name: Bytes, params: Params, request: Parts, body: Body) -> Ask {
    Ask {
        service: frontend.service.for_request(request.extensions.get()),
        frontend,
        name,
        params,
        uri: (request.uri.path().to_owned(), request.uri.query().unwrap_or_default().to_owned()),
        line: request.extensions.get().cloned(),
        headers: request.headers,
        version: request.version,
        body: Mutex::new(body),
    }
}
