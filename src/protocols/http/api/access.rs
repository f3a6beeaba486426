//! Signing in, and the caller's identity and rights.

use std::time::Duration;

use axum::http::{HeaderValue, Method, header::CACHE_CONTROL};
use ringfence_core::Span;
use ringfence_service::{Standing, caller_view::KeySet, proposer::wall_ms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Answer, Ask, Route,
    ask::{STALE, done},
    route::Gives,
};
use crate::{
    Problem,
    shapes::{KeyName, Prefix},
};

/// The lifetime of a sign-in token: long enough for a work shift.
const TOKEN_LIFE: Duration = Duration::from_secs(12 * 3600);
/// The only route whose body is JSON.
pub const LOGIN_PATH: &str = "/v1/login";

pub const ROUTES: &[Route] = &[
    Route::new(Method::POST, LOGIN_PATH, Gives::json::<SignedIn>(), |ask| Box::pin(login(ask)))
        .about("Checks a password, and returns a token that lasts 12 hours.")
        .takes("The user's name and password."),
    Route::new(Method::GET, "/v1/whoami", Gives::json::<Caller>(), |ask| Box::pin(who_am_i(ask)))
        .about("The caller's name, roles and rights.")
        .params(&[&STALE]),
];

#[derive(Deserialize, JsonSchema)]
pub struct Login {
    name: String,
    password: String,
}

#[derive(Serialize, JsonSchema)]
struct SignedIn {
    /// The token to send in the header `Authorization: Bearer TOKEN`.
    token: String,
    until_wall_ms: u64,
}

#[derive(Serialize, JsonSchema)]
struct Caller {
    /// The caller's user name; empty for an anonymous caller.
    principal: String,
    roles: Vec<String>,
    /// Whether the caller's roles let it administer the cluster.
    admin: bool,
    /// Whether the caller has this member's machine token, which allows everything on this member.
    machine: bool,
    /// Whether access control is on.
    enforced: bool,
    /// When the caller's token expires, in milliseconds since 1970. Null if the caller has no token
    /// that expires.
    until_wall_ms: Option<u64>,
    may: Rights,
}

/// The caller's effective rights. While access control is off, the caller has all rights.
#[derive(Serialize, JsonSchema)]
struct Rights {
    admin: bool,
    read: Vec<Granted>,
    write: Vec<Granted>,
    lock: Vec<Granted>,
}

/// The keys that a right covers: a prefix, one key, or a range that excludes its end.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Granted {
    Prefix(Prefix),
    Key(KeyName),
    Range { from: String, to: Option<String> },
}

fn granted(keys: &KeySet) -> Vec<Granted> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let spans = keys.spans().map(|span| match span {
        Span::Prefix(prefix) => Granted::Prefix(prefix.as_ref().into()),
        Span::Key(key) => Granted::Key(key.as_ref().into()),
        Span::Between { start, end } => Granted::Range { from: text(&start), to: Some(text(&end)) },
        Span::From(start) => Granted::Range { from: text(&start), to: None },
    });
    spans.collect()
}

async fn login(mut ask: Ask) -> Answer {
    let body = ask.value().await?;
    // Discard the parser's message, which could quote the password.
    let login = ringfence_input::text(&body).ok().and_then(|text| serde_json::from_str(&text).ok());
    let Login { name, password } =
        login.ok_or_else(|| Problem::invalid(r#"the body must be JSON: {"name": "NAME", "password": "PASSWORD"}"#))?;
    let until_wall_ms = (wall_ms() / 1000 + TOKEN_LIFE.as_secs()) * 1000;
    let token = ask.service.login_even_without_leader(name.trim().to_owned(), password, TOKEN_LIFE).await?;
    let mut response = done(&SignedIn { token, until_wall_ms })?;
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn who_am_i(ask: Ask) -> Answer {
    let standing = if ask.params.flag(&STALE) { ask.service.local_standing() } else { ask.service.standing().await };
    let Standing { principal, has_the_machine: machine, roles, admin, enforced } = standing?;
    let (until_wall_ms, may) = (ask.service.principal().until_wall_ms(), ask.service.permissions()?);
    let [read, write, lock] = [&may.read, &may.write, &may.lock].map(granted);
    let may = Rights { admin: may.admin, read, write, lock };
    ask.found(&Caller { principal, roles, admin, machine, enforced, until_wall_ms, may })
}
