//! A client never reports a numbered put as refused while an earlier attempt of that put may still
//! take effect. A numbered put carries a session and a sequence number, so that the cluster
//! recognizes retries.
//!
//! The state machine doesn't store refusals of the workload's puts, because those refusals depend
//! only on the momentary condition of the session or the cluster. So even if a retry is refused, an
//! earlier, unanswered attempt may still succeed. This checker counts such a reported refusal as a
//! violation, even if the earlier attempt never reaches the cluster.

use super::{
    Findings,
    facts::{Facts, say, time},
};
use crate::history::{Action, Ended};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let all = &facts.history.lost_answers;
    for call in &facts.history.calls {
        let Action::Put { session, .. } = &call.action else { continue };
        let later = all.iter().skip(all.partition_point(|lost| lost.at <= call.start));
        let lost = later.take_while(|lost| lost.at <= call.end).find(|lost| lost.session == *session);
        findings.judged_if("certainty", lost.is_some());
        if let (Some(lost), Ended::Refused(_)) = (lost, &call.ended) {
            let what = format!("an attempt ended without an answer at {}, so it may be done", time(lost.at));
            findings.broken(call.end, format!("{what}: {}", say(call)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    fn put_with_lost_answer(ended: Ended, at: Time, session: u64) -> History {
        let put = Action::Put { key: "k".into(), value: "v".into(), session: 7 };
        History { lost_answers: vec![LostAnswer { at, session }], ..calls(vec![call(1, 10, 20, put, ended)]) }
    }

    #[test]
    fn a_refusal_after_a_lost_answer_is_rejected() {
        rejects(check, &put_with_lost_answer(refused(), 15, 7), "may be done");
        accepts(check, &put_with_lost_answer(Ended::Unknown, 15, 7));
        accepts(check, &put_with_lost_answer(wrote(1), 15, 7));
    }

    #[test]
    fn lost_answers_of_other_calls_are_accepted() {
        for (at, session) in [(10, 7), (21, 7), (15, 8)] {
            accepts(check, &put_with_lost_answer(refused(), at, session));
        }
    }
}
