//! Access control: users, roles and tokens.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use ringfence_proto::v1;

use crate::{
    call::{Result, Safety},
    session::Client,
    wire::{UnaryRequest, millis},
};

/// The feature level that added a user's old password.
const LEVEL_ACCESS: u32 = 6;
/// The feature level that added roles' quotas.
const LEVEL_QUOTAS: u32 = 7;

/// Users, roles and tokens. From [`Client::access`].
#[derive(Clone, Debug)]
pub struct Access {
    client: Client,
}

/// Permissions on keys, and on the locks and elections with the same names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Read and watch.
    pub read: bool,
    /// Write and delete.
    pub write: bool,
    /// Claim and release locks, and take part in elections.
    pub lock: bool,
    /// All other operations: membership, rules, backups and forced releases. This permission has an
    /// effect only in a rule that covers all keys.
    pub admin: bool,
}

impl Rights {
    /// All permissions.
    pub const ALL: Self = Self { read: true, write: true, lock: true, admin: true };
}

/// A set of keys. It also covers the locks and elections that have those keys as names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// A single key.
    One(Bytes),
    /// All keys with this prefix. An empty prefix means all keys.
    Prefix(Bytes),
    /// The keys from the first (inclusive) to the second (exclusive).
    Range(Bytes, Bytes),
}

/// Grants permissions on a set of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The keys that the rule covers.
    pub keys: Keys,
    /// The permissions that the rule grants.
    pub rights: Rights,
}

/// A named set of rules. The role allows an operation if any of its rules does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The role's name.
    pub name: String,
    /// The role's rules.
    pub rules: Vec<Rule>,
}

/// A limit that a role can set for each of its users. Of a user's roles that set it, the largest
/// counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Quota {
    /// Reads and writes a second, on each member.
    Requests,
    /// Open watches, on each member.
    Watches,
    /// Sessions and leases that the user owns.
    Sessions,
    /// Keys in the ranges that the user may write, and the sessions of its records of `once`.
    Keys,
    /// The size of those keys and their values.
    Bytes,
}

impl Quota {
    /// All kinds of quotas.
    pub const ALL: &[Self] = &[Self::Requests, Self::Watches, Self::Sessions, Self::Keys, Self::Bytes];

    /// The quota's name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Watches => "watches",
            Self::Sessions => "sessions",
            Self::Keys => "keys",
            Self::Bytes => "bytes",
        }
    }

    fn field(self, quotas: &mut v1::RoleQuotas) -> &mut Option<u64> {
        match self {
            Self::Requests => &mut quotas.requests,
            Self::Watches => &mut quotas.watches,
            Self::Sessions => &mut quotas.sessions,
            Self::Keys => &mut quotas.keys,
            Self::Bytes => &mut quotas.bytes,
        }
    }
}

/// A user and its roles.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// The user's name, a certificate's name, or a token's subject. Empty for the anonymous user.
    pub name: String,
    /// The names of the user's roles.
    pub roles: Vec<String>,
    /// True if the user has a password to log in with.
    pub has_password: bool,
    /// True if the user's former password still counts; see [`Access::add_password`].
    pub has_old_password: bool,
    /// The last known login or request with that password, in milliseconds since 1970.
    pub old_password_used_wall_ms: Option<u64>,
}

/// The access rules.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessState {
    /// Whether the rules are enforced. If not, everybody may do everything.
    pub enforced: bool,
    /// The users, sorted by name.
    pub users: Vec<User>,
    /// The roles, sorted by name.
    pub roles: Vec<Role>,
    /// The quotas of the roles that have any, by the role's name.
    pub quotas: BTreeMap<String, BTreeMap<Quota, u64>>,
    /// The members know all uses of old passwords from this time on, in milliseconds since 1970.
    /// `None` if a member didn't report its uses, or if no user has an old password.
    pub uses_since_wall_ms: Option<u64>,
}

/// The client's identity, as the cluster sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WhoAmI {
    /// The user's name; empty for the anonymous user.
    pub principal: String,
    /// The names of the user's roles.
    pub roles: Vec<String>,
    /// Whether the user's roles allow everything.
    pub admin: bool,
    /// Whether the client authenticated with a member's machine token, which allows everything on
    /// that member.
    pub machine: bool,
    /// Whether the access rules are enforced.
    pub enforced: bool,
}

impl Client {
    /// Returns the API for users, roles and tokens.
    pub fn access(&self) -> Access {
        Access { client: self.clone() }
    }
}

impl Access {
    /// Exchanges a user's password for a token that is valid for the duration `life`, which is at
    /// most a year. Every member accepts the token until the password changes; see
    /// [`Credentials`](crate::Credentials).
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn login(&self, user: &str, password: &str, life: Duration) -> Result<String> {
        let (user, password, life_ms) = (user.to_owned(), password.to_owned(), millis(life));
        let request = v1::AccessLoginRequest { user, password, life_ms };
        Ok(self.client.call(self.client.read("log in").with_password(), request).await?.body.token)
    }

