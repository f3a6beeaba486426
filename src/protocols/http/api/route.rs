//! The API's route definitions, which drive both dispatch and `openapi.json`.

use axum::http::{Method, StatusCode};
use futures::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{Answer, Ask, params::Param, path};
use crate::Problem;

/// One route of the API.
pub struct Route {
    /// The HTTP method. A GET route also answers HEAD.
    pub method: Method,
    /// The path template. If the path contains a name, such as a key, a placeholder in braces
    /// stands for it.
    pub path: &'static str,
    /// The summary in the OpenAPI document.
    pub about: &'static str,
    /// All query parameters that the route accepts.
    pub params: &'static [&'static Param],
    /// The request headers that the route reads.
    pub headers: &'static [&'static Param],
    /// Describes the body, if the route takes one.
    pub takes: Option<&'static str>,
    /// Describes the response.
    pub gives: Gives,
    /// The function that answers.
    pub handler: Handler,
}

type Handler = fn(Ask) -> BoxFuture<'static, Answer>;

impl Route {
    /// A route without parameters, headers or a body. The methods below set the other fields.
    pub(super) const fn new(method: Method, path: &'static str, gives: Gives, handler: Handler) -> Self {
        Self { method, path, about: "", params: &[], headers: &[], takes: None, gives, handler }
    }

    pub(super) const fn about(mut self, summary: &'static str) -> Self {
        self.about = summary;
        self
    }

    pub(super) const fn params(mut self, params: &'static [&'static Param]) -> Self {
        self.params = params;
        self
    }

    pub(super) const fn headers(mut self, headers: &'static [&'static Param]) -> Self {
        self.headers = headers;
        self
    }

    pub(super) const fn takes(mut self, body: &'static str) -> Self {
        self.takes = Some(body);
        self
    }
}

/// The content of a response.
pub enum Gives {
    /// An object of this schema.
    Json(fn(&mut SchemaGenerator) -> Schema),
    /// The raw value, or an object of this schema if the client accepts only JSON.
    Value(fn(&mut SchemaGenerator) -> Schema),
    /// Lines of text, streamed until the request ends.
    Lines,
}

impl Gives {
    /// A `T`, as JSON.
    pub const fn json<T: JsonSchema>() -> Self {
        Self::Json(schema::<T>)
    }
}

/// Returns the JSON Schema of `T`.
pub fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// Finds the matching route, and the undecoded name in the path.
///
/// # Errors
/// A 404 or 405 problem if no route matches.
pub fn find<'a>(
    routes: impl Iterator<Item = &'static Route>,
    method: &Method,
    path: &'a str,
) -> Result<(&'static Route, &'a str), Problem> {
    let fitting: Vec<_> = routes.filter_map(|route| Some((route, path::fit(route.path, path)?))).collect();
    let best = fitting.iter().map(|(route, _)| path::precision(route.path)).max();
    let here = || fitting.iter().filter(|(route, _)| Some(path::precision(route.path)) == best);
    let method = if method == Method::HEAD { &Method::GET } else { method };
    if let Some(found) = here().find(|(route, _)| route.method == method) {
        return Ok(*found);
    }
    Err(refusal(here().map(|(route, _)| &route.method), path))
}

fn refusal<'a>(methods: impl Iterator<Item = &'a Method>, path: &str) -> Problem {
    let methods: Vec<&str> = methods.map(Method::as_str).collect();
    if methods.is_empty() {
        let detail = format!("nothing is served at {path}; /v1/openapi.json describes the API");
        return Problem::new(StatusCode::NOT_FOUND, "NO_SUCH_PATH", detail);
    }
    let methods = methods.join(", ");
    let mut detail = format!("{path} takes {methods}");
    if path.ends_with('/') {
        detail.push_str("; a trailing slash means all keys below the path, so write a key's own trailing slash as %2F");
    }
    let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", detail);
    Problem { allow: Some(methods), ..problem }
}
