//! Calls on a member's link: batching, broken links, and the fallback to gRPC.

use bytes::Bytes;
use ringfence_client::Error;
use ringfence_client_fake::{Front, over_grpc};
use ringfence_proto::v1::{
    PipelineCancel, PipelineResponse, PipelinedAnswer, PipelinedCall, PipelinedStatus, pipelined_call::Call,
};
use tonic::Code;

#[tokio::test]
async fn concurrent_calls_are_batched() {
    let mut front = Front::new().await;
    // A call that was sent alone doesn't stop later calls from being batched.
    let first = front.get("a");
    let mut link = front.calls().await;
    let calls = link.next().await.unwrap();
    front.answer(&link, calls);
    first.await.unwrap().unwrap().unwrap();
    let gets: Vec<_> = (0..64).map(|_| front.get("a")).collect();
    let (mut calls, mut messages) = (Vec::new(), 0);
    while calls.len() < gets.len() {
        calls.extend(link.next().await.unwrap());
        messages += 1;
    }
    assert!(messages <= 8, "{messages} messages for {} calls", calls.len());
    // Each answer reaches the right caller, even if the answers come in a different order.
    calls.reverse();
    front.answer(&link, calls);
    for get in gets {
        assert_eq!(get.await.unwrap().unwrap().unwrap().key, "a");
    }
    assert_eq!((front.has_connection(), front.node.calls("range")), (false, 0));
}

#[tokio::test]
async fn a_broken_link_leaves_a_put_unknown_and_retries_a_get() {
    let mut front = Front::new().await;
    let mut open = None;
    // The connection closes, or the member ends the link with a status. In neither case may the
    // client treat the link's end as a call's answer.
    for code in [None, Some(Code::InvalidArgument), Some(Code::OutOfRange), Some(Code::Unimplemented)] {
        let (put, get) = (front.put("a"), front.get("b"));
        let mut link = match open.take() {
            Some(link) => link,
            None => front.calls().await,
        };
        link.take(2).await;
        if let Some(code) = code {
            let end = PipelinedStatus { code: code as u32, message: "no more".to_owned(), details: Bytes::new() };
            link.say(PipelineResponse { end: Some(end), ..Default::default() });
        }
        drop(link);
        let error = put.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::Unknown { .. }), "{code:?}: {error:?}");
        assert!(code.is_none() || error.to_string().contains("no more"), "{error}");
        let mut link = front.calls().await;
        let (got, asked) = front.serve(&mut link, get).await;
        got.unwrap().unwrap();
        assert!(asked.iter().all(|key| key == "b"), "only the get comes again: {asked:?}");
        open = Some(link);
    }
}

#[tokio::test]
async fn a_large_request_is_made_over_grpc() {
    let mut front = Front::new().await;
    let kv = front.client.kv();
    let put = tokio::spawn(async move { kv.put("a", vec![0; 64 << 10]).await });
    // The client opens a link for its liveness check.
    let _link = front.calls().await;
    put.await.unwrap().unwrap();
    assert_eq!(front.node.calls("put"), 1);
}

/// The number of concurrent calls that a member accepts.
const SENT_MAX: usize = 2048;

#[tokio::test]
async fn the_client_respects_the_members_limit_of_concurrent_calls() {
    let mut front = Front::new().await;
    let mut puts: Vec<_> = (0..=SENT_MAX).map(|_| front.put("a")).collect();
    let mut link = front.calls().await;
    let mut calls = link.take(SENT_MAX).await;
    // Calls are sent in order, so the last put is the one over the limit. Neither that put nor any
    // later call may appear on the link yet.
    let (last, later) = (puts.pop().unwrap(), front.put("b"));
    let given_up = puts.pop().unwrap();
    given_up.abort();
    let cancel = link.next().await.unwrap();
    assert!(matches!(cancel[0].call, Some(Call::Cancel(_))), "{cancel:?}");
    let gone = calls.pop().unwrap();
    assert_eq!(cancel[0].id, gone.id);
    // The cancellation freed a slot for one call, and each answer frees another.
    let mut more = cancel[1..].to_vec();
    if more.is_empty() {
        more = link.next().await.unwrap();
    }
    assert_eq!(more.len(), 1, "{more:?}");
    front.answer(&link, vec![calls.pop().unwrap()]);
    more.extend(link.next().await.unwrap());
    assert_eq!(more.len(), 2, "{more:?}");
    front.answer(&link, calls);
    front.answer(&link, more);
    for put in puts {
        put.await.unwrap().unwrap();
    }
    last.await.unwrap().unwrap();
    later.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_call_that_was_never_sent_is_retried() {
    let mut front = Front::new().await;
    let puts: Vec<_> = (0..SENT_MAX).map(|_| front.put("a")).collect();
    let mut link = front.calls().await;
    link.take(SENT_MAX).await;
    let kv = front.client.kv();
    let mut unsent = Box::pin(async move { kv.put("b", "").await });
    assert!(futures::poll!(&mut unsent).is_pending());
    drop(link);
    let unsent = tokio::spawn(unsent);
    for put in puts {
        let error = put.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    }
    let mut link = front.calls().await;
    let (put, asked) = front.serve(&mut link, unsent).await;
    put.unwrap();
    assert_eq!(asked, ["b"]);
}

#[tokio::test]
async fn a_call_that_is_given_up_is_cancelled() {
    let mut front = Front::new().await;
    let put = front.put("a");
    let mut link = front.calls().await;
    let id = link.take(1).await[0].id;
    put.abort();
    let cancel = link.take(1).await;
    assert_eq!(cancel, [PipelinedCall { id, call: Some(Call::Cancel(PipelineCancel {})), ..PipelinedCall::default() }]);
    // A late answer to the cancelled call is harmless.
    link.say(PipelineResponse { answers: vec![PipelinedAnswer { id, answer: None }], ..Default::default() });
    let get = front.get("b");
    front.serve(&mut link, get).await.0.unwrap();
}

#[tokio::test]
async fn a_response_too_large_for_a_link_is_fetched_over_grpc() {
    let mut front = Front::new().await;
    front.world.put(&Bytes::from_static(b"a"), &Bytes::new(), None);
    let get = front.get("a");
    let mut link = front.calls().await;
    let too_large = link.take(1).await;
    link.say(PipelineResponse { answers: over_grpc(too_large), ..Default::default() });
    assert_eq!(get.await.unwrap().unwrap().unwrap().version, 1);
    assert_eq!(front.node.calls("range"), 1);
}

#[tokio::test]
async fn a_closing_link_takes_no_new_calls_and_answers_its_open_ones() {
    let mut front = Front::new().await;
    let (first, second) = (front.put("a"), front.put("b"));
    let mut link = front.calls().await;
    let (of_first, of_second): (Vec<_>, Vec<_>) =
        link.take(2).await.into_iter().partition(|call| matches!(&call.call, Some(Call::Put(put)) if put.key == "a"));
    link.say(PipelineResponse { answers: front.answers(of_first).0, closing: true, end: None });
    first.await.unwrap().unwrap();
    let get = front.get("c");
    let mut next = front.calls().await;
    assert_eq!(front.serve(&mut next, get).await.1, ["c"]);
    // The old link still delivers its answer, and then the client closes that link.
    front.answer(&link, of_second);
    second.await.unwrap().unwrap();
    assert_eq!(link.next().await, None);
    assert_eq!((front.node.calls("put"), front.node.calls("range")), (0, 0));
}
