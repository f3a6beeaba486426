//! Generates the OpenAPI document from the routes.

use axum::http::Method;
use schemars::{SchemaGenerator, generate::SchemaSettings};
use serde_json::{Map, Value, json};

use super::{
    Answer, Ask, Route,
    access::{LOGIN_PATH, Login},
    events::WATCH,
    params::{Kind, Param},
    route::{Gives, schema},
};
use crate::problem::{MEDIA_TYPE, Problem};

pub const ROUTES: &[Route] =
    &[Route::new(Method::GET, "/v1/openapi.json", Gives::json::<Map<String, Value>>(), |ask| Box::pin(describe(ask)))
        .about("This description.")];

const KNOWN: Param = Param::new(
    "If-None-Match",
    "The `ETag` of the client's cached copy. If it still matches, the answer is 304.",
    Kind::Text,
);

async fn describe(ask: Ask) -> Answer {
    ask.found(&**ask.frontend.description)
}

/// Builds the OpenAPI document for these routes.
pub fn description(routes: impl Iterator<Item = &'static Route>) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.for_serialize().into_generator();
    let mut paths = Map::new();
    let problem = schema::<Problem>(&mut generator);
    for route in routes {
        let mut operation = json!({
            "summary": route.about,
            "parameters": parameters(route),
            "responses": {
                "200": {"description": "Done.", "content": content(route, &mut generator)},
                "default": {"description": "Why not.", "content": {MEDIA_TYPE: {"schema": problem}}},
            },
        });
        if has_conditions(route) {
            let about = "The key has changed, or the lock has another owner. Nothing was done.";
            operation["responses"]["412"] = json!({"description": about, "content": {MEDIA_TYPE: {"schema": problem}}});
        }
        if has_tag(route) {
            operation["responses"]["304"] = json!({"description": "As `If-None-Match` says."});
        }
        if let Some(about) = route.takes {
            let content = json!({"application/octet-stream": {"schema": {"type": "string"}}});
            operation["requestBody"] = json!({"description": about, "content": content});
        }
        if route.path == LOGIN_PATH {
            let content = json!({"application/json": {"schema": schema::<Login>(&mut generator)}});
            operation["requestBody"] = json!({"description": route.takes, "required": true, "content": content});
        }
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.as_str().to_lowercase()] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Ringfence", "version": env!("CARGO_PKG_VERSION"), "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"}},
        "paths": paths,
        "components": {"schemas": generator.take_definitions(true)},
    })
}

/// Describes the content types and schemas of a route's successful response.
fn content(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let text = json!({"schema": {"type": "string"}});
    let mut content = match &route.gives {
        Gives::Json(schema) => json!({"application/json": {"schema": schema(generator)}}),
        Gives::Value(schema) => json!({
            "application/json": {"schema": schema(generator)},
            "text/plain": text,
            "application/octet-stream": text,
        }),
        Gives::Lines => json!({"text/plain": text}),
    };
    if route.params.iter().any(|param| param.name == WATCH.name) {
        content["text/event-stream"] = text;
    }
    content
}

/// Whether the route supports conditional writes.
fn has_conditions(route: &Route) -> bool {
    route.params.iter().chain(route.headers).any(|param| matches!(param.kind, Kind::Holds | Kind::Tag))
}

/// Whether the route's responses have an `ETag`.
fn has_tag(route: &Route) -> bool {
    route.method == Method::GET && !matches!(route.gives, Gives::Lines)
}

fn parameters(route: &Route) -> Vec<Value> {
    let named = route.path.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let name = named.map(|(name, _)| {
        let schema = match name {
            "session" => super::params::Kind::Session.schema(),
            "name" => Kind::LockName.schema(),
            _ => json!({"type": "string", "minLength": 1}),
        };
        json!({"name": name, "in": "path", "required": true, "schema": schema})
    });
    let given = |place: &'static str| move |param: &&Param| json!({"name": param.name, "in": place, "required": param.is_needed, "description": param.about, "schema": param.schema()});
    let query = route.params.iter().map(given("query"));
    let known = has_tag(route).then_some(&KNOWN);
    let headers = route.headers.iter().copied().chain(known);
    name.into_iter().chain(query).chain(headers.map(|param| given("header")(&param))).collect()
}

#[cfg(test)]
mod tests {
    use crate::api::{DESCRIPTION, all};

    #[test]
    fn every_route_is_described_once() {
        let described = DESCRIPTION["paths"].as_object().unwrap().values().map(|path| path.as_object().unwrap().len());
        assert_eq!(described.sum::<usize>(), all().count());
        assert!(all().all(|route| !route.about.is_empty()), "each route needs a summary");
        assert!(DESCRIPTION["components"]["schemas"]["Problem"].is_object());
    }
}
