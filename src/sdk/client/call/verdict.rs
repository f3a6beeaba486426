//! Classifies a failed attempt: certainly not applied, possibly applied, or a final answer.

use std::{collections::BTreeMap, time::Duration};

use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{
    error::Error,
    ids::{SessionId, Token},
};
use crate::wire::{Address, describe, is_unsent, is_untrusted, wants_tls};

/// The session and the token that a call refers to. They are used to build the call's errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) session: SessionId,
    pub(crate) token: Token,
}

/// The meaning of a failed attempt.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// Certainly not applied, so any request may be retried.
    NotDone(Trouble),
    /// Possibly applied.
    Unknown(Trouble),
    /// The member gave a final answer. A retry would change nothing.
    Final(Error),
}

impl Verdict {
    /// Turns `Unknown` into `NotDone`, for an attempt that can't have had an effect.
    pub(crate) fn not_done(self) -> Self {
        match self {
            Verdict::Unknown(trouble) => Verdict::NotDone(trouble),
            other => other,
        }
    }
}

/// The cause of a failed attempt that got no final answer.
#[derive(Clone, Debug, PartialEq, Default)]
pub(crate) struct Trouble {
    pub(crate) message: String,
    /// The member itself failed, so another one should be asked.
    pub(crate) member_failed: bool,
    /// The request didn't reach the member, so the message says nothing about the cluster.
    pub(crate) unreached: bool,
    /// The member is up but knows no leader.
    pub(crate) no_leader: bool,
    /// The leader's client address, if the response named it.
    pub(crate) leader: Option<String>,
    /// The minimum pause before a retry.
    pub(crate) retry_after: Option<Duration>,
    /// Whether TLS with this member will keep failing until an operator acts, because a certificate
    /// is bad or only one side uses TLS.
    pub(crate) untrusted: bool,
}

impl Trouble {
    /// A failure of the member itself.
    pub(crate) fn member(message: impl Into<String>) -> Self {
        Self { message: message.into(), member_failed: true, ..Self::default() }
    }

    /// A failure to reach the member: it is down or partitioned.
    pub(crate) fn unreached(message: impl Into<String>) -> Self {
        Self { unreached: true, ..Self::member(message) }
    }
}

/// Classifies a gRPC status.
pub(crate) fn classify(status: &Status, subject: Subject) -> Verdict {
    let info = status.get_details_error_info().filter(|info| info.domain == ringfence_proto::ERROR_DOMAIN);
    match info {
        Some(info) => classify_reason(status, info.reason, info.metadata.into_iter().collect(), subject),
        None => classify_code(status),
    }
}

fn classify_reason(status: &Status, reason: String, metadata: BTreeMap<String, String>, subject: Subject) -> Verdict {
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

fn classify_code(status: &Status) -> Verdict {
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
    let refused = |reason: &str, message| {
        Verdict::Final(Error::Refused { reason: reason.to_owned(), message, metadata: BTreeMap::new() })
    };
    match status.code() {
        Code::Unimplemented => {
            let message = if message.is_empty() { NO_SUCH_CALL.to_owned() } else { message };
            Verdict::Final(Error::Protocol { message })
        }
        Code::InvalidArgument => refused("INVALID_ARGUMENT", message),
        Code::NotFound => refused("NOT_FOUND", message),
        Code::AlreadyExists => refused("ALREADY_EXISTS", message),
        Code::PermissionDenied => refused("PERMISSION_DENIED", message),
        Code::Unauthenticated => refused("UNAUTHENTICATED", message),
        Code::FailedPrecondition => refused("FAILED_PRECONDITION", message),
        Code::OutOfRange => refused("OUT_OF_RANGE", message),
        _ => Verdict::Unknown(trouble),
    }
}

/// The message for an unimplemented call, which servers report without any text.
const NO_SUCH_CALL: &str = "the server doesn't know this call: it may be the port for members instead of that for clients, or an earlier version";

/// Detects a round of attempts in which TLS failed with every member. Only then does the call fail
/// as untrusted. The call keeps retrying if just some members have bad certificates, or if a member
/// is down.
#[derive(Debug, Default)]
pub(crate) struct Distrust {
    asked: u32,
    untrusted: u32,
    last: String,
}

impl Distrust {
    /// Records a failed attempt.
    pub(crate) fn note(&mut self, address: &Address, trouble: &Trouble) {
        self.asked += 1;
        if trouble.untrusted {
            self.untrusted += 1;
            self.last = format!("{address}: {}", trouble.message);
        }
    }

    /// Ends the round. Returns an error if TLS failed with every member tried.
    pub(crate) fn of_all(&mut self) -> Option<Error> {
        let round = std::mem::take(self);
        (round.asked > 0 && round.asked == round.untrusted).then_some(Error::Untrusted { message: round.last })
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
    fn no_leader_means_not_applied_and_may_name_the_leader() {
        let status = status(Code::Unavailable, "NO_LEADER", &[("leader", "n2:7601"), ("retry_after_ms", "50")]);
        let Verdict::NotDone(trouble) = classify(&status, subject()) else {
            panic!("{status:?}");
        };
        assert!(trouble.no_leader && !trouble.member_failed);
        assert_eq!(trouble.leader.as_deref(), Some("n2:7601"));
        assert_eq!(trouble.retry_after, Some(Duration::from_millis(50)));
    }

    #[test]
    fn a_broken_connection_leaves_the_outcome_unknown() {
        for code in [Code::Unavailable, Code::Unknown, Code::Cancelled, Code::Internal] {
            let verdict = classify(&Status::new(code, "broken"), subject());
            assert!(matches!(verdict, Verdict::Unknown(_)), "{code:?}: {verdict:?}");
        }
        for code in [Code::Unknown, Code::Unavailable] {
            let verdict = classify(&status(code, "OUTCOME_UNKNOWN", &[]), subject());
            assert!(matches!(verdict, Verdict::Unknown(_)), "{code:?}, of present and former members");
        }
    }

    #[test]
    fn an_unimplemented_call_suggests_the_wrong_port() {
        let Verdict::Final(error) = classify(&Status::new(Code::Unimplemented, ""), subject()) else {
            panic!("no verdict")
        };
        assert!(error.to_string().contains("the port for members"), "{error}");
    }

    #[test]
    fn refusals_map_to_typed_errors() {
        let expect = |reason: &str, metadata: &[(&str, &str)], error: Error| {
            let verdict = classify(&status(Code::FailedPrecondition, reason, metadata), subject());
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
    fn a_call_ends_as_untrusted_only_if_tls_fails_with_all_members() {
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
