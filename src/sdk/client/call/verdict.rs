//! What a failed attempt means: surely not done, perhaps done, or a final answer.

use std::{collections::BTreeMap, time::Duration};

use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{
    error::Error,
    ids::{SessionId, Token},
};
use crate::wire::{Address, describe, is_unsent, is_untrusted, wants_tls};

/// What a call is about, for errors that name it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) session: SessionId,
    pub(crate) token: Token,
}

/// The meaning of a failed attempt.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// Surely not done: may be repeated, whatever it is.
    NotDone(Trouble),
    /// Perhaps done.
    Unknown(Trouble),
    /// Answered. Repeating changes nothing.
    Final(Error),
}

impl Verdict {
    /// The same of an attempt that can't have done anything.
    pub(crate) fn not_done(self) -> Self {
        match self {
            Verdict::Unknown(trouble) => Verdict::NotDone(trouble),
            other => other,
        }
    }
}

/// Why an attempt failed that wasn't answered for good.
#[derive(Clone, Debug, PartialEq, Default)]
pub(crate) struct Trouble {
    pub(crate) message: String,
    /// The member itself failed, so another one should be asked.
    pub(crate) member_failed: bool,
    /// The request didn't reach the member, so the message says nothing about the cluster.
    pub(crate) unreached: bool,
    /// The member is well and knows no leader.
    pub(crate) no_leader: bool,
    /// The leader's client address, where it was named.
    pub(crate) leader: Option<String>,
    /// Don't ask again before.
    pub(crate) retry_after: Option<Duration>,
    /// Certificates, or TLS on one side alone, keep this client from the member, until somebody
    /// does something about it.
    pub(crate) untrusted: bool,
}

impl Trouble {
    /// The member failed.
    pub(crate) fn member(message: impl Into<String>) -> Self {
        Self { message: message.into(), member_failed: true, ..Self::default() }
    }

    /// The member is down, or out of reach.
    pub(crate) fn unreached(message: impl Into<String>) -> Self {
        Self { unreached: true, ..Self::member(message) }
    }
}

/// Judges a status.
pub(crate) fn judge(status: &Status, subject: Subject) -> Verdict {
    let info = status.get_details_error_info().filter(|info| info.domain == ringfence_proto::ERROR_DOMAIN);
    match info {
        Some(info) => judge_reason(status, info.reason, info.metadata.into_iter().collect(), subject),
        None => judge_code(status),
    }
}

fn judge_reason(status: &Status, reason: String, metadata: BTreeMap<String, String>, subject: Subject) -> Verdict {
    let message = status.message().to_owned();
    let number = |key: &str| metadata.get(key).and_then(|text| text.parse::<u64>().ok());
    let trouble = |no_leader, member_failed| Trouble {
        message: message.clone(),
        member_failed,
        no_leader,
        leader: metadata.get("leader").cloned(),
        retry_after: number("retry_after_ms").map(Duration::from_millis),
        ..Trouble::default()
    };
    match reason.as_str() {
        "NO_LEADER" | "NOT_LEADER" => Verdict::NotDone(trouble(true, false)),
        "OVERLOADED" | "RULES_CHANGED" => Verdict::NotDone(trouble(false, false)),
        "STOPPING" => Verdict::NotDone(trouble(false, true)),
        "OUTCOME_UNKNOWN" | "READ_TIMEOUT" => Verdict::Unknown(trouble(false, false)),
        "SESSION_UNKNOWN" | "SESSION_EXPIRED" => Verdict::Final(Error::SessionLost { session: subject.session }),
        "LOCK_HELD" => Verdict::Final(Error::LockHeld { message }),
        "TOKEN_STALE" | "NOT_OWNER" | "CLAIM_LOST" => Verdict::Final(Error::NotHeld { token: subject.token, message }),
        "REVISION_COMPACTED" => Verdict::Final(Error::Compacted { compacted: number("compacted").unwrap_or_default() }),
        "REPLY_NOT_KEPT" => Verdict::Final(Error::AnswerLost {
            revision: number("revision").unwrap_or_default(),
            succeeded: metadata.get("succeeded").is_some_and(|succeeded| succeeded == "true"),
        }),
        "WAIT_TIMEOUT" => Verdict::Final(Error::Timeout { message }),
        "INTERNAL" => Verdict::Final(Error::Protocol { message }),
        _ => Verdict::Final(Error::Refused { reason, message, metadata }),
    }
}

fn judge_code(status: &Status) -> Verdict {
    let sent = !is_unsent(status);
    if wants_tls(status) {
        let message = "the server requires TLS, and this client has none: give it the CA of the servers".to_owned();
        return Verdict::NotDone(Trouble { untrusted: true, ..Trouble::member(message) });
    }
    let message = describe(status, sent);
    let untrusted = is_untrusted(status);
    let trouble = Trouble { untrusted, unreached: !sent && !untrusted, ..Trouble::member(message.clone()) };
    if !sent {
        return Verdict::NotDone(trouble);
    }
    match status.code() {
        Code::Unimplemented => {
            let message = if message.is_empty() { NO_SUCH_CALL.to_owned() } else { message };
            Verdict::Final(Error::Protocol { message })
        }
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::FailedPrecondition
        | Code::OutOfRange => Verdict::Final(Error::Refused {
            reason: code_name(status.code()).to_owned(),
            message,
            metadata: BTreeMap::new(),
        }),
        _ => Verdict::Unknown(trouble),
    }
}

