//! Routes for sessions. HTTP clients must renew their sessions themselves.

use axum::http::Method;
use ringfence_core::{Remark, SessionId, query::Sessions as Page};
use ringfence_input::values;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Answer, Ask, Route,
    ask::{LIMIT, MIN_REVISION, PAGE_MAX, STALE, done},
    hold::{self, OWNER, TTL},
    locks::{REASON, reason},
    params::{Kind, Param},
    route::Gives,
};
use crate::{
    Problem,
    shapes::{Alive, KeyName, Session},
};

const AFTER: Param = Param::new("after", "Only sessions with a greater id.", Kind::Session);
const FORCE: Param =
    Param::new("force", "The session is another client's, so the history shows its locks as lost.", Kind::Flag);

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/sessions", Gives::json::<Sessions>(), |ask| Box::pin(list(ask)))
        .about("Open sessions, page by page.")
        .params(&[&AFTER, &LIMIT, &STALE, &MIN_REVISION]),
    Route::new(Method::POST, "/v1/sessions", Gives::json::<Alive>(), |ask| Box::pin(open(ask)))
        .about("Opens a session, which ends unless it is renewed within its TTL.")
        .params(&[&TTL, &OWNER]),
    Route::new(Method::GET, "/v1/sessions/{session}", Gives::json::<Shown>(), |ask| Box::pin(show(ask)))
        .about("A session, with what is bound to it.")
        .params(&[&STALE, &MIN_REVISION]),
    Route::new(Method::POST, "/v1/sessions/{session}/renew", Gives::json::<Alive>(), |ask| Box::pin(renew(ask)))
        .about("Renews a session for its whole TTL."),
    Route::new(Method::DELETE, "/v1/sessions/{session}", Gives::json::<Closed>(), |ask| Box::pin(close(ask)))
        .about("Closes a session, with all keys and claims that are bound to it.")
        .params(&[&FORCE, &REASON]),
];

/// A page of sessions.
#[derive(Serialize, JsonSchema)]
struct Sessions {
    sessions: Vec<Session>,
    /// The URL of the next page; null on the last page.
    next: Option<String>,
    revision: u64,
}

/// A session, and up to 1000 of its keys.
#[derive(Serialize, JsonSchema)]
struct Shown {
    #[serde(flatten)]
    session: Session,
    bound: Vec<KeyName>,
}

#[derive(Serialize, JsonSchema)]
struct Closed {
    session: String,
    /// The number of keys and claims that were deleted with the session.
    deleted: u64,
}

/// The session that the path names.
fn named(ask: &Ask) -> Result<SessionId, Problem> {
    let text = String::from_utf8_lossy(&ask.name);
    values::session_id(&text).map(SessionId).map_err(|why| Problem::invalid(format!("{text}: {why}")))
}

async fn list(ask: Ask) -> Answer {
    let limit = ask.limit();
    let after = ask.params.session(&AFTER).map_or(0, |session| session.0);
    // Fetch one extra entry to find out whether another page follows.
    let (mut views, header) = ask.service.read(&Page { after, limit: limit + 1 }, ask.freshness()).await?;
    let more = views.len() > limit;
    views.truncate(limit);
    let next = views.last().filter(|_| more).map(|last| ask.next_page(last.id.to_string().as_bytes()));
    ask.found(&Sessions { sessions: views.iter().map(Session::from).collect(), next, revision: header.revision })
}

async fn open(ask: Ask) -> Answer {
    let (ttl_ms, owner) = hold::session(&ask)?;
    done(&Alive::new(ask.service.open_session(ttl_ms, owner, None).await?, ttl_ms))
}

async fn show(ask: Ask) -> Answer {
    let (view, _) = ask.service.session(named(&ask)?, ask.freshness()).await.map_err(Problem::of_subject)?;
    let bound = view.keys.iter().take(PAGE_MAX as usize).map(|key| key.as_ref().into()).collect();
    ask.found(&Shown { session: (&view).into(), bound })
}

async fn renew(ask: Ask) -> Answer {
    let session = named(&ask)?;
    let renewed = ask.service.renewing_promptly().renew(vec![session]).await.map_err(Problem::of_subject)?;
    match renewed.into_iter().next().flatten() {
        Some(ttl_ms) => done(&Alive::new(session, ttl_ms)),
        None => Err(Problem::of_subject(ringfence_core::Refusal::SessionUnknown(session).into())),
    }
}

async fn close(ask: Ask) -> Answer {
    let id = named(&ask)?;
    let remark = if ask.params.flag(&FORCE) { Some(Remark::Forced(reason(&ask))) } else { ask.gave_up() };
    let deleted = ask.service.close_session(id, remark).await.map_err(Problem::of_subject)?;
    ask.note("a session was closed", &id.to_string(), ask.params.text(&REASON));
    done(&Closed { session: id.to_string(), deleted })
}
