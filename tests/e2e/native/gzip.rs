//! Requests that are compressed with gzip, in both APIs.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use ringfence_harness::{TestCluster, raw::Raw, wait::within};
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Service, http},
};

/// Frames a message as compressed.
fn compressed(message: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).unwrap();
    let packed = encoder.finish().unwrap();
    [&[1], &u32::try_from(packed.len()).unwrap().to_be_bytes()[..], &packed].concat()
}

/// Sends these bytes as a call's body, and returns the number of answers and the status.
async fn call(raw: &Raw, path: &str, body: Vec<u8>) -> (usize, Status) {
    let request = http::Request::post(path).header("content-type", "application/grpc").header("grpc-encoding", "gzip");
    let request = request.body(Body::new(http_body_util::Full::new(Bytes::from(body)))).unwrap();
    let mut channel = raw.channel.clone();
    std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let (head, body) = channel.call(request).await.unwrap().into_parts();
    let body = within("the answers", http_body_util::BodyExt::collect(body)).await.unwrap();
    let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers)).unwrap();
    let (mut rest, mut answers) = (body.to_bytes(), 0);
    while let Some(&[_, a, b, c, d]) = rest.first_chunk() {
        (rest, answers) = (rest.slice(5 + u32::from_be_bytes([a, b, c, d]) as usize..), answers + 1);
    }
    (answers, status)
}

#[tokio::test]
async fn calls_and_streams_may_use_gzip_within_the_limit_for_messages() {
    let (_cluster, mut raw) = TestCluster::single().await;
    // Both APIs number a put's fields alike.
    for (path, value) in [("/ringfence.v1.Kv/Put", "1"), ("/etcdserverpb.KV/Put", "2")] {
        let (_, status) = call(&raw, path, compressed(format!("\x0a\x01k\x12\x01{value}").as_bytes())).await;
        assert_eq!((status.code(), raw.get("k").await.unwrap().as_deref()), (Code::Ok, Some(value)), "{status:?}");
    }
    // A stream may mix compressed and plain messages.
    for path in ["/ringfence.v1.Session/Renew", "/etcdserverpb.Lease/LeaseKeepAlive"] {
        let messages = [compressed(b"\x08\x01"), b"\0\0\0\0\x02\x08\x02".to_vec(), compressed(b"\x08\x03")];
        let (answers, status) = call(&raw, path, messages.concat()).await;
        assert_eq!((answers, status.code()), (3, Code::Ok), "{path}: {status:?}");
    }
    let too_large = compressed(&vec![0; (4 << 20) + 1]);
    for (path, code) in [
        ("/ringfence.v1.Kv/Put", Code::ResourceExhausted),
        ("/ringfence.v1.Lock/List", Code::ResourceExhausted),
        ("/ringfence.v1.Session/Renew", Code::ResourceExhausted),
        ("/etcdserverpb.KV/Put", Code::InvalidArgument),
    ] {
        assert_eq!(call(&raw, path, too_large.clone()).await.1.code(), code, "{path}");
        assert_eq!(call(&raw, path, b"\x01\0\0\0\x03bad".to_vec()).await.1.code(), Code::Internal, "{path}");
    }
}
