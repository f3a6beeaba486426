//! The gRPC statuses of failed calls.
//!
//! Each status has a gRPC code, a human-readable message, and a `google.rpc.ErrorInfo`. The
//! `ErrorInfo` holds the upper-case reason from the table in common.proto, [`ERROR_DOMAIN`], and
//! metadata that tells the client what to do next.
//!
//! Proxies and gRPC's built-in retry logic decide by the code whether to retry, and usually retry
//! UNAVAILABLE. So that code is used only if nothing was applied, or if the call is idempotent.
//! gRPC's retry logic also obeys a pushback trailer, which overrides the code.

use std::{collections::HashMap, time::Duration};

use ringfence_core::Refusal;
use ringfence_proto::ERROR_DOMAIN;
use ringfence_service::{RETRY_AFTER_RESTORE_MS, ServiceError, proposer::WriteError, reader::ReadError};
use tonic::{Code, Status, metadata::MetadataValue};
use tonic_types::{ErrorDetails, StatusExt};

/// The outcome of a gRPC call.
pub(crate) type Reply<T> = Result<tonic::Response<T>, Status>;

/// The trailer that tells gRPC's built-in retries how many milliseconds to wait. A negative value
/// forbids a retry.
const PUSHBACK: &str = "grpc-retry-pushback-ms";

/// Maximum size of a status message, which may quote a key. The message goes into the headers
/// twice, encoded, and stock clients accept only 8 KiB of headers.
const MESSAGE_BYTES_MAX: usize = 1024;

/// A builder for a status: code, reason, message, and the metadata of its `ErrorInfo`.
#[must_use]
pub struct Fault {
    code: Code,
    reason: &'static str,
    message: String,
    metadata: HashMap<String, String>,
    once: bool,
}

impl Fault {
    /// Starts a status. `reason` is an upper-case name from the table in common.proto.
    pub fn new(code: Code, reason: &'static str, message: impl Into<String>) -> Self {
        Self { code, reason, message: message.into(), metadata: HashMap::new(), once: false }
    }

    /// Forbids gRPC's built-in retries, even if the client's retry policy lists this status code.
    pub fn once(self) -> Self {
        Self { once: true, ..self }
    }

    /// Adds one entry of metadata.
    pub fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.metadata.insert(key.to_owned(), value.to_string());
        self
    }

    /// Builds the status.
    pub fn status(mut self) -> Status {
        ringfence_metrics::refused(self.reason);
        if self.message.len() > MESSAGE_BYTES_MAX {
            self.message.truncate(self.message.floor_char_boundary(MESSAGE_BYTES_MAX));
            self.message.push('…');
        }
        let retry_after_ms: Option<u32> = self.metadata.get("retry_after_ms").and_then(|ms| ms.parse().ok());
        let mut details = ErrorDetails::with_error_info(self.reason, ERROR_DOMAIN, self.metadata);
        if let Some(ms) = retry_after_ms {
            details.set_retry_info(Some(Duration::from_millis(ms.into())));
        }
        let mut status = Status::with_error_details(self.code, self.message, details);
        if self.once {
            forbid_retries(&mut status);
        } else if let Some(ms) = retry_after_ms {
            status.metadata_mut().insert(PUSHBACK, ms.into());
        }
        status
    }
}

fn forbid_retries(status: &mut Status) {
    status.metadata_mut().insert(PUSHBACK, MetadataValue::from_static("-1"));
}

