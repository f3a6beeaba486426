//! Takes locks and wins elections without our client, in three ways: through etcd's lock and
//! election services, with transactions like those of etcd's Go package `concurrency`, and with raw
//! calls to our own API.

use std::time::Duration;

use bytes::Bytes;
use ringfence_etcd_proto::{
    etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, range_request::SortOrder,
        request_op::Request, response_op::Response,
    },
    v3electionpb::{CampaignRequest, LeaderKey, ResignRequest},
    v3lockpb::{LockRequest, UnlockRequest},
};
use ringfence_proto::v1;
use tonic::{Code, Status};

use super::{
    calls::{GrpcCaller, created_in},
    leaders::proclaim,
    lease::{Api, Lease},
    predecessor::end_of_queue,
};
use crate::{
    history::{Action, Answer, Awaited, Ended, Mode},
    techniques::Technique,
    workload::{commands::claims, elections, locks, weights::TTL_MS_MIN, worker::Worker},
};

/// The API through which a worker joins and leaves a queue.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    LockService,
    ElectionService,
    /// Joins by a transaction, and then polls the oldest claim.
    Transactions,
    /// Joins by a transaction, and then watches the preceding claim.
    Predecessor,
    Acquire,
    TryAcquire,
    Campaign,
}

/// The suffix and the value of claims by our own API. A suffix distinguishes claims that one
/// session makes on the same name.
const SUFFIX: Bytes = Bytes::from_static(b"plain");
const VALUE: Bytes = Bytes::from_static(b"by plain calls");

const WAYS: [Way; 7] = [
    Way::LockService,
    Way::ElectionService,
    Way::Transactions,
    Way::Predecessor,
    Way::Acquire,
    Way::TryAcquire,
    Way::Campaign,
];

/// A timeout that is far longer than a grant may take to reach its caller.
const LONG_PATIENCE: Duration = Duration::from_secs(25);

/// With this timeout, the member gives up before its caller does.
const BEYOND_TIMEOUTS: Duration = Duration::from_secs(6);

/// A place in a queue, held by an owner or a waiter.
struct Place {
    name: String,
    /// The claim's key, which etcd's clients build from the name and the lease.
    key: String,
    /// Revision in which the key was created.
    token: u64,
}

impl Place {
    fn leader_key(&self, lease: &Lease) -> LeaderKey {
        let (name, key) = (self.name.clone().into(), self.key.clone().into());
        LeaderKey { name, key, rev: self.token.cast_signed(), lease: lease.id.cast_signed() }
    }
}

/// A worker that takes locks and wins elections, several in a row with the same lease.
pub(in crate::workload) async fn contender(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(lease) = grant(&mut worker).await {
            for _ in 0..worker.below(8) + 1 {
                // Stop using the lease if its last claim may still exist. A delayed deletion of
                // that claim could delete the lease's next claim, which has the same key.
                if worker.stopped() || !lease.is_valid() || !one_turn(&mut worker, &lease).await {
                    break;
                }
                worker.pause().await;
            }
            revoke(&mut worker, lease).await;
        }
        worker.pause().await;
    }
}

/// A worker that waits for a lock with a very long timeout, so that a lost wake-up is noticed.
/// Sometimes the worker lets its lease expire while it holds the lock.
pub(in crate::workload) async fn patient_contender(mut worker: Worker) {
    while !worker.stopped() {
        if let Some(lease) = grant(&mut worker).await {
            let way = if worker.chance(0.5) { Way::Acquire } else { Way::LockService };
            while let Some(place) = take(&mut worker, &lease, way, "m/1".to_owned(), LONG_PATIENCE).await.ok().flatten()
            {
                worker.rest(200.0, 600.0).await;
                // Send the release to the leader, so that the next waiter is granted the lock even
                // while a waiter's member is cut off.
                let any = worker.new_grpc_caller();
                let caller = GrpcCaller { server: worker.common.testbed.leader().unwrap_or(any.server), ..any };
                if worker.stopped() || worker.chance(0.03) || !give_back(&mut worker, caller, way, &place, &lease).await
                {
                    break;
                }
            }
        }
        worker.rest(50.0, 500.0).await;
    }
}

impl Worker {
    /// Returns a handle to a random server.
    pub(in crate::workload) fn new_grpc_caller(&mut self) -> GrpcCaller {
        let patience = if self.chance(0.4) { BEYOND_TIMEOUTS } else { self.deadline() };
        GrpcCaller { server: self.any_server().unwrap_or(1), patience }
    }
}

