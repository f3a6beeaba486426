//! Copies etcd's users and roles. Passwords can't be read, so they aren't copied.

use ringfence_etcd_proto::authpb::UserAddOptions;
use ringfence_etcd_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthUserAddRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};
use tonic::{Code, Response, Status};

use super::error::ImportError;
use super::report::Report;
use super::server::Member;

/// The superuser's role, in both etcd and the cluster.
const ROOT: &str = "root";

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
    let here = |status: Status| ImportError::of("the cluster", &status);
    let roles = etcd.ask(async || etcd.auth().role_list(AuthRoleListRequest {}).await).await?.roles;
    for name in roles.iter().filter(|name| *name != ROOT) {
        let asked = AuthRoleGetRequest { role: name.clone() };
        let permissions = etcd.ask(async || etcd.auth().role_get(asked.clone()).await).await?.perm;
        new(cluster.auth().role_add(AuthRoleAddRequest { name: name.clone() }).await).map_err(here)?;
        for permission in permissions {
            let grant = AuthRoleGrantPermissionRequest { name: name.clone(), perm: Some(permission) };
            cluster.auth().role_grant_permission(grant).await.map_err(here)?;
        }
    }
    let users = etcd.ask(async || etcd.auth().user_list(AuthUserListRequest {}).await).await?.users;
    for name in &users {
        let asked = AuthUserGetRequest { name: name.clone() };
        let granted = etcd.ask(async || etcd.auth().user_get(asked.clone()).await).await?.roles;
        let options = Some(UserAddOptions { no_password: true });
        let add = AuthUserAddRequest { name: name.clone(), options, ..AuthUserAddRequest::default() };
        new(cluster.auth().user_add(add).await).map_err(here)?;
        for role in granted {
            let grant = AuthUserGrantRoleRequest { user: name.clone(), role };
            cluster.auth().user_grant_role(grant).await.map_err(here)?;
        }
    }
    Ok(report.access(&users, roles.len())?)
}

/// Treats an "already exists" error for a user or role as success.
fn new<T>(added: Result<Response<T>, Status>) -> Result<(), Status> {
    match added {
        Err(status) if !status.message().contains("already exists") => Err(status),
        _ => Ok(()),
    }
}
