//! Copies etcd's users and roles. Passwords can't be read, so they aren't copied.

use ringfence_etcd_proto::authpb::{Permission, UserAddOptions};
use ringfence_etcd_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthUserAddRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};
use tonic::{Code, Response, Status};

use super::error::ImportError;
use super::report::Report;
use super::server::Member;
use crate::output::exit;
use crate::output::failure::Failure;

/// The superuser's role, in both etcd and the cluster.
const ROOT: &str = "root";

/// The cluster's limits, which its refusals through etcd's API don't name.
const USER_ROLES_MAX: usize = 64;
const ROLE_RULES_MAX: usize = 1000;

/// Whether etcd has users. Returns true if the import isn't allowed to list the users.
pub async fn has_users(etcd: &Member) -> bool {
    match etcd.auth().user_list(AuthUserListRequest {}).await {
        Ok(answer) => !answer.into_inner().users.is_empty(),
        Err(status) => matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument),
    }
}

/// Copies etcd's roles, including their permissions, and etcd's users, including their role grants.
/// The cluster keeps its existing users and roles.
pub async fn copy(etcd: &Member, cluster: &Member, report: &Report) -> Result<(), ImportError> {
    let role_names = etcd.ask(async || etcd.auth().role_list(AuthRoleListRequest {}).await).await?.roles;
    let mut roles = Vec::new();
    for name in role_names.iter().filter(|name| *name != ROOT) {
        let asked = AuthRoleGetRequest { role: name.clone() };
        roles.push((name, etcd.ask(async || etcd.auth().role_get(asked.clone()).await).await?.perm));
    }
    let user_names = etcd.ask(async || etcd.auth().user_list(AuthUserListRequest {}).await).await?.users;
    let mut users = Vec::new();
    for name in &user_names {
        let asked = AuthUserGetRequest { name: name.clone() };
        users.push((name, etcd.ask(async || etcd.auth().user_get(asked.clone()).await).await?.roles));
    }
    refuse_unfit(&roles, &users)?;
    for (name, permissions) in roles {
        let here = |status: Status| ImportError::of(&format!("the cluster, for the role {name:?},"), &status);
        new(cluster.auth().role_add(AuthRoleAddRequest { name: name.clone() }).await).map_err(here)?;
        for permission in permissions {
            let grant = AuthRoleGrantPermissionRequest { name: name.clone(), perm: Some(permission) };
            cluster.auth().role_grant_permission(grant).await.map_err(here)?;
        }
    }
    for (name, granted) in users {
        let here = |status: Status| ImportError::of(&format!("the cluster, for the user {name:?},"), &status);
        let options = Some(UserAddOptions { no_password: true });
        let add = AuthUserAddRequest { name: name.clone(), options, ..AuthUserAddRequest::default() };
        new(cluster.auth().user_add(add).await).map_err(here)?;
        for role in granted {
            let grant = AuthUserGrantRoleRequest { user: name.clone(), role };
            cluster.auth().user_grant_role(grant).await.map_err(here)?;
        }
    }
    Ok(report.access(&user_names, role_names.len())?)
}

/// Names all roles and users that exceed the cluster's limits, before any is copied.
fn refuse_unfit(roles: &[(&String, Vec<Permission>)], users: &[(&String, Vec<String>)]) -> Result<(), Failure> {
    let roles = roles.iter().filter(|(_, rules)| rules.len() > ROLE_RULES_MAX).map(|(name, rules)| {
        format!("the role {name:?} has {} permissions, and {ROLE_RULES_MAX} is the limit", rules.len())
    });
    let users = users
        .iter()
        .filter(|(_, roles)| roles.len() > USER_ROLES_MAX)
        .map(|(name, roles)| format!("the user {name:?} has {} roles, and {USER_ROLES_MAX} is the limit", roles.len()));
    let unfit = Vec::from_iter(roles.chain(users));
    if unfit.is_empty() {
        return Ok(());
    }
    let step = "merge these users' roles and split these roles in etcd, or leave --users out";
    Err(Failure::new(exit::REFUSED, "LIMIT_EXCEEDED", unfit.join("; ")).next(step))
}

/// Treats an "already exists" error for a user or role as success.
fn new<T>(added: Result<Response<T>, Status>) -> Result<(), Status> {
    match added {
        Err(status) if !status.message().contains("already exists") => Err(status),
        _ => Ok(()),
    }
}
