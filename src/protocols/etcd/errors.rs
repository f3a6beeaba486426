//! Maps refusals and errors to etcd's status codes and messages. etcd's clients match on both the
//! code and the message.

use ringfence_core::Refusal;
use ringfence_service::{ServiceError, proposer::WriteError, reader::ReadError};
use tonic::{Code, Status};

/// The prefix of all of etcd's error messages.
const PREFIX: &str = "etcdserver: ";

/// The outcome of a gRPC call.
pub(crate) type Reply<T> = Result<tonic::Response<T>, Status>;

/// The code and message of an error that etcd defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdError(Code, &'static str);

impl From<EtcdError> for Status {
    fn from(EtcdError(code, text): EtcdError) -> Self {
        Self::new(code, format!("{PREFIX}{text}"))
    }
}

/// Defines etcd's errors from a table of codes and texts.
macro_rules! known {
    ($($name:ident = $code:ident $text:literal;)*) => {
        $(#[doc = $text] pub const $name: EtcdError = EtcdError(Code::$code, $text);)*
    };
}

known! {
    EMPTY_KEY = InvalidArgument "key is not provided";
    KEY_NOT_FOUND = InvalidArgument "key not found";
    VALUE_PROVIDED = InvalidArgument "value is provided";
    LEASE_PROVIDED = InvalidArgument "lease is provided";
    DUPLICATE_KEY = InvalidArgument "duplicate key given in txn request";
    TOO_MANY_OPS = InvalidArgument "too many operations in txn request";
    TOO_LARGE = InvalidArgument "request is too large";
    INVALID_SORT = InvalidArgument "invalid sort option";
    COMPACTED = OutOfRange "mvcc: required revision has been compacted";
    FUTURE_REVISION = OutOfRange "mvcc: required revision is a future revision";
    NO_SPACE = ResourceExhausted "mvcc: database space exceeded";
    LEASE_NOT_FOUND = NotFound "requested lease not found";
    LEASE_EXISTS = FailedPrecondition "lease already exists";
    TTL_TOO_LARGE = OutOfRange "too large lease TTL";
    NO_LEADER = Unavailable "no leader";
    TIMED_OUT = Unavailable "request timed out";
    STOPPED = Unavailable "server stopped";
    TOO_MANY_REQUESTS = ResourceExhausted "too many requests";
    NOT_CAPABLE = FailedPrecondition "not capable";
    MEMBER_NOT_FOUND = NotFound "member not found";
    NOT_LEARNER = FailedPrecondition "can only promote a learner member";
    LEARNER_NOT_READY = FailedPrecondition "can only promote a learner member which is in sync with leader";
    TOO_FEW_MEMBERS = FailedPrecondition "re-configuration failed due to not enough started members";
    BAD_TRANSFEREE = FailedPrecondition "bad leader transferee";
    AUTH_OFF = FailedPrecondition "authentication is not enabled";
    INVALID_TOKEN = Unauthenticated "invalid auth token";
    FORBIDDEN = PermissionDenied "permission denied";
    AUTH_FAILED = InvalidArgument "authentication failed, invalid user ID or password";
    ROOT_USER_MISSING = FailedPrecondition "root user does not exist";
    ROOT_ROLE_MISSING = FailedPrecondition "root user does not have root role";
    USER_EMPTY = InvalidArgument "user name is empty";
    USER_EXISTS = FailedPrecondition "user name already exists";
    USER_NOT_FOUND = FailedPrecondition "user name not found";
    ROLE_EMPTY = InvalidArgument "role name is empty";
    ROLE_EXISTS = FailedPrecondition "role name already exists";
    ROLE_NOT_FOUND = FailedPrecondition "role name not found";
    ROLE_NOT_GRANTED = FailedPrecondition "role is not granted to the user";
    INVALID_MANAGEMENT = InvalidArgument "invalid auth management";
    PERMISSION_NOT_GIVEN = InvalidArgument "permission not given";
    PERMISSION_NOT_GRANTED = FailedPrecondition "permission is not granted to the role";
    AUTH_CHANGED = InvalidArgument "revision of auth store is old";
}

/// Builds a status for an error that etcd has no message for.
pub fn own(code: Code, why: impl std::fmt::Display) -> Status {
    Status::new(code, format!("{PREFIX}{why}"))
}

/// Builds the status for a call that this server doesn't implement.
pub fn unserved(why: &str) -> Status {
    own(Code::Unimplemented, why)
}

/// Translates the transport's error for an oversized message into etcd's equivalent error.
#[cfg(not(madsim))]
pub fn of_transport(status: Status) -> Status {
    let is_known = status.message().starts_with(PREFIX);
    if status.code() == Code::OutOfRange && !is_known { TOO_LARGE.into() } else { status }
}

/// The refusal of a request that is too wide to be decoded.
#[cfg(not(madsim))]
pub(crate) fn too_wide(is_txn: bool) -> Status {
    if is_txn { TOO_MANY_OPS } else { TOO_LARGE }.into()
}

/// Converts a service error to etcd's status.
pub fn status(error: ServiceError) -> Status {
    match error {
        ServiceError::Refused(refusal) => refused(refusal),
        ServiceError::Write(error) => write_error(&error),
        ServiceError::Read(error) => read_error(&error),
        // etcd's error "user name is empty" makes a client log in. That helps clients that
        // connected before access control was turned on, and so have no token yet.
        ServiceError::Forbidden { principal, .. } if principal.is_empty() => USER_EMPTY.into(),
        ServiceError::Forbidden { .. } => FORBIDDEN.into(),
        error @ ServiceError::Closed(_) => {
            let EtcdError(code, text) = FORBIDDEN;
            own(code, format!("{text}: {error}"))
        }
        ServiceError::Apart(why) => {
            let EtcdError(code, text) = NO_LEADER;
            own(code, format!("{text}: {why}"))
        }
        ServiceError::Unidentified(_) => INVALID_TOKEN.into(),
        error @ ServiceError::Bounded { .. } => own(Code::ResourceExhausted, error),
        error @ ServiceError::Full { .. } => {
            let EtcdError(code, text) = NO_SPACE;
            own(code, format!("{text}: {error}"))
        }
        ServiceError::WaitTimeout => TIMED_OUT.into(),
        // etcd's message for a lock request whose lease ended during the wait.
        ServiceError::ClaimLost => Status::unknown("mutex: session is expired"),
        error @ ServiceError::UnexpectedReply => own(Code::Internal, error),
    }
}

/// Converts a refusal to etcd's status.
pub fn refused(refusal: Refusal) -> Status {
    match refusal {
        Refusal::KeyAbsent(_) => KEY_NOT_FOUND.into(),
        Refusal::DuplicateKey(_) => DUPLICATE_KEY.into(),
        Refusal::LimitExceeded { .. } => {
            tracing::debug!(%refusal, "a request of an etcd client is too large");
            TOO_LARGE.into()
        }
        Refusal::RevisionCompacted { .. } => COMPACTED.into(),
        Refusal::RevisionFuture { .. } => FUTURE_REVISION.into(),
        Refusal::SessionUnknown(_) | Refusal::SessionExpired(_) => LEASE_NOT_FOUND.into(),
        Refusal::SessionExists(_) => LEASE_EXISTS.into(),
        Refusal::TtlOutOfRange { .. } => TTL_TOO_LARGE.into(),
        Refusal::LevelTooLow { .. } => NOT_CAPABLE.into(),
        Refusal::SessionForeign(_) => FORBIDDEN.into(),
        Refusal::RulesChanged { .. } => AUTH_CHANGED.into(),
        Refusal::AfterRestore { .. } => own(Code::Unavailable, refusal),
        Refusal::InvalidKey(_) | Refusal::InvalidName(_) | Refusal::InvalidRange(_) | Refusal::InvalidArgument(_) => {
            own(Code::InvalidArgument, refusal)
        }
        _ => own(Code::FailedPrecondition, refusal),
    }
}

fn write_error(error: &WriteError) -> Status {
    match error {
        WriteError::NoLeader => NO_LEADER,
        WriteError::PastDeadline => return Status::deadline_exceeded("context deadline exceeded"),
        WriteError::Unknown | WriteError::Delayed => TIMED_OUT,
        WriteError::Overloaded { .. } => TOO_MANY_REQUESTS,
        WriteError::StateFull { .. } => NO_SPACE,
        WriteError::Stopping => STOPPED,
    }
    .into()
}

/// Converts a read error to etcd's status.
pub fn read_error(error: &ReadError) -> Status {
    match error {
        ReadError::NoLeader => NO_LEADER,
        ReadError::Behind { .. } => TIMED_OUT,
        ReadError::Overloaded { .. } => TOO_MANY_REQUESTS,
        ReadError::Stopping => STOPPED,
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_unavailable_as_in_etcd() {
        let status = write_error(&WriteError::Unknown);
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: request timed out"));
    }
}
