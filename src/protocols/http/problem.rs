//! Error responses: RFC 9457 problem details, with the same machine-readable reasons as gRPC.

use axum::{
    http::{
        HeaderValue, StatusCode, Uri,
        header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use ringfence_consensus::AdminError;
use ringfence_core::Refusal;
use ringfence_service::{ServiceError, proposer::WriteError, reader::ReadError};
use schemars::JsonSchema;
use serde::Serialize;

/// The media type.
pub const MEDIA_TYPE: &str = "application/problem+json";

/// The HTTP status for a write with an unknown outcome. No client or proxy may retry such a write
/// automatically.
///
/// Proxies log 499 for a request that was abandoned before its outcome was known, and no refusal
/// uses this status. The other candidates don't work:
///
/// - 5xx: Envoy's `5xx` policy retries every 5xx status, and Go's retryablehttp retries every one
///   except 501.
/// - 408, 413, 425 and 429: each is retried by at least one of `curl --retry`, urllib3 and HAProxy.
/// - 409: Envoy's `retriable-4xx` policy retries it.
/// - 2xx and 3xx: programs would mistake them for success.
const OUTCOME_UNKNOWN: u16 = 499;

/// A refusal or an error.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Problem {
    /// The response's HTTP status code.
    pub status: u16,
    /// The machine-readable reason, in capitals. Reasons are stable across versions.
    pub reason: &'static str,
    /// A description of the problem, for people.
    pub detail: String,
    /// The methods that the path allows, if the request's method isn't one of them.
    #[serde(skip)]
    pub allow: Option<String>,
}

impl Problem {
    /// Creates a problem with this status and reason.
    pub fn new(status: StatusCode, reason: &'static str, detail: impl Into<String>) -> Self {
        Self { status: status.as_u16(), reason, detail: detail.into(), allow: None }
    }

    /// A 400 problem for an invalid argument.
    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", detail)
    }

    /// The problem when the state's reply doesn't match the request, which is a bug.
    pub fn unexpected() -> Self {
        ServiceError::UnexpectedReply.into()
    }

    /// Converts an error of a request about a session, so that an unknown session is a 404.
    pub fn of_subject(error: ServiceError) -> Self {
        let is_gone = matches!(error, ServiceError::Refused(Refusal::SessionUnknown(_) | Refusal::SessionExpired(_)));
        let problem = Self::from(error);
        if is_gone { Self { status: StatusCode::NOT_FOUND.as_u16(), ..problem } } else { problem }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        ringfence_metrics::refused(self.reason);
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&self).unwrap_or_default();
        // Some caches keep a 404 for minutes unless they are told not to.
        let head = [(CONTENT_TYPE, MEDIA_TYPE), (CACHE_CONTROL, "no-store")];
        let mut response = (status, head, body).into_response();
        if let Some(allow) = self.allow.and_then(|allow| HeaderValue::try_from(allow).ok()) {
            response.headers_mut().insert(ALLOW, allow);
        }
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            response.headers_mut().insert(RETRY_AFTER, 1.into());
        }
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let (status, reason) = kind(&refusal);
        Self::new(status, reason, refusal.to_string())
    }
}

