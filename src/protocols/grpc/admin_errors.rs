//! gRPC statuses for failed membership changes and leader transfers.

use ringfence_consensus::{AdminError, Ineligibility, Ineligible, listed};
use tonic::{Code, Status};

use super::errors::{Fault, no_leader, outcome_unknown, stopping};

/// Converts a failed membership change, or one with an unknown outcome, to its status.
pub fn admin_error(error: AdminError) -> Status {
    let message = error.to_string();
    let fault = |code, reason| Fault::new(code, reason, message.clone());
    match error {
        AdminError::NotLeader { .. } => no_leader(),
        AdminError::MemberExists(_) => fault(Code::AlreadyExists, "MEMBER_EXISTS").status(),
        AdminError::MemberUnknown(_) => fault(Code::NotFound, "MEMBER_UNKNOWN").status(),
        AdminError::InvalidAddress(_) => fault(Code::InvalidArgument, "INVALID_ADDRESS").status(),
        AdminError::LearnerLags { behind, limit, .. } => {
            fault(Code::FailedPrecondition, "LEARNER_LAGS").with("limit", limit).with("actual", behind).status()
        }
        AdminError::QuorumAtRisk { reachable, needed, silent, .. } => fault(Code::FailedPrecondition, "QUORUM_AT_RISK")
            .with("needed", needed)
            .with("reachable", reachable)
            .with("silent", listed(&silent))
            .status(),
        AdminError::UnsafeFounding(ids) => {
            fault(Code::FailedPrecondition, "UNSAFE_FOUNDING").with("members", listed(&ids)).status()
        }
        AdminError::LastVoter(_) => fault(Code::FailedPrecondition, "LAST_VOTER").status(),
        AdminError::NotAVoter(_) => fault(Code::FailedPrecondition, "NOT_A_VOTER").status(),
        AdminError::CannotLead(ineligible) => {
            let unreachable = |one: &Ineligible| matches!(one.why, Ineligibility::Unreachable(_));
            let refusal = match ineligible.iter().all(unreachable) {
                true => fault(Code::FailedPrecondition, "MEMBER_UNREACHABLE"),
                false => fault(Code::FailedPrecondition, "MEMBER_NOT_ELIGIBLE"),
            };
            let ids: Vec<u64> = ineligible.iter().map(|one| one.id).collect();
            refusal.with("members", listed(&ids)).status()
        }
        AdminError::Busy => fault(Code::Unavailable, "MEMBERS_CHANGING").with("retry_after_ms", 500).status(),
        AdminError::Unknown(_) => outcome_unknown(format!("{message}; check the member list")),
        AdminError::Unreachable(_) => fault(Code::Unavailable, "NO_LEADER").with("retry_after_ms", 100).status(),
        AdminError::Stopped => stopping(),
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::StatusExt;

    use super::*;

    #[test]
    fn a_refused_change_says_why() {
        let reasons = [
            (AdminError::NotLeader { leader: None }, Code::Unavailable, "NO_LEADER"),
            (AdminError::MemberUnknown(1), Code::NotFound, "MEMBER_UNKNOWN"),
            (AdminError::NotAVoter(1), Code::FailedPrecondition, "NOT_A_VOTER"),
            (AdminError::Busy, Code::Unavailable, "MEMBERS_CHANGING"),
        ];
        for (error, code, reason) in reasons {
            let status = admin_error(error);
            assert_eq!((status.code(), status.get_details_error_info().unwrap().reason.as_str()), (code, reason));
        }
        let unknown = admin_error(AdminError::Unknown("x".to_owned()));
        assert_eq!(unknown.get_details_error_info().unwrap().reason, "OUTCOME_UNKNOWN");
    }

    #[test]
    fn members_that_cannot_lead_are_named_with_the_reason() {
        let one = |id, why| Ineligible { id, why };
        let dead = one(2, Ineligibility::Unreachable("nobody listens".to_owned()));
        for (ineligible, reason, members) in [
            (vec![dead.clone()], "MEMBER_UNREACHABLE", "2"),
            (vec![dead, one(3, Ineligibility::DiskFull)], "MEMBER_NOT_ELIGIBLE", "2,3"),
        ] {
            let status = admin_error(AdminError::CannotLead(ineligible));
            let info = status.get_details_error_info().unwrap();
            assert_eq!((status.code(), info.reason.as_str()), (Code::FailedPrecondition, reason));
            assert_eq!(info.metadata["members"], members);
            assert!(status.message().contains("node 2 can't lead: it can't be reached: nobody listens"), "{status:?}");
        }
    }

    #[test]
    fn a_removal_at_risk_names_the_silent_members() {
        let risk = admin_error(AdminError::QuorumAtRisk { id: 3, reachable: 1, needed: 2, silent: vec![2, 5] });
        let info = risk.get_details_error_info().unwrap();
        assert_eq!((risk.code(), info.reason.as_str()), (Code::FailedPrecondition, "QUORUM_AT_RISK"));
        assert_eq!(["reachable", "needed", "silent"].map(|key| info.metadata[key].as_str()), ["1", "2", "2,5"]);
    }
}
