//! `ringfence.v1.Access` and `ringfence.v1.Quota`.

use std::time::Duration;

use bytes::Bytes;
use ringfence_core::{
    Refusal, Span,
    access::{Access as Everything, AccessAnswer, AccessChange, Quotas, Rights, Role, Rule, User},
};
use ringfence_proto::v1::{self, access_server, quota_server};
use ringfence_service::{
    Freshness, Service, ServiceError,
    authorization::Need,
    members::Members,
    password_uses::{self, OldPasswordUses},
};
use tonic::{Request, Response, Status};

use crate::{
    convert::{header, response_header},
    convert_request::span,
    errors::{Reply, invalid, status},
};

/// The default lifetime of a token.
const TOKEN_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// The `range_end` that stands for a range without an end, for which a rule has no field.
const NO_END: &[u8] = &[u8::MAX; 16];

pub struct Access {
    pub service: Service,
    pub members: Members,
}

impl Access {
    async fn change(
        &self,
        change: impl Fn(&AccessAnswer) -> Result<AccessChange, Refusal> + Send + Sync,
    ) -> Reply<v1::AccessChangeResponse> {
        self.changed(self.service.change_access(change).await)
    }

    /// Changes a password, for a caller that supplies the current password. The request must change
    /// nothing else.
    async fn change_password(
        &self,
        request: v1::AccessPutUserRequest,
        present: String,
    ) -> Reply<v1::AccessChangeResponse> {
        let v1::AccessPutUserRequest { name, password, no_password, grant, revoke, must_be_new, .. } = request;
        let (Some(password), false) = (password, no_password || must_be_new || !grant.is_empty() || !revoke.is_empty())
        else {
            return Err(invalid("with present_password only the password can be changed, and a new one must be given"));
        };
        self.changed(self.service.change_password(name, present, password).await)
    }

    /// Adds a second password, or retires the old one. The request must change nothing else.
    async fn change_old_password(&self, request: v1::AccessPutUserRequest) -> Reply<v1::AccessChangeResponse> {
        let changes_more = request.no_password
            || request.must_be_new
            || request.present_password.is_some()
            || !(request.grant.is_empty() && request.revoke.is_empty());
        let v1::AccessPutUserRequest { name, password, keep_old_password, retire_old_password, .. } = request;
        match (password, keep_old_password, retire_old_password) {
            (Some(password), true, false) if !changes_more => {
                self.changed(self.service.add_password(name, password).await)
            }
            (None, false, true) if !changes_more => self.change(|access| retirement(access, &name)).await,
            _ => {
                Err(invalid("keep_old_password goes only with password, and retire_old_password with no other change"))
            }
        }
    }

    fn changed(&self, revision: Result<u64, ServiceError>) -> Reply<v1::AccessChangeResponse> {
        let revision = revision.map_err(status)?;
        let header = header(&self.service, 0);
        Ok(Response::new(v1::AccessChangeResponse { header, revision }))
    }
}

#[ringfence_async_impl::async_impl]
impl access_server::Access for Access {
    async fn login(&self, request: Request<v1::AccessLoginRequest>) -> Reply<v1::AccessLoginResponse> {
        let v1::AccessLoginRequest { user, password, life_ms } = request.into_inner();
        let life = if life_ms == 0 { TOKEN_LIFE } else { Duration::from_millis(life_ms) };
        let token = self.service.login_or_refer(user, password, life).await.map_err(status)?;
        let header = header(&self.service, 0);
        Ok(Response::new(v1::AccessLoginResponse { header, token }))
    }

    async fn who_am_i(&self, _: Request<v1::AccessWhoAmIRequest>) -> Reply<v1::AccessWhoAmIResponse> {
        let standing = self.service.standing().await.map_err(status)?;
        Ok(Response::new(v1::AccessWhoAmIResponse {
            header: header(&self.service, 0),
            principal: standing.principal,
            roles: standing.roles,
            admin: standing.admin,
            machine: standing.has_the_machine,
            enforced: standing.enforced,
            until_wall_ms: self.service.principal().until_wall_ms(),
        }))
    }

