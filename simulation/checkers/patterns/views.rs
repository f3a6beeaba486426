//! A view's contents equal the state at the view's revision, and that revision never decreases. The
//! view omits values that aren't numbers.

use std::collections::BTreeMap;

use crate::{
    checkers::{Findings, facts::Facts},
    history::patterns::{Note, Noted, VIEWED},
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut reached = BTreeMap::new();
    for Noted { at, process, note, .. } in &facts.history.patterns {
        let Note::Viewed { revision, awaited, values } = note else { continue };
        findings.judged("views");
        let view = format!("the view of process {process} at revision {revision}");
        let least = reached.insert(process, revision).unwrap_or(&0).max(awaited);
        if revision < least {
            findings.broken(*at, format!("{view} is behind revision {least}"));
        }
        let decode = |key: &str| {
            let number = facts.value_at(key, *revision)?.0.split(' ').next()?.parse().ok()?;
            Some((key[VIEWED.len()..].to_owned(), number))
        };
        let state: BTreeMap<String, u64> = facts.keys_under(VIEWED).filter_map(decode).collect();
        if *values != state {
            findings.broken(*at, format!("{view} has {values:?}, but the state was {state:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::hand::*;

    #[test]
    fn wrong_contents_and_older_revisions_are_rejected() {
        let viewed = |looks: &[(u64, u64, Option<u64>)]| {
            let history = noted(looks.iter().map(|&(revision, awaited, value)| {
                let values = value.map(|value| ("a".to_owned(), value)).into_iter().collect();
                (9, 1, Note::Viewed { revision, awaited, values })
            }));
            let versions = [version(1, "viewed/a", Some("7  ")), version(2, "viewed/a", Some("junk"))];
            logged(history, vec![(1, changes(&versions))])
        };
        accepts(check, &viewed(&[(0, 0, None), (1, 1, Some(7)), (2, 0, None)]));
        rejects(check, &viewed(&[(1, 0, None)]), "the state was");
        rejects(check, &viewed(&[(2, 0, Some(7))]), "the state was");
        rejects(check, &viewed(&[(2, 0, None), (1, 0, Some(7))]), "behind");
        rejects(check, &viewed(&[(1, 2, Some(7))]), "behind");
    }
}
