//! As long as all faults are of kinds that the guarantees cover, no member is quarantined, diverges
//! from its leader, or loses entries that it has acknowledged. A member raises the alarm about a
//! second cluster only if such a cluster exists.

use super::{Findings, facts::Facts};

/// Alarms that must never be raised, unless there was a fault that the guarantees don't cover, such
/// as a rolled-back disk.
const NEVER: [&str; 3] = ["quarantined", "differs", "log_reverted"];

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let history = facts.history;
    for health in &history.health {
        findings.judged("alarms");
        let has_twin = || history.faults.iter().any(|fault| fault.kind == "twin" && fault.at <= health.at);
        for (kind, message) in &health.alarms {
            if NEVER.contains(kind) || (*kind == "other_instance" && !has_twin()) {
                findings.broken(health.at, format!("server {} raises the alarm {kind}: {message}", health.server));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    fn raised(kind: &'static str) -> History {
        let health = Health { at: 5, server: 2, alarms: vec![(kind, "look".into())], ..Health::default() };
        History { health: vec![health], ..calls(Vec::new()) }
    }

    #[test]
    fn an_alarm_without_a_cause_is_rejected() {
        accepts(check, &raised("unsafe_founding"));
        for kind in ["quarantined", "differs", "log_reverted", "other_instance"] {
            rejects(check, &raised(kind), kind);
        }
        let twin = |at| vec![Fault { at, kind: "twin", what: String::new(), effective: true }];
        accepts(check, &History { faults: twin(4), ..raised("other_instance") });
        rejects(check, &History { faults: twin(6), ..raised("other_instance") }, "other_instance");
    }

    #[test]
    fn a_quarantine_is_accepted_after_a_fault_outside_the_guarantees() {
        let found = |history| crate::checkers::check(&history).broken.len();
        assert_eq!(found(raised("quarantined")), 1);
        assert_eq!(found(History { is_beyond_assumptions: true, ..raised("quarantined") }), 0);
    }
}
