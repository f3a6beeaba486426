//! Routes for the members and the leader.

use axum::http::Method;
use ringfence_consensus::Admin;
use ringfence_proto::v1::CallerOrder;
use ringfence_service::top;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Answer, Ask, Route,
    ask::done,
    locks::REASON,
    params::{Kind, Param},
    route::Gives,
};
use crate::{browse::top::Top, neighbours::PULSE_PATH, overview, shapes::Cluster};

const NODE: Param =
    Param::new("node", "The new leader; the most up-to-date voter unless given.", Kind::Number(1, i64::MAX as u64));
const SORT: Param = Param::new(
    "sort",
    "The figure to sort by, `requests` unless given.",
    Kind::Choice(&["requests", "refusals", "bytes", "watches", "sessions"]),
);
const CALLERS: Param =
    Param::new("limit", "Maximum number of callers, 20 by default.", Kind::Number(1, top::CALLERS_MAX as u64));
const CALLERS_DEFAULT: u64 = 20;

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/cluster", Gives::json::<Cluster>(), |ask| Box::pin(status(ask)))
        .about("Each member's status."),
    Route::new(Method::POST, "/v1/cluster/leader", Gives::json::<Leads>(), |ask| Box::pin(transfer(ask)))
        .about("Hands leadership to another member.")
        .params(&[&NODE, &REASON]),
    Route::new(Method::GET, "/v1/cluster/top", Gives::json::<Top>(), |ask| Box::pin(list_callers(ask)))
        .about("The busiest callers of the last minute, on all members. With roles on, only for admins.")
        .params(&[&SORT, &CALLERS]),
    Route::new(Method::GET, PULSE_PATH, Gives::json::<Pulse>(), |ask| Box::pin(pulse(ask)))
        .about("A liveness check that the other members' web pages may call."),
    Route::new(Method::GET, "/v1/overview", Gives::json::<overview::View>(), |ask| Box::pin(overview(ask)))
        .about("Current problems with advice; the members, counts, longest waits and rates."),
];

#[derive(Serialize, JsonSchema)]
struct Leads {
    /// The new leader.
    leader: u64,
}

#[derive(Serialize, JsonSchema)]
struct Pulse {
    /// The id of the member that answers.
    node: u64,
    leader: Option<u64>,
    members: usize,
    /// The number of members that answered the last status poll.
    up: usize,
}

async fn pulse(ask: Ask) -> Answer {
    let (members, leader) = (ask.service.roster().members, ask.frontend.members.own_status().leader);
    let up = members.values().filter(|member| member.status.reachable).count();
    let (node, leader) = (ask.service.header(0).member, (leader > 0).then_some(leader));
    ask.found(&Pulse { node, leader, members: members.len(), up })
}

async fn status(ask: Ask) -> Answer {
    ask.found(&overview::cluster(&ask.service, &ask.frontend.members).await.0)
}

async fn list_callers(ask: Ask) -> Answer {
    let order = match ask.params.choice(&SORT) {
        Some("refusals") => CallerOrder::Refusals,
        Some("bytes") => CallerOrder::Bytes,
        Some("watches") => CallerOrder::Watches,
        Some("sessions") => CallerOrder::Sessions,
        _ => CallerOrder::Requests,
    };
    let limit = ask.params.number(&CALLERS).unwrap_or(CALLERS_DEFAULT) as usize;
    ask.found(&Top::from(top::list(&ask.service, &ask.frontend.members, order, limit).await?))
}

async fn overview(ask: Ask) -> Answer {
    ask.found(&ask.frontend.overview.view(&ask.service).await)
}

async fn transfer(ask: Ask) -> Answer {
    let id = ask.params.number(&NODE).unwrap_or(0);
    let right = ask.frontend.members.right(&ask.service).await?;
    let done_by = ask.frontend.members.admin(right, Admin::TransferLeader { id }).await?;
    let leader = done_by.leader.unwrap_or(id);
    ask.note("leadership was handed over", &format!("node {leader}"), ask.params.text(&REASON));
    done(&Leads { leader })
}
