//! The rule for commands that create users and roles by themselves: a name that is taken must
//! already mean the same. Otherwise its holders would gain rights that nobody has granted them.

use std::collections::BTreeSet;

use ringfence_client::{AccessState, Keys, Role};

use super::rules::{allowed, verbs};
use crate::output::failure::Failure;
use crate::output::{escape, exit};

/// The end by which a rule's range says that it has none.
pub const NO_END: &[u8] = &[u8::MAX; 16];

/// A user that a command wants to create.
pub struct NewUser {
    pub name: String,
    pub roles: Vec<String>,
}

/// Fails, and names both meanings, if one of these roles or users exists with other rights. `step`
/// says what the operator can do.
pub fn refuse_taken(present: &AccessState, roles: &[Role], users: &[NewUser], step: &str) -> Result<(), Failure> {
    let shown = |name: &str| format!("\"{}\"", escape(name.as_bytes()));
    let list = |names: Vec<&String>| match names.is_empty() {
        true => "none".to_owned(),
        false => Vec::from_iter(names.into_iter().map(|name| shown(name))).join(", "),
    };
    let role_clash = |new: &Role| {
        let old = present.roles.iter().find(|old| old.name == new.name).filter(|old| rights(old) != rights(new))?;
        let holders = present.users.iter().filter(|user| user.roles.contains(&old.name)).map(|user| &user.name);
        let (name, holders) = (shown(&old.name), list(holders.collect()));
        Some(format!("the role {name} exists with [{}], not [{}] (its users: {holders})", allowed(old), allowed(new)))
    };
    let user_clash = |new: &NewUser| {
        let old = &present.users[present.users.binary_search_by(|old| old.name.cmp(&new.name)).ok()?];
        (BTreeSet::from_iter(&old.roles) != BTreeSet::from_iter(&new.roles)).then(|| {
            let (has, wanted) = (list(old.roles.iter().collect()), list(new.roles.iter().collect()));
            format!("the user {} exists with the roles [{has}], not [{wanted}]", shown(&old.name))
        })
    };
    let clashes: Vec<_> = roles.iter().filter_map(role_clash).chain(users.iter().filter_map(user_clash)).collect();
    match clashes.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(exit::REFUSED, "NAME_TAKEN", clashes.join("; ")).next(step)),
    }
}

/// A right, and the first key and the exclusive end of its range.
type Grant = (&'static str, Vec<u8>, Vec<u8>);

/// Lists what a role allows, in a form that doesn't depend on how its rules are written.
fn rights(role: &Role) -> Vec<Grant> {
    let mut grants = BTreeSet::new();
    for rule in &role.rules {
        let (start, end) = match &rule.keys {
            Keys::One(key) => (key, [key, &b"\0"[..]].concat()),
            Keys::Prefix(prefix) => (prefix, end_of_prefix(prefix)),
            Keys::Range(start, end) => (start, end.to_vec()),
        };
        grants.extend(verbs(rule.rights).into_iter().map(|verb| (verb, start.to_vec(), end.clone())));
    }
    let mut merged: Vec<Grant> = Vec::new();
    for (verb, start, end) in grants {
        match merged.last_mut().filter(|last| last.0 == verb && start <= last.2) {
            Some(last) if last.2 < end => last.2 = end,
            Some(_) => {}
            None => merged.push((verb, start, end)),
        }
    }
    merged
}

/// Returns the first key after all that have this prefix.
pub fn end_of_prefix(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => NO_END.to_vec(),
    }
}
