//! Tests calls that share one stream, as pipeline.proto specifies them. A stream runs over gRPC or
//! over a link (Ringfence's own transport).

use std::collections::HashMap;

use futures::{Stream, StreamExt, stream::BoxStream};
use ringfence_harness::{
    TestCluster,
    raw::{Raw, acquire, bytes, campaign, delete, get, put, refusal, release, then_put, try_acquire},
    wait::{PATIENCE, within},
};
use ringfence_link::{Frames, Kind, Port};
use ringfence_proto::v1::{pipelined_answer::Answer, pipelined_call::Call, *};
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// The server's limits on calls per message and on open calls per stream.
const CALLS_PER_MESSAGE_MAX: u64 = 1024;
const CALLS_MAX: u64 = 2048;

/// The transport of a stream.
#[derive(Clone, Copy, Debug)]
enum Way {
    Grpc,
    Link,
}

/// Runs each of these tests over both transports.
macro_rules! on_either_way {
    ($($test:ident),* $(,)?) => {
        mod over_grpc {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() {
                super::$test(super::Way::Grpc).await;
            })*
        }

        mod on_links {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() {
                super::$test(super::Way::Link).await;
            })*
        }
    };
}

on_either_way! {
    pipelined_calls_get_the_same_answers_as_unary_calls,
    a_refusal_is_the_same_as_for_a_unary_call,
    an_invalid_message_ends_the_stream,
    a_cancelled_wait_is_withdrawn,
    a_call_ends_at_its_timeout,
    calls_over_the_limit_are_refused_until_one_is_cancelled,
    large_answers_and_unknown_calls_are_redirected_to_grpc,
    a_stopping_server_says_so_and_refuses_later_calls,
}

/// A stream of calls.
struct Calls {
    requests: mpsc::Sender<PipelineRequest>,
    responses: BoxStream<'static, Result<PipelineResponse, Status>>,
    /// Answers that arrived while the test was waiting for a different answer.
    answers: HashMap<u64, Answer>,
    closing: bool,
}

impl Calls {
    async fn open(way: Way, cluster: &TestCluster) -> Self {
        let (requests, receiver) = mpsc::channel(16);
        let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let responses = match way {
            Way::Grpc => {
                let mut node = cluster.raw(1);
                within("the stream", node.pipeline.open(receiver)).await.unwrap().into_inner().boxed()
            }
            Way::Link => {
                let address = cluster.node(1).client_address().to_string();
                let port =
                    Port { address, tls: None, connect_timeout: PATIENCE, answer_timeout: PATIENCE, silence_max: None };
                let wire = ringfence_link::dial(&port, Kind::Calls).await.unwrap();
                driven(ringfence_link::carry(wire, Frames::new(usize::MAX), receiver))
            }
        };
        Self { requests, responses, answers: HashMap::new(), closing: false }
    }

    /// Sends calls in one message.
    async fn send(&self, calls: impl IntoIterator<Item = PipelinedCall>) {
        self.requests.send(PipelineRequest { calls: calls.into_iter().collect() }).await.unwrap();
    }

    /// Reads the next message from the stream.
    async fn next(&mut self) -> Result<Option<()>, Status> {
        let Some(response) = within("an answer", self.responses.next()).await.transpose()? else { return Ok(None) };
        self.closing |= response.closing;
        for PipelinedAnswer { id, answer } in response.answers {
            assert!(self.answers.insert(id, answer.unwrap()).is_none(), "{id} is answered twice");
        }
        Ok(Some(()))
    }

    /// Waits for the answer to the call `id`.
    async fn answer(&mut self, id: u64) -> Answer {
        loop {
            if let Some(answer) = self.answers.remove(&id) {
                return answer;
            }
            self.next().await.unwrap().expect("an answer before the end");
        }
    }

    /// Sends one call and waits for its answer.
    async fn ask(&mut self, id: u64, one: Call) -> Answer {
        self.send([call(id, one)]).await;
        self.answer(id).await
    }

    /// Returns the status that ends the stream.
    async fn end(&mut self) -> Status {
        loop {
            match self.next().await {
                Ok(Some(())) => {}
                Ok(None) => panic!("it ended without a status"),
                Err(status) => return status,
            }
        }
    }
}

/// Polls a link in the background and returns its responses. A link sends only while it is polled.
fn driven(
    mut link: impl Stream<Item = Result<PipelineResponse, Status>> + Send + Unpin + 'static,
) -> BoxStream<'static, Result<PipelineResponse, Status>> {
    let (come, responses) = mpsc::channel(16);
    tokio::spawn(async move {
        loop {
            let response = tokio::select! {
                () = come.closed() => return,
                response = link.next() => response,
            };
            match response {
                Some(response) => drop(come.send(response.and_then(ended)).await),
                None => return,
            }
        }
    });
    tokio_stream::wrappers::ReceiverStream::new(responses).boxed()
}

