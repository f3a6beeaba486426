//! A resent numbered write takes effect once and gets its whole first answer. The cluster may
//! refuse it as too old only after the client has sent a number that is at least 64 higher.

use std::collections::BTreeMap;

use ringfence_core::{Refusal, TxnReply};
use ringfence_probes::hit;

use super::{Findings, facts::Facts, marks};
use crate::history::{
    Time,
    retries::{Attempt, KEY, REMEMBERED, value},
};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let (attempts, reopened) = (&facts.history.retries, facts.reopened());
    let mut first: BTreeMap<String, &TxnReply> = BTreeMap::new();
    // A session that is opened again remembers nothing.
    for Attempt { id, start, answer } in attempts.iter().filter(|it| !reopened.contains(&it.id.session.0)) {
        let write = value(*id);
        let versions = facts.by_key.get(KEY).into_iter().flatten().filter(|it| it.value.as_ref() == Some(&write));
        let made: Vec<u64> = versions.map(|version| version.revision).collect();
        if made.len() > 1 {
            let at = made.last().and_then(|last| facts.made_at(*last));
            findings.broken(at.unwrap_or(*start), format!("{write} was done more than once, in revisions {made:?}"));
        }
        let Some((end, answer)) = answer else { continue };
        let is_ahead = |by: u64, at: Time| {
            attempts.iter().any(|it| it.id.session == id.session && it.id.sequence >= id.sequence + by && it.start < at)
        };
        findings.judged("retries: one effect");
        findings.judged_if("retries: first answer", first.contains_key(&write));
        match answer {
            Ok(reply) if reply.succeeded && !made.contains(&reply.revision) => {
                findings.broken(*end, format!("{write} got revision {}, but was done in {made:?}", reply.revision));
            }
            Ok(reply) if !reply.succeeded && !made.is_empty() => {
                findings.broken(*end, format!("{write} was done in {made:?}, but its comparison failed"));
            }
            Ok(reply) => match first.insert(write.clone(), reply) {
                Some(old) if old != reply => findings.broken(*end, format!("{write} got {old:?}, and then {reply:?}")),
                Some(_) if is_ahead(REMEMBERED - 1, *start) => hit(marks::OLDEST_NUMBER),
                _ => {}
            },
            Err(Refusal::SequenceTooOld { .. }) if is_ahead(REMEMBERED, *end) => hit(marks::FORGOTTEN_NUMBER),
            Err(
                why @ (Refusal::SequenceTooOld { .. } | Refusal::SequenceReused { .. } | Refusal::ReplyNotKept { .. }),
            ) => {
                findings.broken(*end, format!("{write} was forgotten too soon: {why:?}"));
            }
            // A session that has ended can't give the first answer.
            Err(why @ Refusal::SessionUnknown(of)) if *of != id.session && !made.is_empty() => {
                findings.broken(*end, format!("{write} was done in {made:?}, but refused: {why:?}"));
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_core::{OpReply, RequestId, SessionId};

    use super::{super::hand::*, *};
    use crate::history::History;

    fn reply(revision: u64) -> TxnReply {
        TxnReply { succeeded: true, revision, results: Vec::new() }
    }

    /// The client sends the numbers 1, `next` and 1. The log has write 1 in the revisions `made`.
    fn resent(next: u64, again: Result<TxnReply, Refusal>, made: &[u64]) -> History {
        let id = |sequence| RequestId { session: SessionId(7), sequence };
        let retries = vec![
            Attempt { id: id(1), start: 0, answer: Some((10, Ok(reply(1)))) },
            Attempt { id: id(next), start: 20, answer: None },
            Attempt { id: id(1), start: 30, answer: Some((40, again)) },
        ];
        let mut history = History { retries, ..calls(Vec::new()) };
        log(&mut history, made.iter().map(|nth| (*nth, changes(&[version(*nth, KEY, Some(&value(id(1))))]))).collect());
        history
    }

    #[test]
    fn a_retry_gets_the_first_answer_and_changes_nothing() {
        accepts(check, &resent(64, Ok(reply(1)), &[1]));
        rejects(check, &resent(65, Ok(reply(1)), &[1, 2]), "more than once");
        rejects(check, &resent(64, Ok(reply(2)), &[1]), "got revision 2");
        rejects(check, &resent(64, Ok(TxnReply { succeeded: false, ..reply(1) }), &[1]), "comparison failed");
        let other_results = TxnReply { results: vec![OpReply::Txn(reply(1))], ..reply(1) };
        rejects(check, &resent(64, Ok(other_results), &[1]), "and then");
        accepts(check, &resent(64, Err(Refusal::SessionUnknown(SessionId(7))), &[1]));
        rejects(check, &resent(64, Err(Refusal::SessionUnknown(SessionId(8))), &[1]), "but refused");
    }

    #[test]
    fn only_the_65th_number_makes_the_first_too_old() {
        let too_old = || Err(Refusal::SequenceTooOld { sequence: 1, oldest: 2 });
        accepts(check, &resent(65, too_old(), &[1]));
        rejects(check, &resent(64, too_old(), &[1]), "too soon");
    }
}