    /// Returns the `authorization` header that the cluster has just accepted from this client, for
    /// calls through another protocol.
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    #[doc(hidden)]
    pub async fn authorization(&self) -> Result<Option<String>> {
        self.who_am_i().await?;
        Ok(self.client.dispatcher().authorization())
    }

    /// Returns this client's identity and roles.
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn who_am_i(&self) -> Result<WhoAmI> {
        let answer = self.client.call(self.client.read("who am I"), v1::AccessWhoAmIRequest {}).await?.body;
        let v1::AccessWhoAmIResponse { principal, roles, admin, machine, enforced, .. } = answer;
        Ok(WhoAmI { principal, roles, admin, machine, enforced })
    }

    /// Checks whether the current rules give `principal` all these rights on all these keys, even
    /// if the rules aren't enforced.
    ///
    /// # Errors
    /// Refusal `FORBIDDEN` if this client asks about another user and isn't an admin.
    pub async fn can(&self, principal: &str, rights: Rights, keys: Keys) -> Result<bool> {
        let (key, range_end, prefix) = keys.into_fields();
        let (principal, rights) = (principal.to_owned(), Some(rights.into()));
        let request = v1::AccessCanRequest { principal, rights, key, range_end, prefix };
        Ok(self.client.call(self.client.read("may I"), request).await?.body.allowed)
    }

    /// Returns all users and roles.
    ///
    /// # Errors
    /// Refusal `FORBIDDEN` unless the caller is an admin.
    pub async fn show(&self) -> Result<AccessState> {
        let answer = self.client.call(self.client.read("users and roles"), v1::AccessShowRequest {}).await?.body;
        let known = |wall_ms: u64| (wall_ms > 0).then_some(wall_ms);
        let user = |user: v1::AccessUser| {
            let v1::AccessUser { name, roles, has_password, has_old_password, old_password_used_wall_ms: used } = user;
            User { name, roles, has_password, has_old_password, old_password_used_wall_ms: known(used) }
        };
        let quotas = |mut all: v1::RoleQuotas| {
            let set = Quota::ALL.iter().filter_map(|quota| Some((*quota, (*quota.field(&mut all))?))).collect();
            (all.role, set)
        };
        Ok(AccessState {
            quotas: answer.quotas.into_iter().map(quotas).collect(),
            enforced: answer.enforced,
            users: answer.users.into_iter().map(user).collect(),
            roles: answer.roles.into_iter().map(Role::from).collect(),
            uses_since_wall_ms: known(answer.uses_since_wall_ms),
        })
    }

    /// Adds a user with these roles. A user without a password authenticates with a certificate or
    /// a token.
    ///
    /// # Errors
    /// Refusals `INVALID_ARGUMENT` (the user already exists), `ROLE_UNKNOWN`, `FORBIDDEN`.
    pub async fn add_user(&self, name: &str, password: Option<&str>, roles: &[String]) -> Result<()> {
        let request = v1::AccessPutUserRequest {
            name: name.to_owned(),
            password: password.map(str::to_owned),
            grant: roles.to_vec(),
            must_be_new: true,
            ..v1::AccessPutUserRequest::default()
        };
        self.change("add user", request).await
    }