/// Servers say no word of their own about a call that they don't have.
const NO_SUCH_CALL: &str = "the server doesn't know this call: it may be the port for members instead of that for clients, or an earlier version";

/// Whether certificates alone keep a client from all members that it asks, round by round. One
/// member with a bad certificate is no reason to give up, and neither is one that is down.
#[derive(Debug, Default)]
pub(crate) struct Distrust {
    asked: u32,
    untrusted: u32,
    last: String,
}

impl Distrust {
    /// A member was asked in vain.
    pub(crate) fn note(&mut self, address: &Address, trouble: &Trouble) {
        self.asked += 1;
        if trouble.untrusted {
            self.untrusted += 1;
            self.last = format!("{address}: {}", trouble.message);
        }
    }

    /// All were asked: the error, if none of them is trusted, or trusts this client. The next round
    /// begins.
    pub(crate) fn of_all(&mut self) -> Option<Error> {
        let round = std::mem::take(self);
        (round.asked > 0 && round.asked == round.untrusted).then_some(Error::Untrusted { message: round.last })
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::Unauthenticated => "UNAUTHENTICATED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::OutOfRange => "OUT_OF_RANGE",
        _ => "UNKNOWN",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_types::ErrorDetails;

    fn status(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
        let metadata: std::collections::HashMap<String, String> =
            metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let details = ErrorDetails::with_error_info(reason, ringfence_proto::ERROR_DOMAIN, metadata);
        Status::with_error_details(code, "said so", details)
    }

    fn subject() -> Subject {
        Subject { session: 7, token: 9 }
    }

    #[test]
    fn no_leader_is_surely_not_done_and_may_name_one() {
        let status = status(Code::Unavailable, "NO_LEADER", &[("leader", "n2:7601"), ("retry_after_ms", "50")]);
        let Verdict::NotDone(trouble) = judge(&status, subject()) else {
            panic!("{status:?}");
        };
        assert!(trouble.no_leader && !trouble.member_failed);
        assert_eq!(trouble.leader.as_deref(), Some("n2:7601"));
        assert_eq!(trouble.retry_after, Some(Duration::from_millis(50)));
    }

    #[test]
    fn a_broken_connection_leaves_the_outcome_unknown() {
        for code in [Code::Unavailable, Code::Unknown, Code::Cancelled, Code::Internal] {
            let verdict = judge(&Status::new(code, "broken"), subject());
            assert!(matches!(verdict, Verdict::Unknown(_)), "{code:?}: {verdict:?}");
        }
        for code in [Code::Unknown, Code::Unavailable] {
            let verdict = judge(&status(code, "OUTCOME_UNKNOWN", &[]), subject());
            assert!(matches!(verdict, Verdict::Unknown(_)), "{code:?}, of present and former members");
        }
    }

    #[test]
    fn a_port_of_something_else_is_told() {
        let Verdict::Final(error) = judge(&Status::new(Code::Unimplemented, ""), subject()) else {
            panic!("no verdict")
        };
        assert!(error.to_string().contains("the port for members"), "{error}");
    }

    #[test]
    fn refusals_become_what_the_caller_can_do() {
        let expect = |reason: &str, metadata: &[(&str, &str)], error: Error| {
            let verdict = judge(&status(Code::FailedPrecondition, reason, metadata), subject());
            assert_eq!(verdict, Verdict::Final(error), "{reason}");
        };
        expect("SESSION_EXPIRED", &[], Error::SessionLost { session: 7 });
        expect("LOCK_HELD", &[], Error::LockHeld { message: "said so".into() });
        expect("TOKEN_STALE", &[], Error::NotHeld { token: 9, message: "said so".into() });
        expect("REVISION_COMPACTED", &[("compacted", "12")], Error::Compacted { compacted: 12 });
        expect(
            "REPLY_NOT_KEPT",
            &[("revision", "8"), ("succeeded", "true")],
            Error::AnswerLost { revision: 8, succeeded: true },
        );
        expect("WAIT_TIMEOUT", &[], Error::Timeout { message: "said so".into() });
        expect(
            "LIMIT_EXCEEDED",
            &[("limit", "5")],
            Error::Refused {
                reason: "LIMIT_EXCEEDED".into(),
                message: "said so".into(),
                metadata: BTreeMap::from([("limit".into(), "5".into())]),
            },
        );
    }

    #[test]
    fn only_certificates_at_all_members_end_a_call() {
        let untrusted = Trouble { untrusted: true, ..Trouble::member("not signed") };
        let [a, b] = ["a:1", "b:1"].map(|name| Address::parse(name, "http").unwrap());
        let mut distrust = Distrust::default();
        assert_eq!(distrust.of_all(), None, "nobody was asked");
        distrust.note(&a, &untrusted);
        distrust.note(&b, &Trouble::member("down"));
        assert_eq!(distrust.of_all(), None, "the one that is down may come back");
        distrust.note(&a, &untrusted);
        assert_eq!(distrust.of_all(), Some(Error::Untrusted { message: "http://a:1: not signed".into() }));
        assert_eq!(distrust.of_all(), None, "a new round");
    }
}