/// Status and reason of a refusal.
fn kind(refusal: &Refusal) -> (StatusCode, &'static str) {
    use StatusCode as Code;
    match refusal {
        Refusal::LimitExceeded { .. } => (Code::BAD_REQUEST, "LIMIT_EXCEEDED"),
        Refusal::InvalidKey(_) => (Code::BAD_REQUEST, "INVALID_KEY"),
        Refusal::InvalidName(_) => (Code::BAD_REQUEST, "INVALID_NAME"),
        Refusal::InvalidRange(_) => (Code::BAD_REQUEST, "INVALID_RANGE"),
        Refusal::InvalidArgument(_) => (Code::BAD_REQUEST, "INVALID_ARGUMENT"),
        Refusal::DuplicateKey(_) => (Code::BAD_REQUEST, "DUPLICATE_KEY"),
        Refusal::TtlOutOfRange { .. } => (Code::BAD_REQUEST, "TTL_OUT_OF_RANGE"),
        Refusal::SessionUnknown(_) => (Code::CONFLICT, "SESSION_UNKNOWN"),
        Refusal::SessionExpired(_) => (Code::CONFLICT, "SESSION_EXPIRED"),
        Refusal::SessionForeign(_) => (Code::FORBIDDEN, "SESSION_FOREIGN"),
        Refusal::SessionExists(_) => (Code::CONFLICT, "SESSION_EXISTS"),
        Refusal::RevisionCompacted { .. } => (Code::GONE, "REVISION_COMPACTED"),
        Refusal::RevisionFuture { .. } => (Code::BAD_REQUEST, "REVISION_FUTURE"),
        Refusal::KeyIsClaim(_) => (Code::CONFLICT, "KEY_IS_CLAIM"),
        Refusal::KeyNotClaim(_) => (Code::CONFLICT, "KEY_NOT_CLAIM"),
        Refusal::KeyAbsent(_) => (Code::CONFLICT, "KEY_ABSENT"),
        Refusal::LockHeld { .. } => (Code::CONFLICT, "LOCK_HELD"),
        Refusal::PermitsMismatch { .. } => (Code::CONFLICT, "PERMITS_MISMATCH"),
        Refusal::ModeMismatch => (Code::CONFLICT, "MODE_MISMATCH"),
        Refusal::TokenStale { .. } => (Code::CONFLICT, "TOKEN_STALE"),
        Refusal::NotOwner(_) => (Code::CONFLICT, "NOT_OWNER"),
        Refusal::SequenceTooOld { .. } => (Code::CONFLICT, "SEQUENCE_TOO_OLD"),
        Refusal::SequenceReused { .. } => (Code::CONFLICT, "SEQUENCE_REUSED"),
        Refusal::ReplyNotKept { .. } => (Code::CONFLICT, "REPLY_NOT_KEPT"),
        Refusal::LevelTooLow { .. } => (Code::CONFLICT, "LEVEL_TOO_LOW"),
        Refusal::RulesChanged { .. } => (Code::SERVICE_UNAVAILABLE, "RULES_CHANGED"),
        Refusal::AfterRestore { .. } => (Code::TOO_MANY_REQUESTS, "OVERLOADED"),
        Refusal::UserUnknown(_) => (Code::NOT_FOUND, "USER_UNKNOWN"),
        Refusal::RoleUnknown(_) => (Code::NOT_FOUND, "ROLE_UNKNOWN"),
        Refusal::LocksOut => (Code::CONFLICT, "LOCKS_OUT"),
        Refusal::AttachedElsewhere(_) => (Code::CONFLICT, "ATTACHED_ELSEWHERE"),
        Refusal::PredecessorMissing { .. } => (Code::CONFLICT, "PREDECESSOR_MISSING"),
        Refusal::PasswordWrong(_) => (Code::FORBIDDEN, "PASSWORD_WRONG"),
    }
}

