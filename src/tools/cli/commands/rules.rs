//! Puts a role's rules into words.

use ringfence_client::{Keys, Rights, Role, Rule};

use crate::output::escape;

pub(super) fn verbs(Rights { read, write, lock, admin }: Rights) -> Vec<&'static str> {
    let all = [(read, "read"), (write, "write"), (lock, "lock"), (admin, "admin")];
    all.into_iter().filter_map(|(has, verb)| has.then_some(verb)).collect()
}

/// Lists a role's rules for people.
pub(super) fn allowed(role: &Role) -> String {
    let rule = |rule: &Rule| {
        let keys = match &rule.keys {
            Keys::One(key) => escape(key),
            Keys::Prefix(prefix) => format!("{}*", escape(prefix)),
            Keys::Range(from, to) => format!("{}..{}", escape(from), escape(to)),
        };
        format!("{} {keys}", verbs(rule.rights).join(","))
    };
    role.rules.iter().map(rule).collect::<Vec<_>>().join("; ")
}
