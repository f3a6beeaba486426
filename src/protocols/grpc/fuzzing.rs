//! Fuzz targets that parse and run clients' requests; see [`ringfence_codec::fuzzing`].

use prost::Message;
use ringfence_codec::fuzzing::{apply, survives_a_snapshot};
use ringfence_core::{Command, Entry, Request, RequestId, State, levels::LEVEL_NEWEST};
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_proto::v1;
use ringfence_service::writes::Write as _;
use tonic::Status;

use crate::{convert_request as convert, errors::status};

/// Runs the bytes as a series of client requests. The first byte of each message selects its kind.
pub fn client_requests(bytes: &[u8]) {
    let mut state = State::default();
    let (mut bytes, mut clock_ms) = (bytes, 0);
    while let Some((kind, rest)) = bytes.split_first() {
        bytes = rest;
        let Ok(Ok(request)) = request(*kind, &mut bytes) else { continue };
        clock_ms += 1;
        apply(&mut state, &Entry { clock_ms, wall_ms: clock_ms, requests: vec![request] });
    }
    survives_a_snapshot(&state);
}

fn request(kind: u8, bytes: &mut &[u8]) -> Result<Result<Request, Status>, prost::DecodeError> {
    fn next<M: Message + Default>(bytes: &mut &[u8]) -> Result<M, prost::DecodeError> {
        M::decode_length_delimited(bytes)
    }
    let one = |op| Command::Txn(ringfence_core::Txn { then: vec![op], ..ringfence_core::Txn::default() });
    Ok(match kind % 6 {
        0 => {
            let mut message: v1::PutRequest = next(bytes)?;
            let id = message.request_id.take();
            convert::request_id(id).and_then(|id| checked(convert::put(message)?.command(), id))
        }
        1 => {
            let mut message: v1::DeleteRequest = next(bytes)?;
            let id = message.request_id.take();
            convert::request_id(id).and_then(|id| checked(convert::delete(message)?.command(), id))
        }
        2 => {
            let mut message: v1::TxnRequest = next(bytes)?;
            let id = message.request_id.take();
            convert::request_id(id).and_then(|id| checked(Command::Txn(convert::txn(message)?), id))
        }
        3 => {
            let message: v1::RangeRequest = next(bytes)?;
            convert::range(message).and_then(|range| checked(one(ringfence_core::Op::Range(range)), None))
        }
        4 => {
            let mut message: v1::LockAcquireRequest = next(bytes)?;
            // For attempt 0 the server would pick a random number, and the run wouldn't be
            // reproducible.
            message.attempt = message.attempt.max(1);
            convert::claim(message, true).and_then(|claim| checked(Command::Claim(claim), None))
        }
        _ => {
            let message: v1::SessionOpenRequest = next(bytes)?;
            // The server would pick a random session id. Use a small id, so that other fuzzed
            // messages have a chance of naming this session.
            let id = ringfence_core::SessionId(1 + u64::from(kind) / 6);
            let open = ringfence_core::OpenSession::new(id, message.ttl_ms, message.owner);
            checked(Command::OpenSession(open), None)
        }
    })
}

/// Builds a request, and checks its limits as the service does.
fn checked(command: Command, id: Option<RequestId>) -> Result<Request, Status> {
    let request = Request { id, ..command.into() };
    ringfence_service::member::check(&request, LEVEL_NEWEST).map_err(|refusal| status(refusal.into()))?;
    Ok(request)
}

/// Feeds the bytes to a link's decoder in two pieces. The first byte selects the link's kind and
/// the sending side, and the second says where to split the input.
pub fn links(bytes: &[u8]) {
    use ringfence_link::Frames;
    use ringfence_proto::peer;
    use tokio_util::codec::Decoder;

    fn read<M: Message + Default>(pieces: [&[u8]; 2]) {
        let (mut frames, mut read) = (Frames::<M, M>::new(MESSAGE_BYTES_MAX), bytes::BytesMut::new());
        for piece in pieces {
            read.extend_from_slice(piece);
            while let Ok(Some(_)) = frames.decode(&mut read) {}
        }
    }
    let [kind, cut, bytes @ ..] = bytes else { return };
    let (first, second) = bytes.split_at(bytes.len().min(usize::from(*cut)));
    match kind % 6 {
        0 => read::<peer::AppendRequest>([first, second]),
        1 => read::<peer::LinkAnswer>([first, second]),
        2 => read::<peer::LinkAsk>([first, second]),
        3 => read::<peer::LinkReply>([first, second]),
        4 => read::<v1::PipelineRequest>([first, second]),
        _ => read::<v1::WatchRequest>([first, second]),
    }
}