impl From<ServiceError> for Problem {
    fn from(error: ServiceError) -> Self {
        let detail = error.to_string();
        match error {
            ServiceError::Refused(refusal) => refusal.into(),
            ServiceError::Write(error) => error.into(),
            ServiceError::Read(error) => error.into(),
            ServiceError::Apart(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, "NO_LEADER", detail),
            ServiceError::Forbidden { .. } | ServiceError::Closed(_) => {
                Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", detail)
            }
            ServiceError::Unidentified(_) => Self::new(StatusCode::UNAUTHORIZED, "UNIDENTIFIED", detail),
            ServiceError::Bounded { .. } => Self::new(StatusCode::TOO_MANY_REQUESTS, "OVERLOADED", detail),
            ServiceError::Full { .. } => Self::new(StatusCode::INSUFFICIENT_STORAGE, "STATE_FULL", detail),
            ServiceError::WaitTimeout => Self::new(StatusCode::CONFLICT, "WAIT_TIMEOUT", detail),
            ServiceError::ClaimLost => Self::new(StatusCode::CONFLICT, "CLAIM_LOST", detail),
            ServiceError::UnexpectedReply => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", detail),
        }
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NoLeader => no_leader(),
            WriteError::Delayed | WriteError::PastDeadline => Self { detail: error.to_string(), ..no_leader() },
            WriteError::Unknown => outcome_unknown(
                "it is not known whether the write was done, and it may still take effect: retry it only if it is conditional",
            ),
            WriteError::Overloaded { .. } => overloaded("writes"),
            WriteError::StateFull { .. } => Self::new(
                StatusCode::INSUFFICIENT_STORAGE,
                "STATE_FULL",
                format!("{error}. Delete what isn't needed any more, or have the operators raise the limit"),
            ),
            WriteError::Stopping => stopping(),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => no_leader(),
            ReadError::Behind { .. } => Self::new(StatusCode::SERVICE_UNAVAILABLE, "READ_TIMEOUT", error.to_string()),
            ReadError::Overloaded { .. } => overloaded("reads"),
            ReadError::Stopping => stopping(),
        }
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        use StatusCode as Code;
        let (status, reason) = match &error {
            AdminError::NotLeader { .. } => return no_leader(),
            AdminError::Stopped => return stopping(),
            AdminError::MemberExists(_) => (Code::CONFLICT, "MEMBER_EXISTS"),
            AdminError::MemberUnknown(_) => (Code::NOT_FOUND, "MEMBER_UNKNOWN"),
            AdminError::InvalidAddress(_) => (Code::BAD_REQUEST, "INVALID_ADDRESS"),
            AdminError::LearnerLags { .. } => (Code::CONFLICT, "LEARNER_LAGS"),
            AdminError::QuorumAtRisk { .. } => (Code::CONFLICT, "QUORUM_AT_RISK"),
            AdminError::UnsafeFounding(_) => (Code::CONFLICT, "UNSAFE_FOUNDING"),
            AdminError::LastVoter(_) => (Code::CONFLICT, "LAST_VOTER"),
            AdminError::NotAVoter(_) => (Code::CONFLICT, "NOT_A_VOTER"),
            AdminError::CannotLead(_) => (Code::CONFLICT, "MEMBER_NOT_ELIGIBLE"),
            AdminError::Busy => (Code::SERVICE_UNAVAILABLE, "MEMBERS_CHANGING"),
            AdminError::Unreachable(_) => (Code::SERVICE_UNAVAILABLE, "NO_LEADER"),
            AdminError::Unknown(_) => return outcome_unknown(&error.to_string()),
        };
        Self::new(status, reason, error.to_string())
    }
}

fn outcome_unknown(detail: &str) -> Problem {
    let problem = Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "OUTCOME_UNKNOWN", detail);
    Problem { status: OUTCOME_UNKNOWN, ..problem }
}

fn no_leader() -> Problem {
    let detail = "no leader is known: an election is under way, or a majority of the members can't be reached. Nothing was done; ask again";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "NO_LEADER", detail)
}

fn stopping() -> Problem {
    let detail = "this member is stopping; nothing was done. Ask another member";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "STOPPING", detail)
}

pub(crate) fn overloaded(what: &str) -> Problem {
    let detail = format!("too many {what} are queued on this member; nothing was done. Retry a little later");
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "OVERLOADED", detail)
}

/// The fallback for paths that no protocol serves.
pub async fn no_such_path(uri: Uri) -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "NO_SUCH_PATH",
        format!("nothing is served at {}; the API is under /v1/, and /v1/openapi.json describes it", uri.path()),
    )
}

#[cfg(test)]
mod tests {
    /// Reasons that only HTTP has are listed in `docs/http.md`.
    #[test]
    fn every_reason_is_documented() {
        let tables =
            concat!(include_str!("../../../proto/ringfence/v1/common.proto"), include_str!("../../../docs/http.md"));
        for source in [include_str!("problem.rs"), include_str!("guard.rs"), include_str!("api/keys.rs")] {
            let words = source.split('"').skip(1).step_by(2);
            let reasons = words
                .filter(|word| word.len() > 3 && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'));
            for reason in reasons {
                assert!(tables.contains(reason), "{reason} stands in no table");
            }
        }
    }
}