pub(super) async fn grant(worker: &mut Worker) -> Option<Lease> {
    let seconds = worker.time(TTL_MS_MIN, worker.common.weights.ttl_ms_max).as_secs() + 2;
    let open = worker.begin(Action::OpenSession { ttl_ms: seconds * 1000 });
    let lease = Lease::grant(worker, seconds).await.ok()?;
    open.end(Ended::Ok(Answer::Session { id: lease.id }));
    Some(lease)
}

/// Ends the lease, or lets it run out.
pub(super) async fn revoke(worker: &mut Worker, lease: Lease) {
    if worker.chance(worker.common.weights.abandoned) {
        return;
    }
    let open = worker.begin(Action::CloseSession { session: lease.id });
    let api = Api::any(worker);
    if lease.revoke(api, worker.new_grpc_caller()).await.is_ok() {
        open.end(Ended::Ok(Answer::Done));
    }
}

/// Takes and releases a lock or a leadership. Returns false if the worker's claim may still exist.
async fn one_turn(worker: &mut Worker, lease: &Lease) -> bool {
    let way = match WAYS[worker.below(WAYS.len())] {
        Way::Predecessor if !worker.common.testbed.plan().allows(Technique::Predecessors) => Way::Transactions,
        way => way,
    };
    let name = match way {
        Way::ElectionService | Way::Campaign => elections::name(worker.below(worker.common.weights.elections as usize)),
        _ => locks::name(worker.below(worker.common.weights.locks.len())),
    };
    let patience = worker.time(20.0, 8_000.0);
    let place = match take(worker, lease, way, name, patience).await {
        Ok(Some(place)) => place,
        refused => return refused.is_ok(),
    };
    if way == Way::ElectionService && worker.common.testbed.plan().allows(Technique::Proclaims) {
        for _ in 0..worker.below(3) {
            proclaim(worker, place.leader_key(lease)).await;
        }
    }
    claims::hold(worker, &place.name, place.token, || lease.is_valid()).await;
    let caller = worker.new_grpc_caller();
    give_back(worker, caller, way, &place, lease).await
}

/// Takes a lock or wins an election, and records the call. Returns `None` if a `TryAcquire` found
/// the lock taken. After an error, the claim may still exist.
async fn take(
    worker: &mut Worker,
    lease: &Lease,
    way: Way,
    name: String,
    patience: Duration,
) -> Result<Option<Place>, Status> {
    let action = Action::claim(&name, Mode::Exclusive, lease.id, way == Way::TryAcquire);
    let open = worker.begin(action);
    let caller = GrpcCaller { patience, ..worker.new_grpc_caller() };
    let place = Place { key: format!("{name}/{:x}", lease.id), name, token: 0 };
    // A small seed ends before a lost wake-up is overdue, so a patient waiter stays on.
    let end = if patience == LONG_PATIENCE { worker.common.cut.clone() } else { worker.stop() };
    let waited = end.or(wait(worker, caller, way, place, lease)).await;
    match waited.unwrap_or_else(|| Err(Status::cancelled("the work is over"))) {
        Ok(place) => {
            open.end(Ended::Ok(Answer::Token { token: place.token }));
            Ok(Some(place))
        }
        Err(status) if way == Way::TryAcquire && status.code() == Code::FailedPrecondition => {
            open.end(Ended::Refused(status.message().to_owned()));
            Ok(None)
        }
        Err(status) => Err(status),
    }
}

