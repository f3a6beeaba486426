//! `etcdserverpb.Auth`: exposes the cluster's users and roles through etcd's API. Write permission
//! includes lock permission, since etcd clients take locks by writing keys. The role `root` may do
//! everything.

use std::time::Duration;

use parking_lot::Mutex;
use ringfence_core::{
    Refusal, Span,
    access::{Access, AccessAnswer, AccessChange, Rights, Role, Rule, User},
};
use ringfence_service::{Freshness, Service, ServiceError, Standing};
use tonic::{Code, Request, Response, Status};

use crate::{
    Frontend,
    errors::{self, EtcdError, Reply, own, status},
    frontend::header,
    kv::{as_prefix, span},
    proto::{
        authpb::{Permission, permission::Type},
        etcdserverpb::{self as pb, ResponseHeader, auth_server},
    },
};

/// The name `root`. etcd requires a user and a role of this name before authentication can be
/// enabled.
const ROOT: &str = "root";
/// The lifetime of a token from a password login. Most clients log in again when the token expires.
const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);

/// Converts a failed login to a status.
///
/// etcd's Go client logs in again for each stream, and retries a login that fails with
/// `UNAVAILABLE`. But if the error has one of etcd's own messages, the client treats the error as
/// permanent and closes its watches for good. So the retryable errors here avoid etcd's messages.
fn login_status(error: ServiceError) -> Status {
    match error {
        ServiceError::Unidentified(_) => errors::AUTH_FAILED.into(),
        ServiceError::Read(error) => own(Code::Unavailable, format!("nobody can log in now: {error}")),
        error => status(error),
    }
}

/// Whether access control is on. If the caller is forbidden to read that setting, access control
/// must be on.
fn is_enforced(service: &Service) -> Result<bool, Status> {
    match service.look(&Access) {
        Ok((access, _)) => Ok(access.enforced),
        Err(ServiceError::Forbidden { .. } | ServiceError::Unidentified(_)) => Ok(true),
        Err(error) => Err(status(error)),
    }
}

async fn read_access(service: &Service) -> Result<(AccessAnswer, Option<ResponseHeader>), Status> {
    let (access, head) = service.read(&Access, Freshness::Linearizable).await.map_err(status)?;
    Ok((access, header(head)))
}

/// Reads users and roles. A caller that asks about itself needn't be an admin, and gets only its
/// own user and roles. Any other request goes to `read_access`.
async fn read_own_access(
    service: &Service,
    is_own: impl Fn(&Standing) -> bool + Send,
) -> Result<(AccessAnswer, Option<ResponseHeader>), Status> {
    if is_enforced(service)? && is_own(&service.standing().await.map_err(status)?) {
        return service.own_access().await.map(|(own, head)| (own, header(head))).map_err(status);
    }
    read_access(service).await
}

/// Changes users, roles or rules. `change` derives the change from their current state.
async fn change(
    service: &Service,
    change: impl Fn(&AccessAnswer) -> Result<AccessChange, EtcdError> + Send + Sync,
) -> Result<Option<ResponseHeader>, Status> {
    // `change_access` accepts only a `Refusal` as the callback's error, so keep etcd's error here.
    let known = Mutex::new(None);
    let changed = service.change_access(|access| {
        change(access).map_err(|why| {
            *known.lock() = Some(why);
            Refusal::InvalidArgument("refused by etcd's rules".to_owned())
        })
    });
    match changed.await {
        Ok(_) => Ok(header(service.header(0))),
        Err(error) => Err(known.lock().take().map_or_else(|| status(error), Status::from)),
    }
}

/// Refuses to remove the root user or role while rules are enforced.
fn spare_root(access: &AccessAnswer, name: &str) -> Result<(), EtcdError> {
    if access.enforced && name == ROOT { Err(errors::INVALID_MANAGEMENT) } else { Ok(()) }
}

fn user(access: &AccessAnswer, name: &str) -> Result<User, EtcdError> {
    let found = access.users.iter().find(|user| user.name == name);
    found.map(|user| User::clone(user)).ok_or(errors::USER_NOT_FOUND)
}

fn role(access: &AccessAnswer, name: &str) -> Result<Role, EtcdError> {
    let found = access.roles.iter().find(|role| role.name == name);
    found.map(|role| Role::clone(role)).ok_or(errors::ROLE_NOT_FOUND)
}

/// Creates a role without permissions, except for `root`, which gets all of them.
fn new_role(name: String) -> Role {
    let everything =
        Rule { span: Span::Prefix("".into()), rights: Rights { read: true, write: true, lock: true, admin: true } };
    Role { rules: if name == ROOT { vec![everything] } else { Vec::new() }, name }
}