/// Returns the message unchanged. If the message ends the stream, returns its status as an error
/// instead.
fn ended(response: PipelineResponse) -> Result<PipelineResponse, Status> {
    match response.end {
        Some(end) => Err(from_message(end)),
        None => Ok(response),
    }
}

fn from_message(PipelinedStatus { code, message, details }: PipelinedStatus) -> Status {
    Status::with_details(Code::from(i32::try_from(code).unwrap()), message, details)
}

fn call(id: u64, call: Call) -> PipelinedCall {
    PipelinedCall { id, call: Some(call), ..PipelinedCall::default() }
}

fn cancel(id: u64) -> PipelinedCall {
    call(id, Call::Cancel(PipelineCancel {}))
}

/// Builds a call that waits for the lock `l`. `id` is both the call's id and the claim's suffix.
fn wait(id: u64, session_id: u64) -> PipelinedCall {
    call(id, Call::Acquire(LockAcquireRequest { suffix: bytes(&id.to_string()), ..acquire("l", session_id) }))
}

fn status(answer: Answer) -> Status {
    let Answer::Status(status) = answer else { panic!("{answer:?}") };
    from_message(status)
}

/// Starts a node. Returns the cluster, a client, a claim that holds the lock `l`, and a second
/// session that can wait for `l`.
async fn held() -> (TestCluster, Raw, Claim, u64) {
    let (cluster, mut node) = TestCluster::single().await;
    let (ann, bob) = (node.open(600_000).await.unwrap(), node.open(600_000).await.unwrap());
    let claim = node.try_lock("l", ann).await.unwrap();
    (cluster, node, claim, bob)
}

async fn pipelined_calls_get_the_same_answers_as_unary_calls(way: Way) {
    let (cluster, mut node, held, bob) = held().await;
    let mut calls = Calls::open(way, &cluster).await;
    calls.send((1..=500).map(|id| call(id, Call::Put(put(&format!("k/{id}"), &id.to_string()))))).await;
    for id in (1..=500).rev() {
        let Answer::Put(answer) = calls.answer(id).await else { panic!("call {id}") };
        assert_eq!(answer.key, bytes(&format!("k/{id}")));
        let range = node.kv.range(get(&format!("k/{id}"))).await.unwrap().into_inner();
        assert_eq!(range.kvs[0].value, bytes(&id.to_string()));
        assert_eq!(range.kvs[0].mod_revision, answer.header.unwrap().revision);
    }
    // First the reads, while nothing changes.
    let prefix = RangeRequest { prefix: true, ..get("k/1") };
    let validate = LockValidateRequest { name: bytes("l"), token: held.token, ..Default::default() };
    calls.send([call(1, Call::Range(prefix.clone())), call(2, Call::Validate(validate.clone()))]).await;
    assert_eq!(calls.answer(1).await, Answer::Range(node.kv.range(prefix).await.unwrap().into_inner()));
    assert_eq!(calls.answer(2).await, Answer::Validate(node.lock.validate(validate).await.unwrap().into_inner()));
    let members = ClusterMembersRequest::default();
    let Answer::Members(reported) = calls.ask(3, Call::Members(members)).await else { panic!("members") };
    assert_eq!(reported, node.cluster.members(members).await.unwrap().into_inner());
    // Then one write of each kind.
    let txn = TxnRequest { then: vec![then_put(put("t", "1"))], ..Default::default() };
    let Answer::Txn(done) = calls.ask(3, Call::Txn(txn)).await else { panic!("txn") };
    assert!(done.succeeded && done.responses.len() == 1);
    let Answer::Delete(done) = calls.ask(4, Call::Delete(delete("t"))).await else { panic!("delete") };
    assert_eq!((done.deleted, node.get("t").await.unwrap()), (1, None));
    let Answer::Acquire(taken) = calls.ask(5, Call::TryAcquire(try_acquire("m", bob))).await else { panic!("try") };
    let token = taken.claim.unwrap().token;
    assert!(node.owns("m", token).await.unwrap());
    let Answer::Release(_) = calls.ask(6, Call::Release(release("m", bob, token))).await else { panic!("release") };
    assert!(!node.owns("m", token).await.unwrap());
    let Answer::Campaign(won) = calls.ask(7, Call::Campaign(campaign("e", bob))).await else { panic!("campaign") };
    assert!(won.claim.unwrap().owner);
    // A waiting acquire is answered only when the lock is granted, so calls that were sent later
    // are answered first.
    calls.send([wait(8, bob), call(9, Call::Put(put("k", "v")))]).await;
    assert!(matches!(calls.answer(9).await, Answer::Put(_)));
    node.until_waiting("l", 1).await;
    node.lock.release(release("l", held.session_id, held.token)).await.unwrap();
    let Answer::Acquire(granted) = calls.answer(8).await else { panic!("acquire") };
    assert_eq!(granted.claim.unwrap().session_id, bob);
    // Over gRPC, a client that closes its sending side still gets its pending answers. A link can't
    // be half closed, so skip the rest of the test for links.
    if let Way::Link = way {
        return;
    }
    calls.send([call(10, Call::Put(put("k", "w")))]).await;
    let Calls { requests, .. } = &mut calls;
    *requests = mpsc::channel(1).0;
    assert!(matches!(calls.answer(10).await, Answer::Put(_)));
    assert_eq!(calls.next().await.unwrap(), None);
}

