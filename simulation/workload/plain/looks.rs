//! Lists and describes locks, sessions and members page by page, as dashboards and monitors do.

use ringfence_proto::v1::{
    ClusterStatusRequest, Consistency, ElectionLeaderRequest, HistoryRequest, LockHistoryRequest, LockListRequest,
    LockSummary, LockValidateRequest, ResponseHeader, SessionDescribeRequest, SessionListRequest,
};
use tonic::Status;

use super::calls::GrpcCaller;
use crate::{
    history::{
        Account, Action, Answer, Ended, Look, Observed, Read, Seen,
        looks::{self, MORE, PastHold},
        text,
    },
    workload::{elections, worker::Worker},
};

/// A worker that inspects locks, sessions and members.
pub(in crate::workload) async fn inspector(mut worker: Worker) {
    while !worker.stopped() {
        let list = match worker.below(5) {
            0 | 1 => {
                let prefix = ["", "l/", "e/"][worker.below(3)].to_owned();
                Some(Look::Locks { prefix, after: String::new(), limit: worker.below(3) + 1 })
            }
            2 | 3 => Some(Look::Sessions { after: 0, limit: worker.below(4) + 1 }),
            _ => None,
        };
        match list {
            Some(list) => browse(&mut worker, list).await,
            None if worker.chance(0.5) => past_holds(&mut worker).await,
            None => members(&mut worker).await,
        }
        match worker.below(8) {
            0 => newest_version(&mut worker).await,
            1 => leader(&mut worker).await,
            _ => {}
        }
        worker.pause().await;
    }
}

/// Reads a list page by page, and sometimes asks about a page's last item.
async fn browse(worker: &mut Worker, mut list: Look) {
    while !worker.stopped() {
        let Some(Page { more, last: Some((detail, next)), .. }) = shown(worker, list).await else { return };
        if worker.chance(0.5) {
            shown(worker, detail).await;
        }
        if !more {
            return;
        }
        list = next;
    }
}

/// Asks one server for either its own status or the status of all members.
async fn members(worker: &mut Worker) {
    let question = ClusterStatusRequest { local: worker.chance(0.5) };
    let Ok(response) = worker.new_grpc_caller().ask(question).await else { return };
    let at = worker.recorder().now();
    for status in response.members.iter().filter(|status| status.reachable) {
        let (server, index) = (status.member.as_ref().map_or(0, |member| member.node_id), status.applied_index);
        let account = Account { at, server, index, hash: status.state_hash, revision: status.revision };
        worker.recorder().add(|history| history.accounts.push(account));
    }
}

/// Reads a key through its history.
async fn newest_version(worker: &mut Worker) {
    let (key, read) = (worker.key(), draw_read(worker));
    let (consistency, min_revision) = freshness(read);
    let open = worker.begin(Action::Get { key: key.clone(), read });
    let question = HistoryRequest { key: key.into(), limit: 1, consistency, min_revision };
    open.end(match worker.new_grpc_caller().ask(question).await {
        Ok(history) => {
            let live = history.versions.into_iter().filter(|version| !version.deleted).filter_map(|version| version.kv);
            let found = live.map(|kv| Seen::new(&kv.key, &kv.value, kv.mod_revision)).collect();
            Ended::Ok(Answer::Read { found, revision: history.header.map_or(0, |header| header.revision) })
        }
        Err(status) => Ended::Refused(status.message().to_owned()),
    });
}

/// Asks for an election's leader, as a polling observer does.
async fn leader(worker: &mut Worker) {
    let (consistency, min_revision) = freshness(draw_read(worker));
    let election = elections::name(0);
    let question = ElectionLeaderRequest { name: election.clone().into(), consistency, min_revision };
    let Ok(view) = worker.new_grpc_caller().ask(question).await else { return };
    let (leader, value) = view.leader.map(|leader| (Some(leader.token), text(&leader.value))).unwrap_or_default();
    let revision = view.header.map_or(0, |header| header.revision);
    let (client, at) = (worker.me(), worker.recorder().now());
    let observed =
        Observed { client, observer: worker.below(usize::MAX) as u64, at, election, leader, value, revision };
    worker.recorder().add(|history| history.observed.push(observed));
}