/// The status of a refusal. An unknown session maps to FAILED_PRECONDITION. If the call is about
/// the session itself, use [`refused_subject`].
pub fn refused(refusal: Refusal) -> Status {
    let message = match &refusal {
        // A plain name in JSON is often valid base64 too, and arrives as binary data.
        Refusal::InvalidName(why) if why.contains("UTF-8") => {
            format!("{refusal}; in JSON, as with grpcurl, give this call's name in base64")
        }
        _ => refusal.to_string(),
    };
    let (code, reason) = kind(&refusal);
    let fault = Fault::new(code, reason, message);
    match refusal {
        Refusal::LimitExceeded { what, limit, actual } => {
            fault.with("what", what).with("limit", limit).with("actual", actual)
        }
        Refusal::TtlOutOfRange { min_ms, max_ms, actual_ms } => {
            fault.with("min", min_ms).with("limit", max_ms).with("actual", actual_ms)
        }
        Refusal::RevisionCompacted { compacted, .. } => fault.with("compacted", compacted),
        Refusal::RevisionFuture { newest, .. } => fault.with("newest", newest),
        Refusal::LockHeld { owner, token } => fault.with("owner", owner).with("token", token),
        Refusal::PermitsMismatch { expected, actual } => fault.with("limit", expected).with("actual", actual),
        Refusal::SequenceTooOld { oldest, .. } => fault.with("oldest", oldest),
        Refusal::ReplyNotKept { revision, succeeded } => fault.with("revision", revision).with("succeeded", succeeded),
        Refusal::AfterRestore { left_ms } => fault.with("retry_after_ms", left_ms.min(RETRY_AFTER_RESTORE_MS)),
        _ => fault,
    }
    .status()
}

/// Converts a refusal like [`refused`], but for a call about the session itself, so an unknown or
/// expired session is NOT_FOUND.
pub fn refused_subject(refusal: Refusal) -> Status {
    match &refusal {
        Refusal::SessionUnknown(_) | Refusal::SessionExpired(_) => {
            Fault::new(Code::NotFound, kind(&refusal).1, refusal.to_string()).status()
        }
        _ => refused(refusal),
    }
}

/// Code and reason of a refusal.
fn kind(refusal: &Refusal) -> (Code, &'static str) {
    match refusal {
        Refusal::LimitExceeded { .. } => (Code::InvalidArgument, "LIMIT_EXCEEDED"),
        Refusal::InvalidKey(_) => (Code::InvalidArgument, "INVALID_KEY"),
        Refusal::InvalidName(_) => (Code::InvalidArgument, "INVALID_NAME"),
        Refusal::InvalidRange(_) => (Code::InvalidArgument, "INVALID_RANGE"),
        Refusal::InvalidArgument(_) => (Code::InvalidArgument, "INVALID_ARGUMENT"),
        Refusal::DuplicateKey(_) => (Code::InvalidArgument, "DUPLICATE_KEY"),
        Refusal::TtlOutOfRange { .. } => (Code::InvalidArgument, "TTL_OUT_OF_RANGE"),
        Refusal::SessionUnknown(_) => (Code::FailedPrecondition, "SESSION_UNKNOWN"),
        Refusal::SessionExpired(_) => (Code::FailedPrecondition, "SESSION_EXPIRED"),
        Refusal::SessionExists(_) => (Code::AlreadyExists, "SESSION_EXISTS"),
        Refusal::RevisionCompacted { .. } => (Code::OutOfRange, "REVISION_COMPACTED"),
        Refusal::RevisionFuture { .. } => (Code::OutOfRange, "REVISION_FUTURE"),
        Refusal::KeyIsClaim(_) => (Code::FailedPrecondition, "KEY_IS_CLAIM"),
        Refusal::KeyNotClaim(_) => (Code::FailedPrecondition, "KEY_NOT_CLAIM"),
        Refusal::LockHeld { .. } => (Code::FailedPrecondition, "LOCK_HELD"),
        Refusal::PermitsMismatch { .. } => (Code::FailedPrecondition, "PERMITS_MISMATCH"),
        Refusal::ModeMismatch => (Code::FailedPrecondition, "MODE_MISMATCH"),
        Refusal::TokenStale { .. } => (Code::FailedPrecondition, "TOKEN_STALE"),
        Refusal::NotOwner(_) => (Code::FailedPrecondition, "NOT_OWNER"),
        Refusal::SequenceTooOld { .. } => (Code::FailedPrecondition, "SEQUENCE_TOO_OLD"),
        Refusal::SequenceReused { .. } => (Code::FailedPrecondition, "SEQUENCE_REUSED"),
        Refusal::ReplyNotKept { .. } => (Code::FailedPrecondition, "REPLY_NOT_KEPT"),
        Refusal::LevelTooLow { .. } => (Code::FailedPrecondition, "LEVEL_TOO_LOW"),
        Refusal::RulesChanged { .. } => (Code::Unavailable, "RULES_CHANGED"),
        // Clients retry only for the reasons that they know, and this one blames no member.
        Refusal::AfterRestore { .. } => (Code::ResourceExhausted, "OVERLOADED"),
        Refusal::UserUnknown(_) => (Code::NotFound, "USER_UNKNOWN"),
        Refusal::RoleUnknown(_) => (Code::NotFound, "ROLE_UNKNOWN"),
        Refusal::LocksOut => (Code::FailedPrecondition, "LOCKS_OUT"),
        Refusal::AttachedElsewhere(_) => (Code::FailedPrecondition, "ATTACHED_ELSEWHERE"),
        Refusal::PredecessorMissing { .. } => (Code::FailedPrecondition, "PREDECESSOR_MISSING"),
        Refusal::PasswordWrong(_) => (Code::PermissionDenied, "PASSWORD_WRONG"),
        Refusal::SessionForeign(_) => (Code::PermissionDenied, "SESSION_FOREIGN"),
        Refusal::KeyAbsent(_) => (Code::FailedPrecondition, "KEY_ABSENT"),
    }
}