async fn a_refusal_is_the_same_as_for_a_unary_call(way: Way) {
    let (cluster, mut node, held, bob) = held().await;
    let mut calls = Calls::open(way, &cluster).await;
    let no_session = PutRequest { session_id: 77, ..put("k", "v") };
    let alone = [
        node.kv.put(put("", "v")).await.unwrap_err(),
        node.kv.put(no_session.clone()).await.unwrap_err(),
        node.kv.delete(delete("")).await.unwrap_err(),
        node.lock.try_acquire(try_acquire("l", bob)).await.unwrap_err(),
        node.lock.release(release("l", bob, held.token)).await.unwrap_err(),
        node.election.campaign(campaign("", bob)).await.unwrap_err(),
    ];
    let on_the_stream = [
        Call::Put(put("", "v")),
        Call::Put(no_session),
        Call::Delete(delete("")),
        Call::TryAcquire(try_acquire("l", bob)),
        Call::Release(release("l", bob, held.token)),
        Call::Campaign(campaign("", bob)),
    ];
    calls.send((0..).zip(on_the_stream).map(|(id, one)| call(id, one))).await;
    for (id, alone) in (0..).zip(alone) {
        let reported = status(calls.answer(id).await);
        assert_eq!((reported.code(), reported.message()), (alone.code(), alone.message()));
        // Compare the decoded details, because the order of their encoded metadata may differ.
        let info =
            |status: &Status| status.get_details_error_info().map(|info| (info.domain, info.reason, info.metadata));
        assert!(info(&reported).is_some() && info(&reported) == info(&alone), "{reported:?} instead of {alone:?}");
    }
}

async fn an_invalid_message_ends_the_stream(way: Way) {
    let (cluster, mut node, _, bob) = held().await;
    let in_use = vec![wait(7, bob), call(7, Call::Put(put("k", "v")))];
    let too_many = (0..=CALLS_PER_MESSAGE_MAX).map(cancel).collect();
    let too_large = vec![call(7, Call::Put(put("k", &"v".repeat(256 << 10))))];
    for (what, message, code) in [
        ("in use", in_use, Code::InvalidArgument),
        ("too many", too_many, Code::InvalidArgument),
        ("too large", too_large, Code::ResourceExhausted),
    ] {
        let mut calls = Calls::open(way, &cluster).await;
        calls.send(message).await;
        let status = calls.end().await;
        assert_eq!(status.code(), code, "{what}: {status:?}");
    }
    // Ending the stream has ended its calls too, but the connection is still open.
    node.until_waiting("l", 0).await;
    let mut calls = Calls::open(way, &cluster).await;
    calls.send((1..=CALLS_PER_MESSAGE_MAX).map(cancel)).await;
    assert!(matches!(calls.ask(7, Call::Put(put("k", "v"))).await, Answer::Put(_)), "a message may be full");
    assert!(matches!(calls.ask(7, Call::Range(get("k"))).await, Answer::Range(_)), "an id may be used again");
}

async fn a_cancelled_wait_is_withdrawn(way: Way) {
    let (cluster, mut node, _, bob) = held().await;
    let calls = Calls::open(way, &cluster).await;
    calls.send([wait(1, bob), wait(2, bob), wait(3, bob)]).await;
    node.until_waiting("l", 3).await;
    calls.send([cancel(2), cancel(77)]).await;
    node.until_waiting("l", 2).await;
    let left: Vec<_> = node.queue("l").await.unwrap().waiters.into_iter().map(|claim| claim.suffix).collect();
    assert!(!left.contains(&bytes("2")), "{left:?}");
    // Dropping the stream cancels all its calls.
    drop(calls);
    node.until_waiting("l", 0).await;
}

