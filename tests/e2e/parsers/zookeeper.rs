//! ZooKeeper's protocol.

use bytes::BytesMut;
use ringfence_harness::{
    wait::within,
    zookeeper::{Zk, get},
};
use ringfence_zookeeper_wire::{Acl, Reply, Request, SetWatches, code, op};
use tokio::io::AsyncWriteExt as _;

use super::{Capped, together};

fn encoded(request: &Request) -> Vec<u8> {
    let mut frame = BytesMut::new();
    request.encode(1, &mut frame);
    frame.into()
}

/// Frames the arguments of an operation.
fn framed(op: i32, arguments: &[u8]) -> Vec<u8> {
    let head = [i32::try_from(8 + arguments.len()).unwrap(), 1, op].map(i32::to_be_bytes);
    [head.as_flattened(), arguments].concat()
}

async fn is_refused(member: &Capped, frame: &[u8], code: i32) {
    together(async || {
        let mut zk = Zk::open(&member.cluster, 1).await;
        within("the server to read", zk.stream.write_all(frame)).await.unwrap();
        let reply = Reply::decode(&zk.frame().await.expect("an answer"), op::ERROR).unwrap();
        assert_eq!(reply.result, Err(code));
    })
    .await;
}

#[tokio::test]
async fn depth() {
    let Some(member) = Capped::start().await else { return };
    for op in [op::MULTI, op::MULTI_READ] {
        let part = [&op.to_be_bytes()[..], &[0], &[0xff; 4]].concat();
        is_refused(&member, &framed(op, &part.repeat(400_000)), code::MARSHALLING).await;
    }
    let deepest = get(&"/a".repeat(32_000), false);
    is_refused(&member, &encoded(&deepest), code::NO_NODE).await;
    member.is_unharmed().await;
}

#[tokio::test]
async fn width() {
    let Some(member) = Capped::start().await else { return };
    let check = Request::Check { path: String::new(), version: -1 };
    is_refused(&member, &encoded(&Request::Multi(vec![check; 240_000])), code::SYSTEM).await;
    let acl = vec![Acl { perms: 1, scheme: String::new(), id: String::new() }; 340_000];
    is_refused(&member, &encoded(&Request::SetAcl { path: "/".to_owned(), acl, version: -1 }), code::INVALID_ACL).await;
    let mut persistent = vec![String::new(); 250_000];
    persistent[0] = "x".repeat(70_000);
    let watches = Request::SetWatches(Box::new(SetWatches { persistent, ..SetWatches::default() }));
    together(async || {
        let mut zk = Zk::open(&member.cluster, 1).await;
        within("the server to read", zk.stream.write_all(&encoded(&watches))).await.unwrap();
        let reply = zk.frame().await.map(|frame| Reply::decode(&frame, op::ERROR).unwrap().result);
        assert!(reply.as_ref().is_none_or(Result::is_err), "{reply:?}");
    })
    .await;
    // The list claims two billion paths.
    let claimed = [&0_i64.to_be_bytes()[..], &i32::MAX.to_be_bytes()].concat();
    is_refused(&member, &framed(op::SET_WATCHES, &claimed), code::MARSHALLING).await;
    member.is_unharmed().await;
}