/// The status of an invalid argument that has no refusal of its own.
pub fn invalid(message: impl Into<String>) -> Status {
    refused(Refusal::InvalidArgument(message.into()))
}

/// The status of a request that exceeds a limit.
pub fn limit_exceeded(what: &str, limit: usize, actual: usize) -> Status {
    refused(Refusal::LimitExceeded { what: what.to_owned(), limit: limit as u64, actual: actual as u64 })
}

/// The status when no leader was found in time. Nothing was applied, so the client may retry.
pub fn no_leader() -> Status {
    Fault::new(
        Code::Unavailable,
        "NO_LEADER",
        "no leader is known: an election is under way, or a majority of the members can't be reached. Nothing was done; ask again",
    )
    .with("retry_after_ms", 100)
    .status()
}

/// The status of a write that may or may not have been applied. The client may resend a write that
/// has a request id. Otherwise it should first read to see whether the write was applied. The code
/// is `UNKNOWN`, which retry policies and proxies usually don't retry.
pub fn outcome_unknown(message: impl Into<String>) -> Status {
    Fault::new(Code::Unknown, "OUTCOME_UNKNOWN", message).once().status()
}

/// The status when the client's deadline has passed; a write may have been applied. The status has
/// no `ErrorInfo`, because existing client releases recognize it by its code.
pub fn deadline_exceeded() -> Status {
    let mut status = Status::deadline_exceeded("Timeout expired");
    forbid_retries(&mut status);
    status
}

/// The status for a request message that exceeded the size limit, and wasn't read.
pub fn request_too_large(limit: usize) -> Status {
    let message = format!("a message of the request has more than {limit} bytes, which is the limit; nothing was done");
    Fault::new(Code::ResourceExhausted, "REQUEST_TOO_LARGE", message).with("limit", limit).once().status()
}

/// Converts the error that ended a request stream. The transport reports an oversized message with
/// a bare code, so this adds the reason.
pub fn requests_ended(why: Status, limit: usize) -> Status {
    if is_too_large(&why) { request_too_large(limit) } else { why }
}

/// Whether the transport refused a message for its size. Unlike our own `OUT_OF_RANGE` statuses,
/// the transport's status has no details.
pub fn is_too_large(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.details().is_empty()
}

/// The status when this member is stopping. Nothing was applied, and the client should try another
/// member.
pub fn stopping() -> Status {
    Fault::new(Code::Unavailable, "STOPPING", "this member is stopping; nothing was done. Ask another member").status()
}

/// The status when this member's queue of `what` is full. Nothing was applied, and the client may
/// retry after `retry_after_ms`.
pub fn overloaded(what: &str, retry_after_ms: u64) -> Status {
    let message = format!("too many {what} are queued on this member; nothing was done. Retry a little later");
    Fault::new(Code::ResourceExhausted, "OVERLOADED", message).with("retry_after_ms", retry_after_ms).status()
}

