//! Protobuf, in both gRPC APIs: unary calls, streams, gzip and links.

use std::io::Read;

use bytes::Bytes;
use flate2::{Compression, read::GzEncoder};
use ringfence_harness::wait::{PATIENCE, within};
use ringfence_link::{Kind, Port};
use ringfence_proto::v1::{ImportNodesRequest, ImportedNode, NodeAclEntry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Service, http},
};

use super::{Capped, together};
use crate::common::node;

const TXN: &str = "/ringfence.v1.Kv/Txn";
const ETCD_TXN: &str = "/etcdserverpb.KV/Txn";
const PIPELINE: &str = "/ringfence.v1.Pipeline/Open";
const TOO_WIDE: &str = "list items counted";

/// The key and the length of a field with this many bytes.
fn head(number: u8, mut length: usize) -> Vec<u8> {
    let mut head = vec![number << 3 | 2];
    while length > 0x7f {
        head.push(length as u8 | 0x80);
        length >>= 7;
    }
    head.push(length as u8);
    head
}

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&head(number, content.len()), content].concat()
}

/// A transaction inside an operation, many times over. Both APIs number these fields alike.
fn nested_txn(depth: usize) -> Vec<u8> {
    let mut reversed = Vec::new();
    for number in [4, 2].repeat(depth) {
        reversed.extend(head(number, reversed.len()).into_iter().rev());
    }
    reversed.reverse();
    reversed
}

fn pipelined(txn: &[u8]) -> Vec<u8> {
    field(1, &field(7, txn))
}

fn framed(flag: u8, message: &[u8]) -> Bytes {
    [&[flag], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat().into()
}

fn compressed(message: &[u8]) -> Bytes {
    let mut packed = Vec::new();
    GzEncoder::new(message, Compression::fast()).read_to_end(&mut packed).unwrap();
    framed(1, &packed)
}

/// Sends one framed message on a connection of its own.
async fn call(member: &Capped, path: &str, framed: &Bytes) -> Status {
    let encoding = if framed[0] == 1 { "gzip" } else { "identity" };
    let request =
        http::Request::post(path).header("content-type", "application/grpc").header("grpc-encoding", encoding);
    let request = request.body(Body::new(http_body_util::Full::new(framed.clone()))).unwrap();
    let mut channel = member.cluster.raw(1).channel;
    std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let (head, body) = channel.call(request).await.unwrap().into_parts();
    let body = within("the answer", http_body_util::BodyExt::collect(body)).await.unwrap();
    Status::from_header_map(body.trailers().unwrap_or(&head.headers)).unwrap()
}

async fn is_refused(member: &Capped, path: &str, framed: &Bytes, code: Code, why: &str) {
    together(async || {
        let status = call(member, path, framed).await;
        assert!(status.code() == code && status.message().contains(why), "{path}: {status:?}");
    })
    .await;
}

async fn ends_a_link(member: &Capped, message: &[u8], why: &str) {
    together(async || {
        let address = member.cluster.node(1).client_address().to_owned();
        let port = Port { address, tls: None, connect_timeout: PATIENCE, answer_timeout: PATIENCE, silence_max: None };
        let mut wire = ringfence_link::dial(&port, Kind::Calls).await.unwrap();
        wire.write_all(&framed(0, message)[1..]).await.unwrap();
        let mut answer = vec![0; within("the answer", wire.read_u32()).await.unwrap() as usize];
        wire.read_exact(&mut answer).await.unwrap();
        assert!(String::from_utf8_lossy(&answer).contains(why), "{}", answer.escape_ascii());
    })
    .await;
}

#[tokio::test]
async fn depth() {
    let Some(member) = Capped::start().await else { return };
    for path in [TXN, ETCD_TXN] {
        assert_eq!(call(&member, path, &framed(0, &nested_txn(15))).await.code(), Code::Ok);
        is_refused(&member, path, &framed(0, &nested_txn(49)), Code::InvalidArgument, "").await;
        is_refused(&member, path, &framed(0, &nested_txn(1000)), Code::Internal, "recursion limit").await;
        is_refused(&member, path, &framed(0, &nested_txn(100_000)), Code::Internal, "nested").await;
        // Each byte opens a group of an unknown field.
        is_refused(&member, path, &framed(0, &vec![15 << 3 | 3; 1_000_000]), Code::Internal, "").await;
    }
    let call = pipelined(&nested_txn(20_000));
    is_refused(&member, PIPELINE, &framed(0, &call), Code::Internal, "nested").await;
    ends_a_link(&member, &call, "nested").await;
    member.is_unharmed().await;
}

#[tokio::test]
async fn width() {
    let Some(member) = Capped::start().await else { return };
    let empty_items = |number| field(number, b"").repeat(2_000_000);
    for (path, message, why) in [
        (TXN, framed(0, &empty_items(2)), TOO_WIDE),
        (TXN, compressed(&empty_items(1)), TOO_WIDE),
        (TXN, framed(0, &field(2, &field(4, &nested_txn(40))).repeat(15_000)), TOO_WIDE),
        (ETCD_TXN, framed(0, &field(2, &field(4, &empty_items(3)))), "too many operations"),
        ("/ringfence.v1.Kv/ImportNodes", framed(0, &empty_items(1)), TOO_WIDE),
        ("/ringfence.v1.Lock/AcquireAll", compressed(&empty_items(3)), TOO_WIDE),
        ("/ringfence.v1.Session/Renew", framed(0, &field(1, &vec![1; 1_000_000])), TOO_WIDE),
        ("/etcdserverpb.Cluster/MemberAdd", framed(0, &empty_items(1)), "too large"),
        (PIPELINE, framed(0, &pipelined(&empty_items(2)[..260_000])), TOO_WIDE),
    ] {
        is_refused(&member, path, &message, Code::InvalidArgument, why).await;
    }
    ends_a_link(&member, &pipelined(&empty_items(2)[..260_000]), TOO_WIDE).await;

    // The operation claims to end before its transaction, which the decoder would still read.
    let inner = head(4, 4_000_000);
    let overrun = [field(2, &inner), empty_items(2)].concat();
    is_refused(&member, TXN, &framed(0, &overrun), Code::Internal, "").await;

    // A value isn't a list, whatever its bytes look like.
    let put = [field(1, b"k"), field(2, &empty_items(2)[..1_000_000])].concat();
    assert_eq!(call(&member, TXN, &framed(0, &field(2, &field(2, &put)))).await.code(), Code::Ok);
    // The widest valid request is an import.
    let entry = |nth: u32| NodeAclEntry { permissions: 1, scheme: "s".to_owned(), id: nth.to_string() };
    let nodes = (0..500).map(|nth| ImportedNode { acl: (0..220).map(entry).collect(), ..node(format!("/{nth}")) });
    let import = ImportNodesRequest { nodes: nodes.collect(), ..Default::default() };
    member.cluster.raw(1).kv.import_nodes(import).await.unwrap();
    member.is_unharmed().await;
}