/// Waits until the claim owns its lock or election.
async fn wait(worker: &Worker, caller: GrpcCaller, way: Way, place: Place, lease: &Lease) -> Result<Place, Status> {
    let (name, session_id, lease) = (place.name.clone().into(), lease.id, lease.id.cast_signed());
    let awaited = Awaited::Grant { lock: place.name.clone(), session: session_id };
    let is_notified = !matches!(way, Way::Transactions | Way::Predecessor);
    let waiting = is_notified.then(|| worker.recorder().wait(worker.me(), Some(caller.server), awaited));
    let (suffix, value, mode) = (SUFFIX, VALUE, v1::LockMode::Exclusive.into());
    // The server's timeout is a little shorter than the caller's, so that either can expire first.
    let wait_ms = (caller.patience.as_millis() as u64 * 9 / 10).max(1);
    let token = match way {
        Way::Acquire => {
            let question =
                v1::LockAcquireRequest { name, session_id, suffix, mode, value, wait_ms, ..Default::default() };
            token(caller.ask(question).await?.claim)?
        }
        Way::TryAcquire => {
            let question = v1::LockTryAcquireRequest { name, session_id, suffix, mode, value, ..Default::default() };
            token(caller.ask(question).await?.claim)?
        }
        Way::Campaign => {
            let question = v1::ElectionCampaignRequest { name, session_id, suffix, value, wait_ms, attempt: 0 };
            token(caller.ask(question).await?.claim)?
        }
        Way::LockService => {
            let locked = caller.ask(LockRequest { name, lease }).await?;
            drop(waiting);
            caller.creation(locked.key).await?
        }
        Way::ElectionService => {
            caller.ask(CampaignRequest { name, lease, value: "etcd".into() }).await?.leader.unwrap_or_default().rev
        }
        Way::Transactions => {
            let created = caller.create(&place.key, lease).await?;
            let first = || end_of_queue(&place.name, SortOrder::Ascend);
            let until = tokio::time::Instant::now() + caller.patience;
            while caller.ask(first()).await?.kvs.first().is_none_or(|first| first.key != place.key) {
                if tokio::time::Instant::now() > until {
                    return Err(Status::deadline_exceeded("somebody else has the lock"));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            created
        }
        Way::Predecessor => {
            let created = caller.create(&place.key, lease).await?;
            let waited = tokio::time::timeout(caller.patience, caller.outlast_predecessors(&place.name, created));
            waited.await.map_err(|_| Status::deadline_exceeded("somebody else has the lock"))??;
            caller.creation(place.key.clone().into()).await?
        }
    };
    Ok(Place { token: token.unsigned_abs(), ..place })
}

fn token(claim: Option<v1::Claim>) -> Result<i64, Status> {
    claim.map(|claim| claim.token.cast_signed()).ok_or_else(|| Status::internal("an answer without a claim"))
}

impl GrpcCaller {
    /// Reads the revision in which a claim was created.
    pub(super) async fn creation(self, key: Bytes) -> Result<i64, Status> {
        let found = self.ask(RangeRequest { key, ..RangeRequest::default() }).await?;
        Ok(found.kvs.first().ok_or_else(|| Status::not_found("the lock is gone again"))?.create_revision)
    }

    /// Creates a key unless it exists, and returns its creation revision.
    async fn create(self, key: &str, lease: i64) -> Result<i64, Status> {
        let is_absent = created_in(key.to_owned().into(), 0);
        let put = PutRequest { key: key.to_owned().into(), lease, ..PutRequest::default() };
        let own = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        let question = TxnRequest {
            compare: vec![is_absent],
            success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: vec![RequestOp { request: Some(Request::RequestRange(own)) }],
        };
        let done = self.ask(question).await?;
        match done.responses.into_iter().next().and_then(|done| done.response) {
            Some(Response::ResponseRange(found)) => {
                found.kvs.first().map(|own| own.create_revision).ok_or_else(|| Status::not_found("nothing was found"))
            }
            _ => Ok(done.header.unwrap_or_default().revision),
        }
    }
}

/// Releases a claim. Returns false if the claim may still exist.
async fn give_back(worker: &mut Worker, caller: GrpcCaller, way: Way, place: &Place, lease: &Lease) -> bool {
    let (key, name, session_id, token) = (place.key.clone().into(), place.name.clone().into(), lease.id, place.token);
    let open = worker.begin(Action::Release { lock: place.name.clone(), session: session_id, token });
    let by_service = worker.chance(0.5);
    let by_own_api = |done: Result<(), Status>| match done {
        Err(status) if status.code() == Code::FailedPrecondition => Ok(false),
        done => done.map(|()| true),
    };
    let was_held = match way {
        Way::Campaign => by_own_api(caller.ask(v1::ElectionResignRequest { name, session_id, token }).await.map(drop)),
        Way::Acquire | Way::TryAcquire => {
            let (token, suffix) = if by_service { (token, Bytes::new()) } else { (0, SUFFIX) };
            by_own_api(
                caller.ask(v1::LockReleaseRequest { name, session_id, token, suffix, outcome: None }).await.map(drop),
            )
        }
        // These calls don't report whether the claim existed.
        Way::LockService if by_service => return caller.ask(UnlockRequest { key }).await.is_ok(),
        Way::ElectionService if by_service => {
            return caller.ask(ResignRequest { leader: Some(place.leader_key(lease)) }).await.is_ok();
        }
        _ => caller.ask(DeleteRangeRequest { key, ..Default::default() }).await.map(|done| done.deleted == 1),
    };
    let Ok(was_held) = was_held else { return false };
    open.end(if was_held { Ended::Ok(Answer::Done) } else { Ended::Refused(claims::NOT_HELD.to_owned()) });
    true
}
