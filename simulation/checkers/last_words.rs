//! A watch that can't go on says so: it neither falls silent, nor reports a refusal as an outage.

use super::{
    Findings,
    facts::{Facts, time},
};
use crate::history::access::{Fate, Visit};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for Visit { what, server, began, ended, keeps_rights, fate } in &facts.history.visits {
        findings.judged_if("last_words", !keeps_rights && !matches!(fate, Fate::Served | Fate::Interrupted));
        let wrong = match fate {
            Fate::Disguised(why) => format!("reported this refusal as an outage: {why}"),
            Fate::Silent(revision) => format!("stayed open, and never delivered revision {revision}"),
            Fate::Served | Fate::Interrupted | Fate::Refused(_) => continue,
        };
        findings.broken(*ended, format!("{what} at server {server}, begun at {}, {wrong}", time(*began)));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, Fate, Visit, check};
    use crate::history::History;

    fn watch(fate: Fate) -> History {
        let visits = vec![Visit { what: "a watch", server: 1, began: 10, ended: 30, keeps_rights: false, fate }];
        History { visits, ..History::default() }
    }

    #[test]
    fn a_watch_must_name_its_refusal() {
        let why = || "the token has expired".to_owned();
        accepts(check, &watch(Fate::Refused(why())));
        accepts(check, &watch(Fate::Interrupted));
        rejects(check, &watch(Fate::Disguised(why())), "as an outage");
        rejects(check, &watch(Fate::Silent(7)), "never delivered revision 7");
    }
}
