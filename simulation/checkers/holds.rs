//! A holder's news is about its own claim, and was true at some moment during the call.

use super::{
    Findings,
    facts::{Facts, time},
};
use crate::history::holds::{News, Standing};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for &News { client, asked, answered, standing, sent, received } in &facts.history.holds {
        findings.judged("holds");
        let when = |index: Option<u64>| index.map(|index| facts.shown_at(index));
        let claim = facts.claims.get(&asked);
        let (granted, ended) = claim.map_or((None, None), |claim| (when(claim.granted), when(claim.ended)));
        let wrong = match standing {
            _ if answered != asked => format!("the answer is about token {answered}"),
            Standing::Lost if ended.is_none_or(|at| at > received) => "the claim was still there".to_owned(),
            Standing::Lost => continue,
            _ if ended.is_some_and(|at| at < sent) => "the claim had ended".to_owned(),
            Standing::Held if granted.is_none_or(|at| at > received) => "the claim wasn't granted yet".to_owned(),
            Standing::Waiting if granted.is_some_and(|at| at < sent) => "the claim had been granted".to_owned(),
            _ => continue,
        };
        let call = format!("client {client} asked about token {asked} from {} to {}", time(sent), time(received));
        findings.broken(received, format!("{call}, and got {standing:?}, but {wrong}"));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, *};
    use crate::history::{History, Mode, Time};

    /// Token 1 is made at 10, granted at 20, and ends at 30. The call takes 5.
    fn told(sent: Time, answered: u64, standing: Standing) -> History {
        let made = claims("l", 7, 1, Mode::Exclusive, false);
        let log = of_log(vec![(10, made), (20, moves(&[("l", 7, 1)], &[])), (30, leaves("l", 7, 1, 2, &[]))]);
        History { holds: vec![News { client: 1, asked: 1, answered, standing, sent, received: sent + 5 }], ..log }
    }

    #[test]
    fn the_news_was_true_during_the_call() {
        for (sent, standing) in
            [(18, Standing::Waiting), (18, Standing::Held), (28, Standing::Held), (28, Standing::Lost)]
        {
            accepts(check, &told(sent, 1, standing));
        }
        rejects(check, &told(11, 1, Standing::Held), "wasn't granted");
        rejects(check, &told(21, 1, Standing::Waiting), "had been granted");
        rejects(check, &told(21, 1, Standing::Lost), "still there");
        rejects(check, &told(31, 1, Standing::Held), "had ended");
        rejects(check, &told(31, 3, Standing::Waiting), "about token 3");
    }
}