fn rule(permission: Permission) -> Result<Rule, Status> {
    let (read, write) = match permission.perm_type() {
        Type::Read => (true, false),
        Type::Write => (false, true),
        Type::Readwrite => (true, true),
    };
    let rights = Rights { read, write, lock: write, admin: false };
    let span = span(permission.key, permission.range_end).map_err(|_| errors::INVALID_MANAGEMENT)?;
    match &span {
        Span::Between { start, end } if start >= end => Err(errors::INVALID_MANAGEMENT.into()),
        _ => Ok(Rule { span: as_prefix(span), rights }),
    }
}

/// Converts a rule to an etcd permission. etcd has no equivalent of a lock-only rule.
fn permission(rule: &Rule) -> Option<Permission> {
    let kind = match (rule.rights.read, rule.rights.write) {
        (true, true) => Type::Readwrite,
        (true, false) => Type::Read,
        (false, true) => Type::Write,
        (false, false) => return None,
    };
    let no_end = || "\0".into();
    let (key, range_end) = match &rule.span {
        Span::Key(key) => (key.clone(), "".into()),
        Span::Between { start, end } => (start.clone(), end.clone()),
        Span::Prefix(prefix) if prefix.is_empty() => (no_end(), no_end()),
        Span::Prefix(prefix) => (prefix.clone(), Span::end_of_prefix(prefix).unwrap_or_else(no_end)),
        Span::From(start) => (start.clone(), no_end()),
    };
    Some(Permission { perm_type: kind.into(), key, range_end })
}

