//! Encodes and decodes the calls of claims.

use ringfence_core::{
    SessionId,
    calls::{Call, CallClaims},
};
use ringfence_proto::storage as pb;

use super::DecodeError;

pub fn call_to(Call { id, attempt }: Call) -> pb::Call {
    pb::Call { id, attempt }
}

pub fn call_from(pb::Call { id, attempt }: pb::Call) -> Call {
    Call { id, attempt }
}

pub fn claims_to(CallClaims { names, session, suffix, call }: &CallClaims) -> pb::CallClaims {
    pb::CallClaims { names: names.clone(), session: session.0, suffix: suffix.clone(), call: Some(call_to(*call)) }
}

pub fn claims_from(pb::CallClaims { names, session, suffix, call }: pb::CallClaims) -> Result<CallClaims, DecodeError> {
    let call = call_from(call.ok_or(DecodeError::Missing("call"))?);
    Ok(CallClaims { names, session: SessionId(session), suffix, call })
}
