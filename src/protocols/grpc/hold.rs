//! `ringfence.v1.Lock/Hold`.

use ringfence_core::{OpenSession, Refusal, SessionId};
use ringfence_proto::v1::{self, HoldLoss as Loss, HoldState as State};
use ringfence_service::{HoldCall, HoldState, Service, ServiceError, proposer::WriteError, writes::random_session_id};
use tonic::{Code, Status};

use crate::{
    convert::header,
    convert_request::{mode, wait},
    errors::{Fault, invalid, status},
};

/// The TTL of a request that gives none.
const TTL_MS_DEFAULT: u64 = 10_000;

pub(crate) async fn hold(service: &Service, request: v1::LockHoldRequest) -> Result<v1::LockHoldResponse, Status> {
    let call = call(request)?;
    let holder_id = call.session.id.0;
    #[cfg(not(madsim))]
    if call.token.is_none() && !call.value.is_empty() {
        service.note_election(&call.name);
    }
    let (token, state) = service.hold(call).await.map_err(hold_status)?;
    let (state, valid_ms, reason) = match state {
        HoldState::Waiting => (State::Waiting, 0, Loss::Unspecified),
        HoldState::Held { valid_ms } => (State::Held, valid_ms, Loss::Unspecified),
        HoldState::SessionEnded => (State::Lost, 0, Loss::SessionEnded),
        HoldState::Released => (State::Lost, 0, Loss::Released),
    };
    // A lost token is the client's word, and may be from the future.
    let header = header(service, if state == State::Lost { 0 } else { token });
    Ok(v1::LockHoldResponse { header, state: state.into(), token, holder_id, valid_ms, reason: reason.into() })
}

fn call(request: v1::LockHoldRequest) -> Result<HoldCall, Status> {
    let v1::LockHoldRequest { name, holder_id, owner, ttl_ms, permits, value, wait_ms, token, state, .. } = request;
    let id = match holder_id {
        0 if token != 0 => return Err(invalid("holder_id is required with a token")),
        0 => random_session_id(),
        id if i64::try_from(id).is_ok() => SessionId(id),
        id => return Err(invalid(format!("holder_id {id} is invalid: ids are 1 to 2^63 - 1"))),
    };
    let was_owner = match State::try_from(state) {
        Err(_) => return Err(invalid(format!("state {state} is not known: send the state of the last response"))),
        Ok(State::Unspecified) => None,
        // Otherwise a holder that forgot its token could lose the lock and queue again, unawares.
        Ok(_) if token == 0 => return Err(invalid("token is required with a state; a new hold sends neither")),
        Ok(State::Lost) => None,
        Ok(state) => Some(state == State::Held),
    };
    if name.is_empty() {
        return Err(status(Refusal::InvalidName("it is empty".to_owned()).into()));
    }
    Ok(HoldCall {
        session: OpenSession::new(id, if ttl_ms == 0 { TTL_MS_DEFAULT } else { ttl_ms }, owner),
        name: name.into(),
        mode: mode(request.mode, permits)?,
        value,
        token: (token != 0).then_some(token),
        was_owner,
        wait: wait(wait_ms)?,
    })
}

fn hold_status(error: ServiceError) -> Status {
    match error {
        // A repeat is harmless, so use the code that proxies and retry policies repeat.
        ServiceError::Write(WriteError::Unknown) => {
            let message = "this member got no answer from a leader; resend the request to any member";
            Fault::new(Code::Unavailable, "NO_LEADER", message).status()
        }
        ServiceError::Refused(Refusal::TtlOutOfRange { min_ms, max_ms, actual_ms }) => {
            let message = format!("ttl_ms is {actual_ms}, and must be {min_ms} to {max_ms}");
            let fault = Fault::new(Code::InvalidArgument, "TTL_OUT_OF_RANGE", message);
            fault.with("min", min_ms).with("limit", max_ms).with("actual", actual_ms).status()
        }
        error => status(error),
    }
}
