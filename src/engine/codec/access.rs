//! Encodes and decodes users, roles and rules.

use ringfence_core::{
    Caller, Opener,
    access::{AccessChange, Quotas, Revoked, Rights, Role, Rule, User},
};
use ringfence_proto::storage as pb;

use super::{
    DecodeError,
    fields::{all, own, span_from, span_to},
};

pub(super) fn caller_to(caller: &Caller) -> pb::Caller {
    pb::Caller { principal: caller.principal.clone(), rules: caller.rules, is_machine: caller.is_machine }
}

pub(super) fn caller_from(message: pb::Caller) -> Caller {
    Caller { principal: message.principal, rules: message.rules, is_machine: message.is_machine }
}

pub(super) fn change_to(change: &AccessChange) -> pb::AccessChange {
    use pb::access_change::Change;
    let change = match change {
        AccessChange::PutUser(user) => Change::PutUser(user_to(user)),
        AccessChange::AddPassword { user, password } => {
            Change::AddPassword(pb::UserPassword { user: user.clone(), password: password.clone() })
        }
        AccessChange::RetirePassword(name) => Change::RetirePassword(name.clone()),
        AccessChange::DeleteUser(name) => Change::DeleteUser(name.clone()),
        AccessChange::PutRole(role) => Change::PutRole(role_to(role)),
        AccessChange::SetQuotas { role, quotas } => Change::SetQuotas(quotas_to(role.clone(), *quotas)),
        AccessChange::DeleteRole(name) => Change::DeleteRole(name.clone()),
        AccessChange::Enforce(enforced) => Change::Enforce(*enforced),
    };
    pb::AccessChange { change: Some(change) }
}

pub(super) fn change_from(message: pb::AccessChange) -> Result<AccessChange, DecodeError> {
    use pb::access_change::Change;
    Ok(match message.change.ok_or(DecodeError::Missing("change of access"))? {
        Change::PutUser(user) => AccessChange::PutUser(user_from(user)),
        Change::AddPassword(pb::UserPassword { user, password }) => AccessChange::AddPassword { user, password },
        Change::RetirePassword(name) => AccessChange::RetirePassword(name),
        Change::DeleteUser(name) => AccessChange::DeleteUser(name),
        Change::PutRole(role) => AccessChange::PutRole(role_from(role)?),
        Change::SetQuotas(set) => AccessChange::SetQuotas { quotas: quotas_from(&set), role: set.role },
        Change::DeleteRole(name) => AccessChange::DeleteRole(name),
        Change::Enforce(enforced) => AccessChange::Enforce(enforced),
    })
}

pub(super) fn revocation_to(revoked: Revoked, revision: u64) -> pb::Revocation {
    use pb::revocation::Revoked as Message;
    let revoked = match revoked {
        Revoked::Everybody => Message::Everybody(pb::Blank {}),
        Revoked::Strangers => Message::Strangers(pb::Blank {}),
        Revoked::User(name) => Message::User(name),
    };
    pb::Revocation { revoked: Some(revoked), revision }
}

pub(super) fn revoked_from(message: Option<pb::revocation::Revoked>) -> Result<Revoked, DecodeError> {
    use pb::revocation::Revoked as Message;
    Ok(match message.ok_or(DecodeError::Missing("the callers of a revocation"))? {
        Message::Everybody(_) => Revoked::Everybody,
        Message::Strangers(_) => Revoked::Strangers,
        Message::User(name) => Revoked::User(name),
    })
}

pub(super) fn user_to(user: &User) -> pb::User {
    pb::User { name: user.name.clone(), password: user.password.clone(), roles: user.roles.clone() }
}

pub(super) fn user_from(message: pb::User) -> User {
    User { name: message.name, password: own(&message.password), roles: message.roles }
}

pub(super) fn role_to(role: &Role) -> pb::Role {
    let rule = |Rule { span, rights: Rights { read, write, lock, admin } }: &Rule| {
        let (read, write, lock, admin) = (*read, *write, *lock, *admin);
        pb::Rule { span: Some(span_to(span)), read, write, lock, admin }
    };
    pb::Role { name: role.name.clone(), rules: role.rules.iter().map(rule).collect() }
}

pub(super) fn role_from(message: pb::Role) -> Result<Role, DecodeError> {
    let rule = |message: pb::Rule| {
        let pb::Rule { span, read, write, lock, admin } = message;
        Ok(Rule { span: span_from(span)?, rights: Rights { read, write, lock, admin } })
    };
    Ok(Role { name: message.name, rules: all(message.rules, rule)? })
}

pub(super) fn quotas_to(role: String, Quotas { requests, watches, sessions, keys, bytes }: Quotas) -> pb::RoleQuotas {
    pb::RoleQuotas { role, requests, watches, sessions, keys, bytes }
}

pub(super) fn quotas_from(message: &pb::RoleQuotas) -> Quotas {
    let pb::RoleQuotas { requests, watches, sessions, keys, bytes, .. } = *message;
    Quotas { requests, watches, sessions, keys, bytes }
}

pub(super) fn opener_to(opener: Option<Opener>) -> i32 {
    let opener = match opener {
        None => pb::Opener::None,
        Some(Opener::Anonymous) => pb::Opener::Anonymous,
        Some(Opener::Machine) => pb::Opener::Machine,
    };
    opener.into()
}

pub(super) fn opener_from(opener: i32) -> Result<Option<Opener>, DecodeError> {
    Ok(match pb::Opener::try_from(opener).map_err(|_| DecodeError::Missing("opener of a session"))? {
        pb::Opener::None => None,
        pb::Opener::Anonymous => Some(Opener::Anonymous),
        pb::Opener::Machine => Some(Opener::Machine),
    })
}