#[ringfence_async_impl::async_impl]
impl auth_server::Auth for Frontend {
    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Reply<pb::AuthEnableResponse> {
        let service = self.service(&request)?;
        let root = user(&read_access(&service).await?.0, ROOT).map_err(|_| errors::ROOT_USER_MISSING)?;
        if !root.roles.iter().any(|role| role == ROOT) {
            return Err(errors::ROOT_ROLE_MISSING.into());
        }
        service.enforce_rules_as(ROOT).await.map_err(status)?;
        Ok(Response::new(pb::AuthEnableResponse { header: header(service.header(0)) }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Reply<pb::AuthDisableResponse> {
        let service = self.service(&request)?;
        let header = change(&service, |_| Ok(AccessChange::Enforce(false))).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(&self, request: Request<pb::AuthStatusRequest>) -> Reply<pb::AuthStatusResponse> {
        let service = self.service(&request)?;
        service.taking_part().await.map_err(status)?;
        let revision = service.look(&Access).map_or(0, |(access, _)| access.revision);
        // etcd's auth revision starts at 1.
        let revision = revision + 1;
        let header = header(service.header(0));
        Ok(Response::new(pb::AuthStatusResponse { header, enabled: is_enforced(&service)?, auth_revision: revision }))
    }

    async fn authenticate(&self, request: Request<pb::AuthenticateRequest>) -> Reply<pb::AuthenticateResponse> {
        let service = self.service(&request)?;
        if !service.enforces_rules().await.map_err(login_status)? {
            return Err(errors::AUTH_OFF.into());
        }
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let token = service.login(name, password, TOKEN_LIFE).await.map_err(login_status)?;
        Ok(Response::new(pb::AuthenticateResponse { header: header(service.header(0)), token }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Reply<pb::AuthUserAddResponse> {
        let service = self.service(&request)?;
        let pb::AuthUserAddRequest { name, password, options, .. } = request.into_inner();
        if name.is_empty() {
            return Err(errors::USER_EMPTY.into());
        }
        let password = match options {
            Some(options) if options.no_password => bytes::Bytes::new(),
            _ => service.password_record(&name, password).await.map_err(status)?,
        };
        let header = change(&service, |access| match user(access, &name) {
            Ok(_) => Err(errors::USER_EXISTS),
            Err(_) => {
                Ok(AccessChange::PutUser(User { name: name.clone(), password: password.clone(), roles: Vec::new() }))
            }
        });
        Ok(Response::new(pb::AuthUserAddResponse { header: header.await? }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Reply<pb::AuthUserGetResponse> {
        let (service, name) = (self.service(&request)?, request.into_inner().name);
        let (access, header) = read_own_access(&service, |standing| standing.principal == name).await?;
        Ok(Response::new(pb::AuthUserGetResponse { header, roles: user(&access, &name)?.roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Reply<pb::AuthUserListResponse> {
        let (access, header) = read_access(&self.service(&request)?).await?;
        let users = access.users.iter().map(|user| user.name.clone()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header, users }))
    }

    async fn user_delete(&self, request: Request<pb::AuthUserDeleteRequest>) -> Reply<pb::AuthUserDeleteResponse> {
        let service = self.service(&request)?;
        let name = request.into_inner().name;
        let header = change(&service, |access| {
            spare_root(access, &name)?;
            user(access, &name).map(|user| AccessChange::DeleteUser(user.name))
        });
        Ok(Response::new(pb::AuthUserDeleteResponse { header: header.await? }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Reply<pb::AuthUserChangePasswordResponse> {
        let service = self.service(&request)?;
        let pb::AuthUserChangePasswordRequest { name, password, .. } = request.into_inner();
        let unchanged = |access: &AccessAnswer| user(access, &name).map_err(|_| Refusal::UserUnknown(name.clone()));
        service.set_password(&name, password, &unchanged).await.map_err(|error| match error {
            ServiceError::Refused(Refusal::UserUnknown(_)) => errors::USER_NOT_FOUND.into(),
            error => status(error),
        })?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header: header(service.header(0)) }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Reply<pb::AuthUserGrantRoleResponse> {
        let service = self.service(&request)?;
        let pb::AuthUserGrantRoleRequest { user: name, role: granted } = request.into_inner();
        // In etcd the root role always exists, so create it on demand.
        if granted == ROOT && role(&read_access(&service).await?.0, ROOT).is_err() {
            change(&service, |_| Ok(AccessChange::PutRole(new_role(ROOT.to_owned())))).await?;
        }
        let header = change(&service, |access| {
            let mut user = user(access, &name)?;
            let granted = role(access, &granted)?.name;
            if !user.roles.contains(&granted) {
                user.roles.push(granted);
                user.roles.sort();
            }
            Ok(AccessChange::PutUser(user))
        });
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header: header.await? }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Reply<pb::AuthUserRevokeRoleResponse> {
        let service = self.service(&request)?;
        let pb::AuthUserRevokeRoleRequest { name, role: revoked } = request.into_inner();
        let header = change(&service, |access| {
            let mut user = user(access, &name)?;
            if name == ROOT {
                spare_root(access, &revoked)?;
            }
            let at = user.roles.iter().position(|role| *role == revoked).ok_or(errors::ROLE_NOT_GRANTED)?;
            user.roles.remove(at);
            Ok(AccessChange::PutUser(user))
        });
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header: header.await? }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Reply<pb::AuthRoleAddResponse> {
        let service = self.service(&request)?;
        let name = request.into_inner().name;
        if name.is_empty() {
            return Err(errors::ROLE_EMPTY.into());
        }
        let header = change(&service, |access| match role(access, &name) {
            Ok(_) => Err(errors::ROLE_EXISTS),
            Err(_) => Ok(AccessChange::PutRole(new_role(name.clone()))),
        });
        Ok(Response::new(pb::AuthRoleAddResponse { header: header.await? }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Reply<pb::AuthRoleGetResponse> {
        let (service, name) = (self.service(&request)?, request.into_inner().role);
        let (access, header) = read_own_access(&service, |standing| standing.roles.contains(&name)).await?;
        let mut perm: Vec<Permission> = role(&access, &name)?.rules.iter().filter_map(permission).collect();
        perm.sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
        if let [everything] = &mut perm[..]
            && name == ROOT
        {
            // etcd reports the root role's permission as a range that starts at the empty key.
            everything.key = "".into();
        }
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Reply<pb::AuthRoleListResponse> {
        let (access, header) = read_access(&self.service(&request)?).await?;
        let roles = access.roles.iter().map(|role| role.name.clone()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header, roles }))
    }

    async fn role_delete(&self, request: Request<pb::AuthRoleDeleteRequest>) -> Reply<pb::AuthRoleDeleteResponse> {
        let service = self.service(&request)?;
        let name = request.into_inner().role;
        let header = change(&service, |access| {
            spare_root(access, &name)?;
            role(access, &name).map(|role| AccessChange::DeleteRole(role.name))
        });
        Ok(Response::new(pb::AuthRoleDeleteResponse { header: header.await? }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Reply<pb::AuthRoleGrantPermissionResponse> {
        let service = self.service(&request)?;
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request.into_inner();
        let granted = rule(perm.ok_or(errors::PERMISSION_NOT_GIVEN)?)?;
        let header = change(&service, |access| {
            let mut role = role(access, &name)?;
            // A new permission replaces an existing one for the same keys.
            role.rules.retain(|rule| as_prefix(rule.span.clone()) != granted.span);
            role.rules.push(granted.clone());
            Ok(AccessChange::PutRole(role))
        });
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header: header.await? }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Reply<pb::AuthRoleRevokePermissionResponse> {
        let service = self.service(&request)?;
        let pb::AuthRoleRevokePermissionRequest { role: name, key, range_end } = request.into_inner();
        let revoked = |rule: &Rule| {
            permission(rule).is_some_and(|permission| (&permission.key, &permission.range_end) == (&key, &range_end))
        };
        let header = change(&service, |access| {
            let mut role = role(access, &name)?;
            let before = role.rules.len();
            role.rules.retain(|rule| !revoked(rule));
            if role.rules.len() == before {
                Err(errors::PERMISSION_NOT_GRANTED)
            } else {
                Ok(AccessChange::PutRole(role))
            }
        });
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header: header.await? }))
    }
}