    async fn can(&self, request: Request<v1::AccessCanRequest>) -> Reply<v1::AccessCanResponse> {
        let v1::AccessCanRequest { principal, rights, key, range_end, prefix } = request.into_inner();
        let rights = rights_from(rights);
        let keys =
            if rights.admin && key.is_empty() { Span::Prefix(key) } else { span(key, range_end, prefix, false)? };
        let needs = Need::of(rights, &keys).collect();
        let allowed = self.service.may(principal, needs).await.map_err(status)?;
        let header = header(&self.service, 0);
        Ok(Response::new(v1::AccessCanResponse { header, allowed }))
    }

    async fn show(&self, _: Request<v1::AccessShowRequest>) -> Reply<v1::AccessShowResponse> {
        let (access, header) = self.service.read(&Everything, Freshness::Linearizable).await.map_err(status)?;
        let AccessAnswer { revision, enforced, users, roles, quotas, with_old_password } = access;
        let uses = match with_old_password.is_empty() {
            true => OldPasswordUses::default(),
            false => password_uses::of_old_passwords(&self.service, &self.members).await.map_err(status)?,
        };
        let user = |user: &User| v1::AccessUser {
            name: user.name.clone(),
            roles: user.roles.clone(),
            has_password: !user.password.is_empty(),
            has_old_password: with_old_password.binary_search(&user.name).is_ok(),
            old_password_used_wall_ms: uses.last_wall_ms.get(&user.name).copied().unwrap_or(0),
        };
        Ok(Response::new(v1::AccessShowResponse {
            header: Some(response_header(header)),
            enforced,
            revision,
            users: users.iter().map(|known| user(known)).collect(),
            roles: roles.iter().map(|role| role_to(role)).collect(),
            quotas: quotas.into_iter().map(quotas_to).collect(),
            uses_since_wall_ms: uses.since_wall_ms,
        }))
    }

    async fn put_user(&self, request: Request<v1::AccessPutUserRequest>) -> Reply<v1::AccessChangeResponse> {
        let mut request = request.into_inner();
        if request.keep_old_password || request.retire_old_password {
            return self.change_old_password(request).await;
        }
        if let Some(present) = request.present_password.take() {
            return self.change_password(request, present).await;
        }
        let password = request.password.take();
        let edit = |access: &AccessAnswer| changed_user(access, &request);
        match password {
            Some(password) => self.changed(self.service.set_password(&request.name, password, &edit).await),
            None => self.change(|access| edit(access).map(AccessChange::PutUser)).await,
        }
    }

    async fn delete_user(&self, request: Request<v1::AccessDeleteUserRequest>) -> Reply<v1::AccessChangeResponse> {
        let name = request.into_inner().name;
        self.change(|_| Ok(AccessChange::DeleteUser(name.clone()))).await
    }

    async fn put_role(&self, request: Request<v1::AccessPutRoleRequest>) -> Reply<v1::AccessChangeResponse> {
        let role = role_from(request.into_inner().role.unwrap_or_default())?;
        self.change(|_| Ok(AccessChange::PutRole(role.clone()))).await
    }

    async fn delete_role(&self, request: Request<v1::AccessDeleteRoleRequest>) -> Reply<v1::AccessChangeResponse> {
        let name = request.into_inner().name;
        self.change(|_| Ok(AccessChange::DeleteRole(name.clone()))).await
    }

    async fn enforce(&self, request: Request<v1::AccessEnforceRequest>) -> Reply<v1::AccessChangeResponse> {
        self.changed(self.service.enforce_rules(request.into_inner().enforced).await)
    }
}

