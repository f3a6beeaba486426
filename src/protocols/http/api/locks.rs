//! Routes that inspect locks, and that acquire and release locks on behalf of a session. The client
//! must renew that session itself.

use axum::http::Method;
use ringfence_core::{
    Refusal, SessionId, Which,
    limits::REASON_BYTES_MAX,
    query::{Queue, Queues},
};
use ringfence_service::{
    Freshness, ServiceError,
    authorization::SessionTerm,
    writes::{ForceRelease, Release},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Answer, Ask, Route,
    ask::{LIMIT, MIN_REVISION, STALE, done},
    hold::{self, AND, AND_SHARED, MAX_HOLD, OWNER, PERMITS, SHARED, TTL, WAIT},
    params::{Kind, Param},
    route::Gives,
};
use crate::{
    Problem,
    shapes::{Claim, Lock, Name},
};

const PREFIX: Param = Param::new("prefix", "Only names with this prefix.", Kind::Text);
const AFTER: Param = Param::new("after", "Only names that sort after this one.", Kind::Text);
const TOKEN: Param = Param::new("token", "The claim's token.", Kind::Number(1, i64::MAX as u64));
const TOKEN_NEEDED: Param = TOKEN.needed();
const SESSION: Param = Param::new("session", "The session that the claim belongs to.", Kind::Session).needed();
pub const REASON: Param =
    Param::new("reason", "The reason, for the member's log. A lock's history keeps its first 1024 bytes.", Kind::Text);

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/locks", Gives::json::<Locks>(), |ask| Box::pin(list(ask)))
        .about("Locks and elections that have claims, page by page.")
        .params(&[&PREFIX, &AFTER, &LIMIT, &STALE, &MIN_REVISION]),
    Route::new(Method::GET, "/v1/locks/{name}", Gives::json::<Shown>(), |ask| Box::pin(show(ask)))
        .about("A lock's owners and waiters.")
        .params(&[&LIMIT, &STALE, &MIN_REVISION]),
    Route::new(Method::POST, "/v1/locks/{name}/hold", Gives::Lines, |ask| Box::pin(hold::hold(ask)))
        .about("Takes one or more locks for as long as the request lasts. Each line has their fencing tokens.")
        .params(&[&TTL, &WAIT, &SHARED, &PERMITS, &OWNER, &MAX_HOLD, &AND, &AND_SHARED])
        .takes("A value that others see."),
    Route::new(Method::POST, "/v1/locks/{name}/acquire", Gives::json::<Claim>(), |ask| Box::pin(acquire(ask)))
        .about("Takes a lock for a session, waiting if necessary.")
        .params(&[&SESSION, &WAIT, &SHARED, &PERMITS])
        .takes("A value that others see."),
    Route::new(Method::POST, "/v1/locks/{name}/release", Gives::json::<Claim>(), |ask| Box::pin(release(ask)))
        .about("Releases a session's lock.")
        .params(&[&SESSION, &TOKEN]),
    Route::new(Method::DELETE, "/v1/locks/{name}", Gives::json::<Claim>(), |ask| Box::pin(force_release(ask)))
        .about("Releases any session's claim, by its token.")
        .params(&[&TOKEN_NEEDED, &REASON]),
];

/// A page of locks.
#[derive(Serialize, JsonSchema)]
struct Locks {
    locks: Vec<Lock>,
    /// The URL of the next page; null on the last page.
    next: Option<String>,
    revision: u64,
}

/// A lock.
#[derive(Serialize, JsonSchema)]
struct Shown {
    #[serde(flatten)]
    name: Name,
    owners: Vec<Claim>,
    /// The waiters, in the order in which they will get the lock.
    waiters: Vec<Claim>,
    /// The total number of owners.
    owning: u64,
    /// The total number of waiters.
    waiting: u64,
    revision: u64,
}

async fn list(ask: Ask) -> Answer {
    let limit = ask.limit();
    let [prefix, after] = [&PREFIX, &AFTER].map(|param| ask.params.text(param).unwrap_or_default());
    // Fetch one extra entry to find out whether another page follows.
    let query = Queues { prefix, after, limit: limit + 1 };
    let (mut queues, header) = ask.service.read(&query, ask.freshness()).await?;
    let more = queues.len() > limit;
    queues.truncate(limit);
    let next = queues.last().filter(|_| more).map(|last| ask.next_page(&last.name));
    ask.found(&Locks { locks: queues.iter().map(Lock::from).collect(), next, revision: header.revision })
}

async fn show(ask: Ask) -> Answer {
    let limit = ask.limit();
    let (queue, header) = ask.service.read(&Queue { name: ask.name.clone(), limit }, ask.freshness()).await?;
    ask.found(&Shown {
        name: ask.name.as_ref().into(),
        owners: queue.owners.iter().map(Claim::from).collect(),
        waiters: queue.waiters.iter().map(Claim::from).collect(),
        owning: queue.owning,
        waiting: queue.waiting,
        revision: header.revision,
    })
}

async fn acquire(mut ask: Ask) -> Answer {
    let session = ask.params.session(&SESSION).ok_or_else(Problem::unexpected)?;
    let (claim, wait) = hold::claim(&mut ask, session).await?;
    done(&Claim::from(&ask.service.claim(claim, wait).await?))
}

async fn release(ask: Ask) -> Answer {
    let session = ask.params.session(&SESSION).ok_or_else(Problem::unexpected)?;
    let which = ask.params.number(&TOKEN).map_or_else(|| Which::Suffix(bytes::Bytes::new()), Which::Token);
    match ask.service.write_with(Release(ask.name.clone(), session, which), ask.gave_up()).await {
        Err(ServiceError::Refused(Refusal::TokenStale { token })) => Err(not_held(&ask, session, token).await),
        released => done(&Claim::from(&released?)),
    }
}

/// Explains why a release found no claim. `token` is 0 if the caller named none.
async fn not_held(ask: &Ask, session: SessionId, token: u64) -> Problem {
    let refusal = Refusal::TokenStale { token };
    let detail = match ask.service.read(&SessionTerm(session), Freshness::Linearizable).await {
        Err(ServiceError::Refused(Refusal::SessionUnknown(_) | Refusal::SessionExpired(_))) => format!(
            "session {session} has ended: it expired or was closed, and its locks were released then. Another client \
             may have held this lock since"
        ),
        _ if token == 0 => format!("session {session} neither holds this lock nor waits for it"),
        _ => refusal.to_string(),
    };
    Problem { detail, ..refusal.into() }
}

/// Returns as much of an operator's reason as the history keeps.
pub fn reason(ask: &Ask) -> String {
    let mut reason = String::from_utf8_lossy(&ask.params.text(&REASON).unwrap_or_default()).trim().to_owned();
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    reason
}

async fn force_release(ask: Ask) -> Answer {
    let token = ask.params.number(&TOKEN).ok_or_else(Problem::unexpected)?;
    let released = ask.service.write(ForceRelease(ask.name.clone(), token, reason(&ask)), None).await?;
    let object = format!("{} token {token}", ask.name.escape_ascii());
    ask.note("a lock was released by force", &object, ask.params.text(&REASON));
    done(&Claim::from(&released))
}