/// Reads two pages of one lock's history, or of the lost holds of all locks.
async fn past_holds(worker: &mut Worker) {
    let name = ["", "l/0", "e/0"][worker.below(3)];
    let limit = worker.below(6) as u32 + 1;
    let mut question = LockHistoryRequest { name: name.into(), lost: worker.chance(0.3), limit, ..Default::default() };
    let mut holds = Vec::new();
    for _ in 0..2 {
        let Ok(page) = worker.new_grpc_caller().ask(question.clone()).await else { return };
        question.before = page.holds.last().cloned();
        // ZooKeeper's nodes are no claims.
        let claims = page.holds.into_iter().filter(|hold| !hold.name.starts_with(b"zk/"));
        holds.extend(claims.filter(|hold| !hold.ended.is_empty()).map(|hold| PastHold {
            at: worker.recorder().now(),
            lock: text(&hold.name),
            token: hold.token,
            session: hold.session_id,
            has_expired: hold.ended == "expired",
        }));
    }
    worker.recorder().add(|history| history.past_holds.push(holds));
}

/// A page of a list, or the description of one item.
#[derive(Default)]
pub(super) struct Page {
    header: Option<ResponseHeader>,
    lines: Vec<String>,
    more: bool,
    /// The query about a list's last item, and the query for the items after it.
    last: Option<(Look, Look)>,
}

pub(super) fn draw_read(worker: &mut Worker) -> Read {
    if worker.below(4) == 0 { Read::Stale { min_revision: worker.seen() } } else { Read::Linearizable }
}

/// Returns a request's `consistency` and `min_revision`.
pub(super) fn freshness(read: Read) -> (i32, u64) {
    match read {
        Read::Linearizable => (Consistency::Linearizable.into(), 0),
        Read::Stale { min_revision } => (Consistency::Stale.into(), min_revision),
    }
}

/// Makes a query, and records its answer.
pub(super) async fn shown(worker: &mut Worker, look: Look) -> Option<Page> {
    let read = draw_read(worker);
    let open = worker.begin(Action::Look { look: look.clone(), read });
    let page = ask(worker.new_grpc_caller(), look, read).await;
    open.end(match &page {
        Ok(Page { header, lines, more, .. }) => {
            let revision = header.as_ref().map_or(0, |header| header.revision);
            worker.saw(revision);
            let lines = lines.iter().cloned().chain(more.then(|| MORE.to_owned())).collect();
            Ended::Ok(Answer::Shown { lines, revision })
        }
        Err(status) => Ended::Refused(status.message().to_owned()),
    });
    page.ok()
}

async fn ask(caller: GrpcCaller, look: Look, read: Read) -> Result<Page, Status> {
    let (consistency, min_revision) = freshness(read);
    Ok(match look {
        Look::Locks { prefix, after, limit } => {
            let (start, after) = (prefix.clone().into(), after.into());
            let question = LockListRequest { prefix: start, after, limit: limit as u32, consistency, min_revision };
            let list = caller.ask(question).await?;
            let owner = |lock: &LockSummary| lock.owner.as_ref().map_or(0, |owner| owner.token);
            let line = |lock: &LockSummary| looks::lock(&text(&lock.name), owner(lock), lock.owners, lock.waiting);
            let last = list.locks.last().map(|lock| (text(&lock.name), owner(lock)));
            let last = last.map(|(after, token)| {
                (Look::Owner { lock: after.clone(), token }, Look::Locks { prefix, after, limit })
            });
            Page { header: list.header, lines: list.locks.iter().map(line).collect(), more: list.more, last }
        }
        Look::Sessions { after, limit } => {
            let list = caller.ask(SessionListRequest { after, limit: limit as u32, consistency, min_revision }).await?;
            let lines = list.sessions.iter().map(|one| looks::session(one.session_id, one.ttl_ms, one.keys)).collect();
            let last = list.sessions.last().map(|one| one.session_id);
            let last = last.map(|session| (Look::Keys { session }, Look::Sessions { after: session, limit }));
            Page { header: list.header, lines, more: list.more, last }
        }
        Look::Owner { lock, token } => {
            let found = caller.ask(LockValidateRequest { name: lock.into(), token, consistency, min_revision }).await?;
            Page {
                header: found.header,
                lines: vec![looks::owner(found.owner, found.current_token)],
                ..Page::default()
            }
        }
        Look::Keys { session } => {
            let found = caller.ask(SessionDescribeRequest { session_id: session, consistency, min_revision }).await?;
            Page { header: found.header, lines: found.keys.iter().map(|key| text(key)).collect(), ..Page::default() }
        }
    })
}