/// The status when the state has reached its memory limit. Nothing was applied. Deletions are still
/// accepted, and they free memory.
fn state_full(message: String, limit: u64, actual: u64) -> Status {
    Fault::new(Code::ResourceExhausted, "STATE_FULL", message)
        .with("limit", limit)
        .with("actual", actual)
        .once()
        .status()
}

/// The status of a read that timed out on this member.
pub fn read_timeout(message: impl Into<String>) -> Status {
    Fault::new(Code::Unavailable, "READ_TIMEOUT", message).with("retry_after_ms", 100).status()
}

/// Converts a service error to its status.
pub fn status(error: ServiceError) -> Status {
    let message = error.to_string();
    match error {
        ServiceError::Refused(refusal) => refused(refusal),
        ServiceError::Write(error) => write_error(error),
        ServiceError::Read(error) => read_error(error),
        ServiceError::Apart(_) => {
            Fault::new(Code::Unavailable, "NO_LEADER", message).with("retry_after_ms", 100).status()
        }
        ServiceError::Forbidden { .. } | ServiceError::Closed(_) => {
            Fault::new(Code::PermissionDenied, "FORBIDDEN", message).status()
        }
        ServiceError::Unidentified(_) => Fault::new(Code::Unauthenticated, "UNIDENTIFIED", message).status(),
        ServiceError::Bounded { retry_after_ms, .. } => {
            Fault::new(Code::ResourceExhausted, "OVERLOADED", message).with("retry_after_ms", retry_after_ms).status()
        }
        ServiceError::Full { limit, actual, .. } => state_full(message, limit, actual),
        ServiceError::WaitTimeout => Fault::new(Code::DeadlineExceeded, "WAIT_TIMEOUT", message).status(),
        ServiceError::ClaimLost => Fault::new(Code::Aborted, "CLAIM_LOST", message).status(),
        ServiceError::UnexpectedReply => Fault::new(Code::Internal, "INTERNAL", message).status(),
    }
}

/// Converts a write error to its status.
pub fn write_error(error: WriteError) -> Status {
    match error {
        WriteError::NoLeader => no_leader(),
        // This reason makes clients ask another member.
        WriteError::Delayed => {
            Fault::new(Code::Unavailable, "NO_LEADER", error.to_string()).with("retry_after_ms", 100).status()
        }
        WriteError::PastDeadline => deadline_exceeded(),
        WriteError::Unknown => outcome_unknown(
            "it is not known whether the write was done, and it may still take effect: if it has a request_id, \
             resend it unchanged before you read the keys again",
        ),
        WriteError::Overloaded { retry_after_ms } => overloaded("writes of this kind", retry_after_ms),
        WriteError::StateFull { limit, actual, .. } => {
            let message = format!("{error}. Delete what isn't needed any more, or have the operators raise the limit");
            state_full(message, limit, actual)
        }
        WriteError::Stopping => stopping(),
    }
}

/// Converts a read error to its status. Reads change nothing, so the client may always retry.
pub fn read_error(error: ReadError) -> Status {
    match error {
        ReadError::NoLeader => no_leader(),
        ReadError::Behind { .. } => read_timeout(error.to_string()),
        ReadError::Overloaded { retry_after_ms } => overloaded("reads", retry_after_ms),
        ReadError::Stopping => stopping(),
    }
}

/// The status when this member already runs the maximum number of backups.
pub fn backups_running(limit: usize) -> Status {
    let message = format!(
        "{limit} backups of this member are under way, which is the limit; wait for one, or ask another member"
    );
    Fault::new(Code::ResourceExhausted, "BACKUPS_RUNNING", message).with("limit", limit).status()
}

/// The status of a backup that was aborted because the client read it too slowly.
pub fn backup_too_slow(patience: Duration) -> Status {
    let message =
        format!("the client read no part of the backup for {} s, so the backup was aborted", patience.as_secs());
    Fault::new(Code::Aborted, "BACKUP_TOO_SLOW", message).status()
}

/// The status of a backup that failed for lack of memory, or because of a bug.
pub fn backup_failed(message: &str) -> Status {
    Fault::new(Code::Internal, "INTERNAL", format!("the backup can't be written: {message}")).status()
}
