//! Routes for elections: locks whose owner, the leader, publishes a value.

use axum::http::Method;
use bytes::Bytes;
use futures::stream;
use ringfence_core::query::{Queue, QueueAnswer};
use ringfence_service::{Header, streams::LeaderStream};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Duration, timeout};

use super::{
    Answer, Ask, Route,
    ask::{MIN_REVISION, STALE},
    events,
    hold::{self, MAX_HOLD, OWNER, PRIORITY, TTL, WAIT, YIELD_AFTER},
    params::{Kind, Param},
    route::Gives,
};
use crate::shapes::{Claim, Name};

/// The interval between a stream's keepalive comments.
const SIGN_OF_LIFE: Duration = Duration::from_secs(10);

const WATCH: Param = Param::new("watch", "Server-sent events: the leader now, and each later one.", Kind::Flag);

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/elections/{name}", Gives::json::<Leader>(), |ask| Box::pin(leader(ask)))
        .about("The leader and its value.")
        .params(&[&STALE, &MIN_REVISION, &WATCH]),
    Route::new(Method::POST, "/v1/elections/{name}/hold", Gives::Lines, |ask| Box::pin(campaign(ask)))
        .about("Waits to lead, and leads as long as the request lasts. Each line is the fencing token.")
        .params(&[&TTL, &WAIT, &OWNER, &MAX_HOLD, &PRIORITY, &YIELD_AFTER])
        .takes("The leader's value, such as its address."),
];

/// An election.
#[derive(Serialize, JsonSchema)]
struct Leader {
    #[serde(flatten)]
    name: Name,
    leader: Option<Claim>,
    waiting: u64,
    revision: u64,
}

/// Builds the response for an election. The leader is the oldest owner; waiters are only counted.
fn shown(name: &[u8], (queue, Header { revision, .. }): (QueueAnswer, Header)) -> Leader {
    Leader { name: name.into(), leader: queue.owners.first().map(Claim::from), waiting: queue.waiting, revision }
}

async fn leader(ask: Ask) -> Answer {
    if ask.params.flag(&WATCH) {
        return observe(ask).await.or_else(|problem| events::come_back(problem, None));
    }
    let query = Queue { name: ask.name.clone(), limit: 1 };
    ask.found(&shown(&ask.name, ask.service.read(&query, ask.freshness()).await?))
}

async fn observe(ask: Ask) -> Answer {
    let leaders = LeaderStream::open(&ask.service, ask.name.clone()).await?;
    Ok(events::respond(stream::unfold((leaders, ask.name), |(mut leaders, name)| async move {
        let Ok(found) = timeout(SIGN_OF_LIFE, leaders.next()).await else {
            return Some((Bytes::from_static(b":\n\n"), (leaders, name)));
        };
        let (leader, mut text) = (shown(&name, found.ok()?), String::new());
        events::message(&mut text, &leader.revision, &leader);
        Some((text.into(), (leaders, name)))
    })))
}

async fn campaign(ask: Ask) -> Answer {
    ask.service.note_election(&ask.name);
    hold::hold(ask).await
}
