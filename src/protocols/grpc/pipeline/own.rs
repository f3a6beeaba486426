//! Copies a call's bytes out of the message that it arrived in.
//!
//! Decoded byte fields are slices of the whole message. The write queue's size limit counts only a
//! write's own few bytes, but the write's slices would keep the whole message in memory.

use bytes::Bytes;
use ringfence_proto::v1::{
    DeleteRequest, PutRequest, RangeRequest, TxnOp, TxnRequest, compare::Target, pipelined_call::Call, txn_op::Op,
};

/// Replaces the call's byte fields with copies.
pub fn own(call: &mut Call) {
    match call {
        Call::Cancel(_) | Call::Members(_) | Call::RenewOnce(_) | Call::CloseSession(_) => {}
        Call::OpenSession(request) => {
            request.claim.iter_mut().for_each(|claim| copy([&mut claim.name, &mut claim.value]));
        }
        Call::Range(request) => range(request),
        Call::Put(request) => put(request),
        Call::Delete(request) => delete(request),
        Call::Txn(request) => txn(request),
        Call::Acquire(request) => copy([&mut request.name, &mut request.suffix, &mut request.value]),
        Call::TryAcquire(request) => copy([&mut request.name, &mut request.suffix, &mut request.value]),
        Call::AcquireAll(request) => {
            copy([&mut request.suffix, &mut request.value]);
            request.locks.iter_mut().for_each(|lock| copy([&mut lock.name]));
        }
        Call::Release(request) => copy([&mut request.name, &mut request.suffix]),
        Call::Validate(request) => copy([&mut request.name]),
        Call::Campaign(request) => copy([&mut request.name, &mut request.suffix, &mut request.value]),
    }
}

fn copy<const N: usize>(all: [&mut Bytes; N]) {
    for bytes in all {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

fn range(request: &mut RangeRequest) {
    copy([&mut request.key, &mut request.range_end]);
}

fn put(request: &mut PutRequest) {
    copy([&mut request.key, &mut request.value]);
}

fn delete(request: &mut DeleteRequest) {
    copy([&mut request.key, &mut request.range_end]);
}

fn txn(request: &mut TxnRequest) {
    for compare in &mut request.compare {
        copy([&mut compare.key, &mut compare.range_end]);
        if let Some(Target::Value(value)) = &mut compare.target {
            copy([value]);
        }
    }
    request.then.iter_mut().chain(&mut request.r#else).for_each(op);
}

fn op(op: &mut TxnOp) {
    match &mut op.op {
        Some(Op::Range(request)) => range(request),
        Some(Op::Put(request)) => put(request),
        Some(Op::Delete(request)) => delete(request),
        Some(Op::Txn(request)) => txn(request),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use ringfence_proto::v1::{Compare, LockAcquireRequest, PipelineRequest, PipelinedCall};

    use super::*;

    #[test]
    fn a_copied_call_is_equal_and_releases_the_message() {
        let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
        let put = PutRequest { key: bytes("key"), value: bytes("value"), ..PutRequest::default() };
        let target = Some(Target::Value(bytes("is")));
        let compare = Compare { key: bytes("key"), range_end: bytes("l"), target, ..Compare::default() };
        let ops = [
            Op::Put(put.clone()),
            Op::Range(RangeRequest { key: bytes("a"), range_end: bytes("b"), ..RangeRequest::default() }),
            Op::Delete(DeleteRequest { key: bytes("c"), range_end: bytes("d"), ..DeleteRequest::default() }),
            Op::Txn(TxnRequest { compare: vec![compare.clone()], ..TxnRequest::default() }),
        ];
        let ops = ops.map(|op| TxnOp { op: Some(op) }).to_vec();
        let acquire =
            LockAcquireRequest { name: bytes("l"), suffix: bytes("s"), value: bytes("v"), ..Default::default() };
        let calls = [
            Call::Put(put),
            Call::Txn(TxnRequest { compare: vec![compare], then: ops.clone(), r#else: ops, request_id: None }),
            Call::Acquire(acquire),
        ];
        let calls = calls.map(|call| PipelinedCall { id: 1, call: Some(call), ..Default::default() }).to_vec();
        let sent = PipelineRequest { calls };
        let message = Bytes::from(sent.encode_to_vec());
        let mut read = PipelineRequest::decode(message.clone()).unwrap();
        assert!(!message.is_unique(), "what is read are slices");
        for call in &mut read.calls {
            own(call.call.as_mut().unwrap());
        }
        assert_eq!(read, sent);
        assert!(message.is_unique());
    }
}
