//! Copies etcd's users and roles. Passwords can't be read, so they aren't copied.

use ringfence_client::{AccessState, Client, Keys, Rights, Role, Rule};
use ringfence_etcd_proto::authpb::{Permission, permission::Type};
use ringfence_etcd_proto::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthUserGetRequest, AuthUserListRequest,
};
use tonic::Code;

use super::error::ImportError;
use super::report::Report;
use super::server::Member;
use crate::commands::names::{NO_END, NewUser, end_of_prefix, refuse_taken};
use crate::output::exit;
use crate::output::failure::Failure;

/// The superuser's role, in both etcd and the cluster.
const ROOT: &str = "root";

/// The cluster's limits.
const USER_ROLES_MAX: usize = 64;
const ROLE_RULES_MAX: usize = 1000;

/// Whether etcd has users. Returns true if the import isn't allowed to list the users.
pub async fn has_users(etcd: &Member) -> bool {
    match etcd.auth().user_list(AuthUserListRequest {}).await {
        Ok(answer) => !answer.into_inner().users.is_empty(),
        Err(status) => matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument),
    }
}

/// etcd's users and roles, all of which the cluster can take.
pub struct Plan {
    roles: Vec<Role>,
    users: Vec<NewUser>,
    present: AccessState,
}

impl Plan {
    /// Reads etcd's users and roles. Fails if any of them can't be copied, and changes nothing.
    pub async fn read(etcd: &Member, cluster: &Client) -> Result<Self, ImportError> {
        let mut users = Vec::new();
        for name in etcd.ask(async || etcd.auth().user_list(AuthUserListRequest {}).await).await?.users {
            let asked = AuthUserGetRequest { name: name.clone() };
            let roles = etcd.ask(async || etcd.auth().user_get(asked.clone()).await).await?.roles;
            users.push(NewUser { name, roles });
        }
        let mut roles = Vec::new();
        let names = etcd.ask(async || etcd.auth().role_list(AuthRoleListRequest {}).await).await?.roles;
        for name in names.into_iter().filter(|name| name != ROOT) {
            let asked = AuthRoleGetRequest { role: name.clone() };
            let permissions = etcd.ask(async || etcd.auth().role_get(asked.clone()).await).await?.perm;
            roles.push(Role { name, rules: permissions.into_iter().map(rule).collect() });
        }
        // In etcd this role may do everything, even if it has no permissions or doesn't exist.
        if users.iter().any(|user| user.roles.iter().any(|role| role == ROOT)) {
            let everything = Rule { keys: Keys::Prefix("".into()), rights: Rights::ALL };
            roles.push(Role { name: ROOT.to_owned(), rules: vec![everything] });
        }
        refuse_unfit(&roles, &users)?;
        let present = cluster.access().show().await?;
        let step = "nothing was imported. Give each of these another name in etcd or here, or leave --users out";
        refuse_taken(&present, &roles, &users, step)?;
        Ok(Self { roles, users, present })
    }

    /// Adds the users and roles that the cluster lacks. Each arrives whole, so that an interrupted
    /// import can be repeated.
    pub async fn copy(self, cluster: &Client, report: &Report) -> Result<(), ImportError> {
        let (access, present) = (cluster.access(), &self.present);
        for role in self.roles.iter().filter(|new| !present.roles.iter().any(|old| old.name == new.name)) {
            access.put_role(role.clone()).await?;
        }
        for user in
            self.users.iter().filter(|new| present.users.binary_search_by(|old| old.name.cmp(&new.name)).is_err())
        {
            access.add_user(&user.name, None, &user.roles).await?;
        }
        Ok(report.access(&Vec::from_iter(self.users.into_iter().map(|user| user.name)), self.roles.len())?)
    }
}

/// Converts a permission. etcd's clients lock by writing keys, so writing includes locking.
fn rule(permission: Permission) -> Rule {
    let (read, write) = (permission.perm_type() != Type::Write, permission.perm_type() != Type::Read);
    let Permission { key, range_end, .. } = permission;
    let keys = match (&key[..], &range_end[..]) {
        (_, []) => Keys::One(key),
        ([] | [0], [0]) => Keys::Prefix("".into()),
        (_, [0]) => Keys::Range(key, NO_END.into()),
        (start, end) if end == end_of_prefix(start) => Keys::Prefix(key),
        _ => Keys::Range(key, range_end),
    };
    Rule { keys, rights: Rights { read, write, lock: write, admin: false } }
}

/// Names all roles and users that exceed the cluster's limits.
fn refuse_unfit(roles: &[Role], users: &[NewUser]) -> Result<(), Failure> {
    let roles = roles.iter().filter(|role| role.rules.len() > ROLE_RULES_MAX).map(|Role { name, rules }| {
        format!("the role {name:?} has {} permissions, and {ROLE_RULES_MAX} is the limit", rules.len())
    });
    let users = users.iter().filter(|user| user.roles.len() > USER_ROLES_MAX).map(|NewUser { name, roles }| {
        format!("the user {name:?} has {} roles, and {USER_ROLES_MAX} is the limit", roles.len())
    });
    let unfit = Vec::from_iter(roles.chain(users));
    if unfit.is_empty() {
        return Ok(());
    }
    let step = "merge these users' roles and split these roles in etcd, or leave --users out";
    Err(Failure::new(exit::REFUSED, "LIMIT_EXCEEDED", unfit.join("; ")).next(step))
}
