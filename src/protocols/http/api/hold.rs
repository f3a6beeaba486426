//! Holds a lock, or an election's leadership, for as long as an HTTP request stays open. This is
//! for clients that have only `curl`.
//!
//! The request opens its own session and waits for its claim. The server then sends a line with the
//! fencing token. Every third of the TTL, the server renews the session and repeats the line. A
//! client that stops reading eventually blocks these renewals, and loses its claim. When the claim
//! is lost, the server aborts the response, which any HTTP client notices.
//!
//! Only the client's close or cancellation releases the claim. After a reset or a timeout, the
//! client may still be working, so the claim lasts until its lease ends. A proxy turns every end
//! into a close, so behind one only the lease decides.
//!
//! For a set of locks, the line has one token for each lock. The line `yield` asks an election's
//! leader to step down by closing the request.

use std::{io, time::Duration};

use axum::{
    body::Body,
    http::{
        Version,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::IntoResponse,
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use ringfence_core::{ATTEMPT_DRAWN, Claim, Mode, SessionId, limits::PERMITS_MAX};
use ringfence_listen::Line;
use ringfence_proto::claims::priority_suffix;
use ringfence_service::{
    streams::{Hold, HoldEvent},
    writes::random_session_id,
};

use super::{
    Answer, Ask,
    params::{Kind, Param},
};
use crate::Problem;

/// The default TTL of the request's session.
const TTL_DEFAULT: Duration = Duration::from_secs(10);
/// The headers by which proxies make themselves known.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

pub const TTL: Param =
    Param::new("ttl", "How long the claim outlives a client that has vanished, 10s by default.", Kind::Time);
pub const WAIT: Param = Param::new("wait", "How long to wait; 0 tries once. No limit by default.", Kind::Time);
pub const SHARED: Param = Param::new("shared", "Takes the lock in shared mode.", Kind::Flag);
pub const PERMITS: Param = Param::new(
    "permits",
    "Takes one permit of a semaphore with this many permits. All owners must give the same number.",
    Kind::Number(1, PERMITS_MAX as u64),
);
pub const OWNER: Param = Param::new("owner", "A description of the session that other clients can see.", Kind::Text);
pub const MAX_HOLD: Param = Param::new(
    "max_hold",
    "The longest hold. After it the response breaks off, and the lock is free when its TTL has passed.",
    Kind::Time,
);
pub const AND: Param = Param::new("and", "Another exclusive lock to take together with this one.", Kind::LockNames);
pub const AND_SHARED: Param =
    Param::new("and_shared", "A shared lock to take together with this one.", Kind::LockNames);
pub const PRIORITY: Param =
    Param::new("priority", "Waiting candidates with a higher priority lead first.", Kind::Number(0, u16::MAX as u64));
pub const YIELD_AFTER: Param = Param::new(
    "yield_after",
    "Writes the line `yield` once a candidate with a higher priority has been next in line for this time.",
    Kind::Time,
);

/// Returns the lock mode that the parameters `shared` and `permits` ask for.
pub fn mode(ask: &Ask) -> Result<Mode, Problem> {
    match (ask.params.flag(&SHARED), ask.params.number(&PERMITS)) {
        (true, Some(_)) => Err(Problem::invalid("shared and permits don't go together")),
        (true, None) => Ok(Mode::Shared),
        (false, None) => Ok(Mode::Exclusive),
        (false, Some(permits)) => Ok(Mode::Semaphore(u32::try_from(permits).unwrap_or(PERMITS_MAX))),
    }
}

/// Builds a claim on the name in the path, with the body as its value. Also returns the wait limit.
pub async fn claim(ask: &mut Ask, session: SessionId) -> Result<(Claim, Option<Duration>), Problem> {
    let wait = ask.params.time(&WAIT);
    let only_if_free = wait == Some(Duration::ZERO);
    let claim = Claim {
        name: ask.name.clone(),
        session,
        suffix: Bytes::new(),
        mode: mode(ask)?,
        value: ask.value().await?,
        attempt: ATTEMPT_DRAWN | rand::random::<u64>(),
        call: 0,
        only_if_free,
    };
    // `wait=0` needs no timeout: the state refuses such a claim at once, and names the holder.
    Ok((claim, wait.filter(|_| !only_if_free)))
}

/// Returns the TTL in milliseconds and the owner's description for the request's session.
pub fn session(ask: &Ask) -> Result<(u64, String), Problem> {
    let ttl = ask.params.time(&TTL).unwrap_or(TTL_DEFAULT);
    let owner = match ask.params.text(&OWNER) {
        Some(owner) => String::from_utf8(owner.into()).map_err(|_| Problem::invalid("owner: it is not UTF-8"))?,
        None => ask.describe_client(),
    };
    Ok((u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX), owner))
}

/// Returns all claims of the request: `first`, and those that the parameters `and` and `and_shared`
/// add.
fn claims(ask: &Ask, first: Claim) -> Vec<Claim> {
    let priority = ask.params.number(&PRIORITY).and_then(|priority| u16::try_from(priority).ok());
    // Lock sets and priorities need a numbered attempt. The session is new, so this is attempt 1.
    let first = Claim { suffix: priority.map(priority_suffix).unwrap_or_default().into(), attempt: 1, ..first };
    let other = |(param, name)| {
        let mode = if param == AND.name { Mode::Exclusive } else { Mode::Shared };
        Claim { name, mode, ..first.clone() }
    };
    [first.clone()].into_iter().chain(ask.params.texts(&[&AND, &AND_SHARED]).map(other)).collect()
}

/// Whether the request has come through a proxy. Without settings, nginx adds no header, but speaks
/// HTTP/1.0.
fn is_proxied(ask: &Ask) -> bool {
    ask.version == Version::HTTP_10 || PROXY_HEADERS.iter().any(|name| ask.headers.contains_key(*name))
}

/// A hold that its client has been told of.
struct Granted {
    hold: Hold,
    connection: Option<Line>,
}

impl Drop for Granted {
    fn drop(&mut self) {
        if self.connection.as_ref().is_some_and(Line::is_broken) {
            self.hold.leave_to_expire();
        }
    }
}

/// Takes the locks, waiting if necessary, and holds them while the response is open.
pub async fn hold(mut ask: Ask) -> Answer {
    let max_hold = ask.params.time(&MAX_HOLD);
    if max_hold == Some(Duration::ZERO) {
        return Err(Problem::invalid("max_hold: it must be longer than 0; leave it out to hold without a limit"));
    }
    let (first, wait) = claim(&mut ask, random_session_id()).await?;
    let (ttl_ms, owner) = session(&ask)?;
    let claims = claims(&ask, first);
    let short_timeout = ask.line.as_ref().map(Line::hold_lock);
    let mut hold = Hold::acquire(&ask.service, claims, ttl_ms, owner, wait).await?;
    if is_proxied(&ask) {
        hold.leave_to_expire();
    }
    if let Some(limit) = max_hold {
        hold.max_hold(limit);
    }
    if let Some(after) = ask.params.time(&YIELD_AFTER) {
        hold.yield_after(after);
    }
    let line = |hold: &Hold| {
        let tokens: Vec<String> = hold.claims.iter().map(|claim| claim.token.to_string()).collect();
        Ok(tokens.join(" ") + "\n")
    };
    let first_line = line(&hold);
    let granted = Granted { hold, connection: ask.line.clone() };
    let lines = stream::iter([first_line]).chain(stream::unfold(Some(granted), move |granted| async move {
        let Some(mut granted) = granted else {
            // Yield, so that the last line is flushed to the client before the error aborts the
            // response.
            tokio::task::yield_now().await;
            return Some((Err(io::Error::other("lost")), None));
        };
        Some(match granted.hold.keep_alive().await {
            Ok(HoldEvent::Renewed) => (line(&granted.hold), Some(granted)),
            Ok(HoldEvent::Outranked) => (Ok("yield\n".to_owned()), Some(granted)),
            Err(why) => (Ok(format!("lost: {why}\n")), None),
        })
    }));
    let lines = lines.inspect(move |_| {
        let _kept_until_the_response_ends = &short_timeout;
    });
    let head = [(CONTENT_TYPE, "text/plain; charset=utf-8"), (CACHE_CONTROL, "no-store")];
    Ok((head, Body::from_stream(lines)).into_response())
}
