//! Lists and describes locks, sessions and members page by page, as dashboards and monitors do.

use std::future::Future;

use ringfence_proto::v1::{
    ClusterStatusRequest, Consistency, LockListRequest, LockSummary, LockValidateRequest, ResponseHeader,
    SessionDescribeRequest, SessionListRequest, cluster_client::ClusterClient, lock_client::LockClient,
    session_client::SessionClient,
};
use tonic::Status;

use super::calls::GrpcCaller;
use crate::{
    history::{
        Account, Action, Answer, Ended, Look, Read,
        looks::{self, MORE},
        text,
    },
    workload::worker::Worker,
};

/// A worker that inspects locks, sessions and members.
pub(in crate::workload) async fn inspector(mut worker: Worker) {
    while !worker.stopped() {
        match worker.below(5) {
            0 | 1 => locks(&mut worker).await,
            2 | 3 => sessions(&mut worker).await,
            _ => members(&mut worker).await,
        }
        worker.pause().await;
    }
}

/// Lists locks, and validates some of their owners' tokens.
async fn locks(worker: &mut Worker) {
    let (prefix, limit) = (["", "l/", "e/"][worker.below(3)].to_owned(), worker.below(3) + 1);
    let (mut after, mut goes_on) = (String::new(), true);
    while goes_on && !worker.stopped() {
        let look = Look::Locks { prefix: prefix.clone(), after: after.clone(), limit };
        let listed = shown(worker, look, |caller, fresh| caller.locks(prefix.clone(), after, limit, fresh));
        let Some(page) = listed.await else { return };
        let Some((lock, token)) = page.items.into_iter().next_back() else { return };
        (after, goes_on) = (lock.clone(), page.goes_on);
        if worker.chance(0.5) {
            let look = Look::Owner { lock: lock.clone(), token };
            shown(worker, look, |caller, fresh| caller.owner(lock, token, fresh)).await;
        }
    }
}

/// Lists sessions, and reads the keys of some.
async fn sessions(worker: &mut Worker) {
    let limit = worker.below(4) + 1;
    let (mut after, mut goes_on) = (0, true);
    while goes_on && !worker.stopped() {
        let look = Look::Sessions { after, limit };
        let listed = shown(worker, look, |caller, fresh| caller.sessions(after, limit, fresh));
        let Some(page) = listed.await else { return };
        let Some(session) = page.items.last().copied() else { return };
        (after, goes_on) = (session, page.goes_on);
        if worker.chance(0.5) {
            shown(worker, Look::Keys { session }, |caller, fresh| caller.keys(session, fresh)).await;
        }
    }
}

/// Asks one server for either its own status or the status of all members.
async fn members(worker: &mut Worker) {
    let question = ClusterStatusRequest { local: worker.chance(0.5) };
    let caller = worker.new_grpc_caller();
    let response =
        caller.ask(question, |channel, request| async move { ClusterClient::new(channel).status(request).await });
    let Ok(response) = response.await else { return };
    let recorder = worker.recorder();
    for status in response.members.iter().filter(|status| status.reachable) {
        recorder.account(Account {
            at: recorder.now(),
            server: status.member.as_ref().map_or(0, |member| member.node_id),
            index: status.applied_index,
            hash: status.state_hash,
            revision: status.revision,
        });
    }
}

/// The request fields that set a read's freshness.
#[derive(Clone, Copy)]
struct Fresh {
    consistency: i32,
    min_revision: u64,
}

impl From<Read> for Fresh {
    fn from(read: Read) -> Self {
        match read {
            Read::Linearizable => Self { consistency: Consistency::Linearizable.into(), min_revision: 0 },
            Read::Stale { min_revision } => Self { consistency: Consistency::Stale.into(), min_revision },
        }
    }
}

/// A page of a list, or the description of one item.
struct Page<T> {
    revision: u64,
    lines: Vec<String>,
    items: Vec<T>,
    goes_on: bool,
}

impl<T> Page<T> {
    fn new(header: Option<ResponseHeader>, items: Vec<(T, String)>, goes_on: bool) -> Self {
        let (items, mut lines): (Vec<T>, Vec<String>) = items.into_iter().unzip();
        lines.extend(goes_on.then(|| MORE.to_owned()));
        Self { revision: header.unwrap_or_default().revision, lines, items, goes_on }
    }
}

/// Makes a query, and records its answer.
async fn shown<T, F>(worker: &mut Worker, look: Look, ask: impl FnOnce(GrpcCaller, Fresh) -> F) -> Option<Page<T>>
where
    F: Future<Output = Result<Page<T>, Status>>,
{
    let read = match worker.below(4) {
        0 => Read::Stale { min_revision: worker.seen() },
        _ => Read::Linearizable,
    };
    let asked = ask(worker.new_grpc_caller(), read.into());
    let open = worker.recorder().call(worker.me(), Action::Look { look, read });
    match asked.await {
        Ok(page) => {
            worker.saw(page.revision);
            open.end(Ended::Ok(Answer::Shown { lines: page.lines.clone(), revision: page.revision }));
            Some(page)
        }
        Err(status) => {
            open.end(Ended::Refused(status.message().to_owned()));
            None
        }
    }
}

impl GrpcCaller {
    /// Lists locks, each with the token of its oldest owner.
    async fn locks(
        self,
        prefix: String,
        after: String,
        limit: usize,
        Fresh { consistency, min_revision }: Fresh,
    ) -> Result<Page<(String, u64)>, Status> {
        let (prefix, after, limit) = (prefix.into(), after.into(), limit as u32);
        let question = LockListRequest { prefix, after, limit, consistency, min_revision };
        let response =
            self.ask(question, |channel, request| async move { LockClient::new(channel).list(request).await });
        let response = response.await?;
        let lock = |lock: LockSummary| {
            let (name, owner) = (text(&lock.name), lock.owner.map_or(0, |owner| owner.token));
            let line = looks::lock(&name, owner, lock.owners, lock.waiting);
            ((name, owner), line)
        };
        Ok(Page::new(response.header, response.locks.into_iter().map(lock).collect(), response.more))
    }

    async fn owner(
        self,
        lock: String,
        token: u64,
        Fresh { consistency, min_revision }: Fresh,
    ) -> Result<Page<()>, Status> {
        let question = LockValidateRequest { name: lock.into(), token, consistency, min_revision };
        let response =
            self.ask(question, |channel, request| async move { LockClient::new(channel).validate(request).await });
        let response = response.await?;
        Ok(Page::new(response.header, vec![((), looks::owner(response.owner, response.current_token))], false))
    }

    /// Lists the ids of sessions.
    async fn sessions(
        self,
        after: u64,
        limit: usize,
        Fresh { consistency, min_revision }: Fresh,
    ) -> Result<Page<u64>, Status> {
        let question = SessionListRequest { after, limit: limit as u32, consistency, min_revision };
        let response =
            self.ask(question, |channel, request| async move { SessionClient::new(channel).list(request).await });
        let response = response.await?;
        let sessions = response.sessions.iter();
        let sessions = sessions.map(|one| (one.session_id, looks::session(one.session_id, one.ttl_ms, one.keys)));
        Ok(Page::new(response.header, sessions.collect(), response.more))
    }

    async fn keys(self, session_id: u64, Fresh { consistency, min_revision }: Fresh) -> Result<Page<()>, Status> {
        let question = SessionDescribeRequest { session_id, consistency, min_revision };
        let response =
            self.ask(question, |channel, request| async move { SessionClient::new(channel).describe(request).await });
        let response = response.await?;
        Ok(Page::new(response.header, response.keys.iter().map(|key| ((), text(key))).collect(), false))
    }
}