    /// Grants and revokes a user's roles.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `ROLE_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn change_roles(&self, name: &str, grant: &[String], revoke: &[String]) -> Result<()> {
        let request =
            v1::AccessPutUserRequest { grant: grant.to_vec(), revoke: revoke.to_vec(), ..existing_user(name) };
        self.change("change roles", request).await
    }

    /// Changes or removes a user's password. This invalidates the tokens of other passwords.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `FORBIDDEN`.
    pub async fn set_password(&self, name: &str, password: Option<&str>) -> Result<()> {
        let password = password.map(str::to_owned);
        let request = v1::AccessPutUserRequest { no_password: password.is_none(), password, ..existing_user(name) };
        self.change("set password", request).await
    }

    /// Gives a user a new password. The present one and its tokens stay valid until
    /// [`Access::retire_old_password`].
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `FORBIDDEN`, `LEVEL_TOO_LOW`; `INVALID_ARGUMENT` if the user has
    /// two other passwords, or only this one.
    pub async fn add_password(&self, name: &str, password: &str) -> Result<()> {
        self.client.require_level(LEVEL_ACCESS).await?;
        let password = Some(password.to_owned());
        let request = v1::AccessPutUserRequest { password, keep_old_password: true, ..existing_user(name) };
        self.change("add password", request).await
    }

    /// Ends the password that [`Access::add_password`] has kept, and its tokens.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `FORBIDDEN`, `LEVEL_TOO_LOW`; `INVALID_ARGUMENT` if the user has
    /// no old password.
    pub async fn retire_old_password(&self, name: &str) -> Result<()> {
        self.client.require_level(LEVEL_ACCESS).await?;
        let request = v1::AccessPutUserRequest { retire_old_password: true, ..existing_user(name) };
        self.change("retire password", request).await
    }

    /// Changes a password. The caller needs the current password, but no permission. Tokens issued
    /// for the old password become invalid.
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn change_password(&self, name: &str, present: &str, password: &str) -> Result<()> {
        let (password, present_password) = (Some(password.to_owned()), Some(present.to_owned()));
        let request = v1::AccessPutUserRequest { password, present_password, ..existing_user(name) };
        let plan = self.client.write("change password", Safety::Once).with_password();
        self.client.call(plan, request).await?;
        Ok(())
    }

    /// Removes a user.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn delete_user(&self, name: &str) -> Result<()> {
        self.change("delete user", v1::AccessDeleteUserRequest { name: name.to_owned() }).await
    }

    /// Adds a role, or replaces the role with the same name.
    ///
    /// # Errors
    /// Refusals `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn put_role(&self, role: Role) -> Result<()> {
        let request = v1::AccessPutRoleRequest { role: Some(role.into()) };
        self.change("put role", request).await
    }

    /// Sets these quotas of a role, or removes those with `None`. Its other quotas stay, and
    /// [`Access::put_role`] keeps them all.
    ///
    /// # Errors
    /// Refusals `ROLE_UNKNOWN`, `FORBIDDEN`, `LEVEL_TOO_LOW`; `INVALID_ARGUMENT` for 0 requests.
    pub async fn set_quotas(&self, role: &str, changes: &[(Quota, Option<u64>)]) -> Result<()> {
        self.client.require_level(LEVEL_QUOTAS).await?;
        let mut set = v1::RoleQuotas { role: role.to_owned(), ..v1::RoleQuotas::default() };
        changes.iter().for_each(|(quota, limit)| *quota.field(&mut set) = *limit);
        let remove = changes.iter().filter(|(_, limit)| limit.is_none()).map(|(quota, _)| quota.name().to_owned());
        self.change("set quotas", v1::QuotaSetRequest { set: Some(set), remove: remove.collect() }).await
    }

    /// Deletes a role, and revokes it from all users.
    ///
    /// # Errors
    /// Refusals `ROLE_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn delete_role(&self, name: &str) -> Result<()> {
        self.change("delete role", v1::AccessDeleteRoleRequest { name: name.to_owned() }).await
    }

    /// Turns enforcement of the rules on or off.
    ///
    /// # Errors
    /// Refusals `FORBIDDEN` and `LOCKS_OUT`. The latter means that this client, or every client,
    /// would lose the right to change the rules.
    pub async fn enforce(&self, enforced: bool) -> Result<()> {
        self.change("enforce rules", v1::AccessEnforceRequest { enforced }).await
    }

    async fn change<Q>(&self, what: &'static str, request: Q) -> Result<()>
    where
        Q: UnaryRequest<Answer = v1::AccessChangeResponse>,
    {
        self.client.call(self.client.write(what, Safety::Once), request).await?;
        Ok(())
    }
}

/// A request that changes nothing yet, and fails unless the user exists.
fn existing_user(name: &str) -> v1::AccessPutUserRequest {
    v1::AccessPutUserRequest { name: name.to_owned(), must_exist: true, ..Default::default() }
}

impl Keys {
    fn into_fields(self) -> (Bytes, Bytes, bool) {
        match self {
            Self::One(key) => (key, Bytes::new(), false),
            Self::Prefix(prefix) => (prefix, Bytes::new(), true),
            Self::Range(start, end) => (start, end, false),
        }
    }
}

impl From<Rights> for v1::AccessRights {
    fn from(Rights { read, write, lock, admin }: Rights) -> Self {
        Self { read, write, lock, admin }
    }
}

impl From<Role> for v1::AccessRole {
    fn from(role: Role) -> Self {
        let rule = |Rule { keys, rights }: Rule| {
            let (key, range_end, prefix) = keys.into_fields();
            v1::AccessRule { key, range_end, prefix, rights: Some(rights.into()) }
        };
        Self { name: role.name, rules: role.rules.into_iter().map(rule).collect() }
    }
}

impl From<v1::AccessRole> for Role {
    fn from(role: v1::AccessRole) -> Self {
        let rule = |v1::AccessRule { key, range_end, prefix, rights }: v1::AccessRule| {
            let keys = match (prefix, range_end.is_empty()) {
                (true, _) => Keys::Prefix(key),
                (false, true) => Keys::One(key),
                (false, false) => Keys::Range(key, range_end),
            };
            let v1::AccessRights { read, write, lock, admin } = rights.unwrap_or_default();
            Rule { keys, rights: Rights { read, write, lock, admin } }
        };
        Self { name: role.name, rules: role.rules.into_iter().map(rule).collect() }
    }
}
