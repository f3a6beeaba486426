//! A caller who has lost no right notices no change of users or roles: no renewal or write is
//! refused, and no watch ends.

use super::{
    Findings,
    facts::{Facts, time},
};
use crate::history::access::{Fate, Visit};

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for Visit { what, server, began, ended, keeps_rights, fate } in &facts.history.visits {
        findings.judged_if("bystanders", *keeps_rights && *fate != Fate::Interrupted);
        if let (true, Fate::Refused(why)) = (keeps_rights, fate) {
            let what = format!("{what} at server {server}, begun at {}", time(*began));
            findings.broken(*ended, format!("{what}, was refused although its caller lost no right: {why}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, Fate, Visit, check};
    use crate::history::History;

    fn visit(keeps_rights: bool, fate: Fate) -> History {
        let visits = vec![Visit { what: "a renewal", server: 1, began: 10, ended: 30, keeps_rights, fate }];
        History { visits, ..History::default() }
    }

    #[test]
    fn only_a_caller_who_lost_a_right_may_be_refused() {
        let refused = || Fate::Refused("the rules were changed".to_owned());
        accepts(check, &visit(true, Fate::Served));
        accepts(check, &visit(true, Fate::Interrupted));
        accepts(check, &visit(false, refused()));
        rejects(check, &visit(true, refused()), "lost no right");
    }
}