#[ringfence_async_impl::async_impl]
impl quota_server::Quota for Access {
    async fn set(&self, request: Request<v1::QuotaSetRequest>) -> Reply<v1::AccessChangeResponse> {
        let v1::QuotaSetRequest { set, remove } = request.into_inner();
        let v1::RoleQuotas { role, requests, watches, sessions, keys, bytes } = set.unwrap_or_default();
        let set = Quotas { requests, watches, sessions, keys, bytes };
        if !remove.iter().all(|name| set.named().contains(&(name, None))) {
            return Err(invalid("remove may name requests, watches, sessions, keys and bytes, unless they are set"));
        }
        let is_kept = |name: &str| !remove.iter().any(|removed| removed == name);
        self.change(|access| {
            let present = access.quotas.get(&role).copied().unwrap_or_default();
            let quotas = set.combine(present, |name, new, old| new.or(old.filter(|_| is_kept(name))));
            Ok(AccessChange::SetQuotas { role: role.clone(), quotas })
        })
        .await
    }
}

fn quotas_to((role, Quotas { requests, watches, sessions, keys, bytes }): (String, Quotas)) -> v1::RoleQuotas {
    v1::RoleQuotas { role, requests, watches, sessions, keys, bytes }
}

/// Applies a request's changes to a user, and keeps the fields that the request doesn't mention.
fn changed_user(access: &AccessAnswer, request: &v1::AccessPutUserRequest) -> Result<User, Refusal> {
    let v1::AccessPutUserRequest { name, grant, revoke, must_exist, must_be_new, .. } = request;
    let known = access.users.iter().find(|user| user.name == *name);
    if *must_exist && known.is_none() {
        return Err(Refusal::UserUnknown(name.clone()));
    }
    if *must_be_new && known.is_some() {
        return Err(Refusal::InvalidArgument(format!("there is a user {name} already")));
    }
    let mut user = match known {
        Some(user) => User::clone(user),
        None => User { name: name.clone(), password: Bytes::new(), roles: Vec::new() },
    };
    user.roles.retain(|role| !revoke.contains(role) && !grant.contains(role));
    user.roles.extend(grant.iter().cloned());
    if request.no_password {
        user.password = Bytes::new();
    }
    Ok(user)
}

fn rights_from(rights: Option<v1::AccessRights>) -> Rights {
    let v1::AccessRights { read, write, lock, admin } = rights.unwrap_or_default();
    Rights { read, write, lock, admin }
}

fn role_from(role: v1::AccessRole) -> Result<Role, Status> {
    let rule = |rule: v1::AccessRule| {
        let v1::AccessRule { key, range_end, prefix, rights } = rule;
        let span = match span(key, range_end, prefix, false)? {
            Span::Between { start, end } if end == NO_END => Span::From(start),
            span => span,
        };
        Ok::<_, Status>(Rule { span, rights: rights_from(rights) })
    };
    Ok(Role { name: role.name, rules: role.rules.into_iter().map(rule).collect::<Result<_, _>>()? })
}

fn role_to(role: &Role) -> v1::AccessRole {
    let rule = |Rule { span, rights }: &Rule| {
        let Rights { read, write, lock, admin } = *rights;
        let rights = Some(v1::AccessRights { read, write, lock, admin });
        let (key, range_end, prefix) = match span.clone() {
            Span::Key(key) => (key, Bytes::new(), false),
            Span::Between { start, end } => (start, end, false),
            Span::Prefix(prefix) => (prefix, Bytes::new(), true),
            Span::From(start) if start.is_empty() => (start, Bytes::new(), true),
            Span::From(start) => (start, Bytes::from_static(NO_END), false),
        };
        v1::AccessRule { key, range_end, prefix, rights }
    };
    v1::AccessRole { name: role.name.clone(), rules: role.rules.iter().map(rule).collect() }
}

/// Returns the change that ends a user's old password. Refuses it if the user has none, because the
/// caller would take a password that still counts for retired.
fn retirement(access: &AccessAnswer, name: &String) -> Result<AccessChange, Refusal> {
    if access.users.iter().any(|user| user.name == *name) && access.with_old_password.binary_search(name).is_err() {
        return Err(Refusal::InvalidArgument(format!("{name} has no old password, so nothing was retired")));
    }
    Ok(AccessChange::RetirePassword(name.clone()))
}
