//! A restored cluster keeps the owners and leases of its backup, and has no waiters. Every token
//! that it issues afterwards is higher than the sum of the backup's revision and the number of
//! revisions that the restore skips.

use ringfence_probes::hit;

use super::{Findings, facts::Facts, marks};
use crate::history::Restore;

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    for restore in &facts.history.restores {
        findings.judged("restores");
        if !restore.saved.waiters.is_empty() {
            hit(marks::RESTORED_QUEUE);
        }
        if let Some(wrong) = wrong(restore) {
            findings.broken(restore.at, format!("a cluster restored from revision {} {wrong}", restore.revision));
        }
    }
}

fn wrong(restore: &Restore) -> Option<String> {
    let Restore { revision, jump, saved, restored, first_token, ttls_ms, lives_ms, .. } = restore;
    if restored.owners != saved.owners {
        return Some(format!("has the owners {:?} instead of {:?}", restored.owners, saved.owners));
    }
    if !restored.waiters.is_empty() {
        return Some(format!("has the waiters {:?}, whose tokens may be lower than later ones", restored.waiters));
    }
    if *first_token <= revision + jump {
        return Some(format!("gives token {first_token}, although it had to skip {jump} revisions"));
    }
    let session = ttls_ms.keys().chain(lives_ms.keys()).find(|id| ttls_ms.get(id) != lives_ms.get(id))?;
    let say = |ms: Option<&u64>| ms.map_or("no time".to_owned(), |ms| format!("{ms} ms"));
    Some(format!("gives session {session} {} instead of {}", say(lives_ms.get(session)), say(ttls_ms.get(session))))
}

#[cfg(test)]
mod tests {
    use super::{super::hand::*, check};
    use crate::history::*;

    fn restored(change: impl FnOnce(&mut Restore)) -> History {
        let mut restore = Restore {
            revision: 10,
            jump: 100,
            saved: Tokens { owners: [3].into(), waiters: [4].into() },
            restored: Tokens { owners: [3].into(), waiters: [].into() },
            first_token: 111,
            ttls_ms: [(7, 500)].into(),
            lives_ms: [(7, 500)].into(),
            ..Restore::default()
        };
        change(&mut restore);
        History { restores: vec![restore], ..calls(Vec::new()) }
    }

    #[test]
    fn each_difference_is_rejected() {
        accepts(check, &restored(|_| {}));
        rejects(check, &restored(|restore| restore.restored.owners = [4].into()), "has the owners");
        rejects(check, &restored(|restore| restore.restored.waiters = [4].into()), "has the waiters");
        rejects(check, &restored(|restore| restore.first_token = 110), "gives token 110");
        rejects(check, &restored(|restore| restore.lives_ms = [(7, 499)].into()), "499 ms instead of 500 ms");
        rejects(check, &restored(|restore| restore.lives_ms.clear()), "no time instead of 500 ms");
        rejects(check, &restored(|restore| restore.ttls_ms.clear()), "500 ms instead of no time");
    }
}