async fn a_call_ends_at_its_timeout(way: Way) {
    let (cluster, mut node, _, bob) = held().await;
    let mut calls = Calls::open(way, &cluster).await;
    calls.send([PipelinedCall { timeout_ms: 50, ..wait(1, bob) }]).await;
    assert_eq!(status(calls.answer(1).await).code(), Code::DeadlineExceeded);
    node.until_waiting("l", 0).await;
    // A call that finishes before its timeout gets its normal answer.
    calls.send([PipelinedCall { timeout_ms: 600_000, ..call(2, Call::Range(get("k"))) }]).await;
    assert!(matches!(calls.answer(2).await, Answer::Range(_)));
}

async fn calls_over_the_limit_are_refused_until_one_is_cancelled(way: Way) {
    let (cluster, mut node, _, bob) = held().await;
    let mut calls = Calls::open(way, &cluster).await;
    for half in [1..=CALLS_MAX / 2, CALLS_MAX / 2 + 1..=CALLS_MAX] {
        calls.send(half.map(|id| wait(id, bob))).await;
    }
    node.until_waiting("l", CALLS_MAX).await;
    let reported = status(calls.ask(CALLS_MAX + 1, Call::Put(put("k", "v"))).await);
    assert_eq!(refusal(Err::<(), _>(reported)), (Code::ResourceExhausted, "OVERLOADED".into()));
    // A cancelled call frees its slot at once.
    calls.send([cancel(7), call(CALLS_MAX + 2, Call::Put(put("k", "v")))]).await;
    let answer = calls.answer(CALLS_MAX + 2).await;
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    node.until_waiting("l", CALLS_MAX - 1).await;
    assert!(calls.answers.is_empty(), "{:?}", calls.answers);
}

async fn large_answers_and_unknown_calls_are_redirected_to_grpc(way: Way) {
    let (cluster, mut node) = TestCluster::single().await;
    node.put("large", &"v".repeat(64 << 10)).await.unwrap();
    node.put("small", &"v".repeat(60 << 10)).await.unwrap();
    let mut calls = Calls::open(way, &cluster).await;
    assert_eq!(calls.ask(1, Call::Range(get("large"))).await, Answer::Alone(PipelineAlone {}));
    calls.send([PipelinedCall { id: 2, ..Default::default() }]).await;
    assert_eq!(calls.answer(2).await, Answer::Alone(PipelineAlone {}));
    let small = calls.ask(2, Call::Range(get("small"))).await;
    assert!(matches!(small, Answer::Range(_)));
    // These small answers together don't fit into one message, but all of them must arrive.
    calls.send((3..100).map(|id| call(id, Call::Range(get("small"))))).await;
    for id in 3..100 {
        let Answer::Range(range) = calls.answer(id).await else { panic!("call {id}") };
        assert_eq!(range.kvs[0].value.len(), 60 << 10);
    }
}

async fn a_stopping_server_says_so_and_refuses_later_calls(way: Way) {
    let (cluster, mut node, _, bob) = held().await;
    let mut calls = Calls::open(way, &cluster).await;
    calls.send([wait(1, bob)]).await;
    node.until_waiting("l", 1).await;
    let process = cluster.node(1).process().unwrap();
    assert!(process.signal(rustix::process::Signal::TERM).unwrap());
    while !calls.closing {
        calls.next().await.unwrap().expect("a word before the end");
    }
    calls.send([call(2, Call::Put(put("k", "v")))]).await;
    for id in [1, 2] {
        let reported = status(calls.answer(id).await);
        assert_eq!(refusal(Err::<(), _>(reported)), (Code::Unavailable, "STOPPING".into()), "call {id}");
    }
    drop(calls);
    cluster.node(1).ended(PATIENCE).await.unwrap();
    assert_eq!(cluster.node(1).exit_code(), Some(0), "{}", cluster.node(1).log_tail(20));
}

#[tokio::test]
async fn a_ping_on_a_link_is_answered_at_once() {
    let (cluster, mut node, _, bob) = held().await;
    let mut calls = Calls::open(Way::Link, &cluster).await;
    calls.send([wait(1, bob)]).await;
    node.until_waiting("l", 1).await;
    for _ in 0..3 {
        calls.send([]).await;
        assert_eq!(calls.next().await.unwrap(), Some(()));
    }
    assert!(calls.answers.is_empty());
}
