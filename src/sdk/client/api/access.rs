//! Access control: users, roles and tokens.

use std::time::Duration;

use bytes::Bytes;
use ringfence_proto::v1;

use crate::{
    call::{Result, Safety},
    session::Client,
    wire::{UnaryRequest, millis},
};

/// Users, roles and tokens. From [`Client::access`].
#[derive(Clone, Debug)]
pub struct Access {
    client: Client,
}

/// What may be done with keys, and with locks and elections of such names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Read and watch.
    pub read: bool,
    /// Write and delete.
    pub write: bool,
    /// Claim and release.
    pub lock: bool,
    /// Everything else: members, rules, backups, release by force. Counts in rules about all keys.
    pub admin: bool,
}

impl Rights {
    /// Everything.
    pub const ALL: Self = Self { read: true, write: true, lock: true, admin: true };
}

/// Keys, and names of locks and elections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// This one.
    One(Bytes),
    /// All that begin so; empty: all.
    Prefix(Bytes),
    /// All from the first on and below the second.
    Range(Bytes, Bytes),
}

/// What may be done with some keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Which.
    pub keys: Keys,
    /// What.
    pub rights: Rights,
}

/// Rules under a name: what any of them allows is allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// Its name.
    pub name: String,
    /// Its rules.
    pub rules: Vec<Rule>,
}

/// Somebody with roles.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// A user's name, a certificate's, or a token's subject. Empty: anonymous clients.
    pub name: String,
    /// Names of its roles.
    pub roles: Vec<String>,
    /// It can log in.
    pub has_password: bool,
}

/// The access rules.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessState {
    /// Rules are enforced. Otherwise everybody may do everything.
    pub enforced: bool,
    /// In the order of their names.
    pub users: Vec<User>,
    /// In the order of their names.
    pub roles: Vec<Role>,
}

/// For whom the cluster takes this client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WhoAmI {
    /// Empty for nobody in particular.
    pub principal: String,
    /// Names of its roles.
    pub roles: Vec<String>,
    /// It may do everything, by its roles.
    pub admin: bool,
    /// It has the token of the machine, and may do everything through that member.
    pub machine: bool,
    /// Rules are enforced.
    pub enforced: bool,
}

impl Client {
    /// Users, roles and tokens.
    pub fn access(&self) -> Access {
        Access { client: self.clone() }
    }
}

impl Access {
    /// A token for a user's password, good for so long, a year at most. Every member takes it,
    /// until the password is changed: see [`Credentials`](crate::Credentials).
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn login(&self, user: &str, password: &str, life: Duration) -> Result<String> {
        let (user, password, life_ms) = (user.to_owned(), password.to_owned(), millis(life));
        let request = v1::AccessLoginRequest { user, password, life_ms };
        Ok(self.client.call(self.client.read("log in"), request).await?.body.token)
    }

    /// For whom the cluster takes this client.
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn who_am_i(&self) -> Result<WhoAmI> {
        let answer = self.client.call(self.client.read("who am I"), v1::AccessWhoAmIRequest {}).await?.body;
        let v1::AccessWhoAmIResponse { principal, roles, admin, machine, enforced, .. } = answer;
        Ok(WhoAmI { principal, roles, admin, machine, enforced })
    }

    /// Whether somebody may do all this with all of these keys, by the rules as they stand,
    /// enforced or not.
    ///
    /// # Errors
    /// Refusal `FORBIDDEN`, if it is about others and this client is no admin.
    pub async fn can(&self, principal: &str, rights: Rights, keys: Keys) -> Result<bool> {
        let (key, range_end, prefix) = keys.into_fields();
        let (principal, rights) = (principal.to_owned(), Some(rights.into()));
        let request = v1::AccessCanRequest { principal, rights, key, range_end, prefix };
        Ok(self.client.call(self.client.read("may I"), request).await?.body.allowed)
    }

    /// All users and roles.
    ///
    /// # Errors
    /// Refusal `FORBIDDEN` to all but admins.
    pub async fn show(&self) -> Result<AccessState> {
        let answer = self.client.call(self.client.read("users and roles"), v1::AccessShowRequest {}).await?.body;
        let user = |user: v1::AccessUser| User { name: user.name, roles: user.roles, has_password: user.has_password };
        Ok(AccessState {
            enforced: answer.enforced,
            users: answer.users.into_iter().map(user).collect(),
            roles: answer.roles.into_iter().map(Role::from).collect(),
        })
    }

    /// Adds a user with these roles. Without a password others say who it is: a certificate, or a
    /// token.
    ///
    /// # Errors
    /// Refusals `INVALID_ARGUMENT` if there is such a user, `ROLE_UNKNOWN`, `FORBIDDEN`.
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

    /// Gives a user roles, and takes others away.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `ROLE_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn change_roles(&self, name: &str, grant: &[String], revoke: &[String]) -> Result<()> {
        let request = v1::AccessPutUserRequest {
            name: name.to_owned(),
            grant: grant.to_vec(),
            revoke: revoke.to_vec(),
            must_exist: true,
            ..v1::AccessPutUserRequest::default()
        };
        self.change("change roles", request).await
    }

    /// Changes a user's password, or takes it away. Its tokens are no good any more.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `FORBIDDEN`.
    pub async fn set_password(&self, name: &str, password: Option<&str>) -> Result<()> {
        let request = v1::AccessPutUserRequest {
            name: name.to_owned(),
            password: password.map(str::to_owned),
            no_password: password.is_none(),
            must_exist: true,
            ..v1::AccessPutUserRequest::default()
        };
        self.change("set password", request).await
    }

    /// Changes a password for whoever knows the present one, and needs no right. Tokens that were
    /// given for that are no good any more.
    ///
    /// # Errors
    /// Refusal `UNIDENTIFIED`.
    pub async fn change_password(&self, name: &str, present: &str, password: &str) -> Result<()> {
        let request = v1::AccessPutUserRequest {
            name: name.to_owned(),
            password: Some(password.to_owned()),
            present_password: Some(present.to_owned()),
            must_exist: true,
            ..v1::AccessPutUserRequest::default()
        };
        self.change("change password", request).await
    }

    /// Removes a user.
    ///
    /// # Errors
    /// Refusals `USER_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn delete_user(&self, name: &str) -> Result<()> {
        self.change("delete user", v1::AccessDeleteUserRequest { name: name.to_owned() }).await
    }

    /// Adds a role, or puts it in the place of the one with this name.
    ///
    /// # Errors
    /// Refusals `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn put_role(&self, role: Role) -> Result<()> {
        let request = v1::AccessPutRoleRequest { role: Some(role.into()) };
        self.change("put role", request).await
    }

    /// Removes a role, also from all users.
    ///
    /// # Errors
    /// Refusals `ROLE_UNKNOWN`, `LOCKS_OUT`, `FORBIDDEN`.
    pub async fn delete_role(&self, name: &str) -> Result<()> {
        self.change("delete role", v1::AccessDeleteRoleRequest { name: name.to_owned() }).await
    }

    /// Enforces the rules, or no longer.
    ///
    /// # Errors
    /// Refusals `LOCKS_OUT`, if nobody could change them then, or not this client; `FORBIDDEN`.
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
